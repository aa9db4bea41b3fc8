"""The `backstay snapshot salvage` command, which recovers the readable keys from a corrupt database and reports which
keys are missing.
"""

from dataclasses import replace
from pathlib import Path

import click

from backstay.cli.context import Call, own_command
from backstay.cli.options.packed_snapshots import downloading, unpacking_options
from backstay.cli.options.shared import switch_option
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.tables import columns, pairs, printable
from backstay.durable import LocalDisk
from backstay.errors import ExitStatus
from backstay.errors.suggest import OWN, suggest
from backstay.snapshot.opened import Unpacking
from backstay.snapshot.opened.downloads import shown
from backstay.snapshot.salvage import Missing, Origin, Salvage, examine, open_damaged, write
from backstay.snapshot.save.target import check_target
from backstay.sources import key_text
from backstay.text.values import compaction_text

_SHOWN = 20


@own_command(
    examples="\n    backstay snapshot salvage damaged.db --to salvaged.db --dry-run\n    # salvage a stopped member's "
    "directory, whose WAL has the latest writes and can often replace lost records\n    sudo backstay snapshot "
    "salvage /var/lib/etcd --to /backup/salvaged.db\n    backstay snapshot salvage damaged.db --to salvaged.db -o "
    "json | jq '.missing[].key'\n    ",
    changes=True,
)
@click.option(
    "--to",
    "target",
    required=True,
    type=click.Path(path_type=Path),
    metavar="NEW",
    help="The new file to write the salvaged data to.",
)
@switch_option(
    "--without-doubtful",
    help="Omit keys that may be out of date because a later update or deletion could be in the unreadable part of "
    "the database.",
)
@unpacking_options
@click.argument("damaged", type=click.Path(readable=False), metavar="DAMAGED")
@downloading("damaged")
def command(call: Call, *, damaged: Path, target: Path, without_doubtful: bool, unpacking: Unpacking) -> int:
    """Salvage the readable data from DAMAGED (a snapshot, `db` file or data directory) into a new snapshot, NEW.

    Use this command only if you have no intact backup. The command reads every page of DAMAGED and does not modify the original.
    Missing data is listed by key, or by revision if the key is unknown. You can restore the result like any other snapshot, but
    there is no guarantee that it is complete.

    The exit status is 0 if no data appears to be missing, and 3 otherwise.
    """
    progress = call.reporting.watch()
    sha256 = None
    try:
        with open_damaged(damaged, replace(unpacking, progress=progress)) as store:
            check_target(
                target,
                len(store.database.buffer),
                if_taken="specify another file: backstay does not overwrite existing files",
            )
            salvage = examine(store, progress, without_doubtful=without_doubtful)
            if not call.dry_run:
                sha256 = write(salvage, target, disk=LocalDisk(), progress=progress)
    finally:
        progress.finish()
    call.show(as_data(salvage, target, sha256), lambda: as_text(salvage, target, is_written=not call.dry_run))
    return ExitStatus.OK if salvage.is_complete else ExitStatus.WARNINGS


def as_data(salvage: Salvage, target: Path, sha256: str | None) -> dict[str, Plain]:
    """Return the salvage report as plain data for JSON and YAML output, with stable field names. `sha256` is None if no
    file was written.
    """
    counts = salvage.tally.counts
    return {
        "source": shown(salvage.damaged.path),
        "file": str(target),
        "sha256": sha256,
        "revision": salvage.revision,
        "compact_revision": salvage.written_compact_revision,
        "keys": len(salvage.tally.leases),
        "records": salvage.tally.record_count,
        "found": {
            "in_tree": counts[Origin.TREE],
            "on_other_pages": counts[Origin.STRAY] + counts[Origin.DOUBTFUL],
            "in_log": counts[Origin.LOG],
            "corrected_by_log": salvage.corrected,
        },
        "complete": salvage.is_complete,
        "missing": [_missing(missing) for missing in salvage.missing],
        "missing_entries": [{"bucket": entry.bucket, "key": key_text(entry.key)} for entry in salvage.missing_entries],
        "missing_log_entries": [{"first": entry.first, "last": entry.last} for entry in salvage.lost_entries],
        "doubtful": [{"key": key_text(key), "revision": main} for key, main in sorted(salvage.tally.doubtful.items())],
        "notes": list(salvage.notes),
    }


def _missing(missing: Missing) -> dict[str, Plain]:
    return {
        "first": missing.first,
        "last": missing.last or None,
        "key": key_text(missing.key) if missing.key else None,
        "superseded": missing.superseded,
        "found": missing.found,
    }


def as_text(salvage: Salvage, target: Path, *, is_written: bool) -> str:
    """Format the salvage report as text."""
    counts = salvage.tally.counts
    found = [(counts[Origin.TREE], "in the database")]
    found.append((counts[Origin.STRAY] + counts[Origin.DOUBTFUL], "on pages that the database no longer uses"))
    found.append((counts[Origin.LOG], "in the WAL"))
    head = pairs(
        [
            ("Salvaged" if is_written else "Would salvage", f"{salvage.damaged.description}"),
            ("Into", target),
            ("Revision", f"{salvage.revision} ({compaction_text(salvage.written_compact_revision)})"),
            ("Keys", f"{len(salvage.tally.leases)}, from {salvage.tally.record_count} records"),
            ("Found", "; ".join(f"{number} {where}" for number, where in found if number) or "nothing"),
            ("Read using", salvage.found_by),
        ]
    )
    parts = [head, _lost(salvage), _doubtful(salvage), "\n".join(printable(f"Note: {note}") for note in salvage.notes)]
    verdict = "No data appears to be missing. " if salvage.is_complete else ""
    keys, restore = suggest(OWN, "backstay keys {}", target), suggest(OWN, "backstay snapshot restore {}", target)
    next_step = f"Run `{keys}` to list the keys, or `{restore}` to create a data directory."
    if not is_written:
        next_step = "Nothing was written."
    parts.append(
        f"{verdict}This is salvaged data, not a verified backup; use an intact backup instead if you have one.\n{next_step}"
    )
    return "\n\n".join(part for part in parts if part)


def _lost(salvage: Salvage) -> str:
    """Format the table of missing data. Keys whose latest version is missing are listed before keys that lost only
    older versions.
    """
    rows = [
        (_revisions(missing), _name(missing))
        for missing in sorted(salvage.missing, key=lambda missing: missing.superseded)
    ]
    rows += [("-", f"bucket {entry.bucket}, from {key_text(entry.key)!r} onwards") for entry in salvage.missing_entries]
    rows += [("-", f"WAL entries {entry.first} to {entry.last}") for entry in salvage.lost_entries]
    if not rows:
        return ""
    more = f"\nand {len(rows) - _SHOWN} more; use `-o json` to list all" if len(rows) > _SHOWN else ""
    return columns(("REVISION", "MISSING"), rows[:_SHOWN]) + more


def _name(missing: Missing) -> str:
    if missing.found:
        return (
            f"possibly incomplete: {missing.found} records were recovered from other database pages, but more records "
            "may be missing"
        )
    if not missing.key:
        return "a key is missing or out of date, but backstay could not determine which key"
    return f"{key_text(missing.key)}" + (" (an older version; the latest was found)" if missing.superseded else "")


def _revisions(missing: Missing) -> str:
    if not missing.last:
        return f"{missing.first} and later"
    return str(missing.first) if missing.first == missing.last else f"{missing.first} to {missing.last}"


def _doubtful(salvage: Salvage) -> str:
    doubtful = sorted(salvage.tally.doubtful.items())
    if not doubtful:
        return ""
    rows = [(main, key_text(key)) for key, main in doubtful[:_SHOWN]]
    more = f"\nand {len(doubtful) - _SHOWN} more; use `-o json` to list all" if len(doubtful) > _SHOWN else ""
    heading = "These keys were salvaged, but etcd may have updated or deleted them later (use --without-doubtful to omit them):"
    return f"{heading}\n{columns(('REVISION', 'KEY'), rows)}{more}"
