"""`backstay snapshot restore`: etcdutl's command and flags, with additional checks.

This module reads the arguments, and shows the plan or the report. `backstay.snapshot.restore` does the work.
"""

from __future__ import annotations

import contextlib
import shutil
from dataclasses import replace
from pathlib import Path

import click

from backstay import errors
from backstay.cli import invocation
from backstay.cli.command_groups import etcd_command
from backstay.cli.options.packed_snapshots import downloading, unpacking_options
from backstay.cli.options.shared import (
    EtcdFormat,
    Format,
    dry_run_option,
    etcd_output_option,
    reporting_options,
    switch_option,
)
from backstay.cli.output.line_wrap import paragraph, wrapped_lines
from backstay.cli.output.reporter import Reporting
from backstay.cli.output.result import show
from backstay.cli.output.tables import bullets, columns, pairs, printable
from backstay.durable import LocalDisk
from backstay.errors.suggest import OWN, ROUTINE, suggest
from backstay.host.ownership import give_restored
from backstay.runtime.malloc import keep_small_blocks
from backstay.runtime.quick_dataclass import dataclass
from backstay.snapshot import restore as snapshot_restore
from backstay.snapshot.opened import Unpacking
from backstay.snapshot.restore import Changes, LeaseTreatment, RestorePlan, RestoreResult, members
from backstay.snapshot.restore.directories import refuse_occupied_targets
from backstay.snapshot.restore.targets import all_targets, own_target
from backstay.snapshot.roll_forward.report import RollForward
from backstay.text.plural import counted
from backstay.text.values import NO_COMPACTION, size_text

_FORMATS = {EtcdFormat.JSON: Format.JSON, EtcdFormat.YAML: Format.YAML}


@dataclass(frozen=True, slots=True)
class RestoreOutput:
    """The output for JSON and YAML: the plan, and the result, which is null with --dry-run; and what --roll-forward adds."""

    plan: RestorePlan
    result: RestoreResult | None
    roll_forward: RollForward | None = None


@etcd_command(
    examples="""
    backstay snapshot restore backup.db --data-dir /var/lib/etcd-new --dry-run
    backstay snapshot restore backup.db --data-dir /var/lib/etcd-new
    # all members at once, one directory for each, to be copied to their hosts
    backstay snapshot restore backup.db --all-members new --initial-cluster a=http://h1:2380,b=http://h2:2380
    # a directory whose etcd no longer starts, with the writes that are only in its log
    sudo backstay snapshot restore /var/lib/etcd --data-dir /var/lib/etcd-new
    # the database is destroyed: add the later writes in the log to a backup
    sudo backstay snapshot restore backup.db --roll-forward /var/lib/etcd --data-dir /var/lib/etcd-new
    """,
    failure=1,
)
@reporting_options
@etcd_output_option(default=EtcdFormat.SIMPLE, unsupported=())
@click.option("--name", metavar="TEXT", help=f"The name of the restored member. Default: `{members.DEFAULT_NAME}`.")
@click.option("--data-dir", metavar="DIR", help="The new data directory. Default: NAME.etcd.")
@click.option(
    "--wal-dir", metavar="DIR", help="A separate directory for the write-ahead log. Default: DATA-DIR/member/wal."
)
@click.option(
    "--initial-cluster",
    metavar="NAME=URL,...",
    default=f"{members.DEFAULT_NAME}={members.DEFAULT_PEER_URLS}",
    help=f"All members of the new cluster. Unless given: one member, named `{members.DEFAULT_NAME}`, "
    f"at {members.DEFAULT_PEER_URLS}.",
)
@click.option(
    "--initial-cluster-token",
    metavar="TEXT",
    default=members.DEFAULT_TOKEN,
    help=f"A text that no other cluster uses, so that their members never mix. Default: {members.DEFAULT_TOKEN}.",
)
@click.option(
    "--initial-advertise-peer-urls",
    metavar="URL,...",
    help=f"The peer URLs of the restored member, as in --initial-cluster. Default: {members.DEFAULT_PEER_URLS}.",
)
@click.option(
    "--all-members",
    metavar="DIR",
    help="Restore all members: create DIR, and in it a data directory NAME.etcd for each member.",
)
@switch_option(
    "--skip-hash-check", help="Do not compare the SHA-256; needed for a copy of `member/snap/db`, which has none."
)
@click.option(
    "--bump-revision",
    type=click.IntRange(0, (1 << 63) - 1),
    metavar="NUMBER",
    help="Raise the revision by NUMBER, and compact older ones. Default: 1000000000 for Kubernetes, else 0.",
)
@switch_option(
    "--mark-compacted", help="Confirm the compaction, as with etcdutl. Required with --bump-revision, unless that is 0."
)
@switch_option("--keep-revision", help="Do not raise the revision, not even for data of Kubernetes.")
@click.option(
    "--lease",
    type=click.Choice([treatment.value for treatment in LeaseTreatment]),
    default=LeaseTreatment.KEEP.value,
    help="keep (default): restore leases as saved; refresh: reset them to their full TTL; drop: delete them, but not their keys; "
    "drop-keys: delete both.",
)
@switch_option("--clear-alarms", help="Do not restore active alarms.")
@click.option(
    "--roll-forward",
    "log_of",
    type=click.Path(path_type=Path, readable=False),
    metavar="DIR",
    help="Add the later writes from the log of the data directory DIR, if it is proven that this log continues the backup.",
)
@click.option("--initial-memory-map-size", type=click.IntRange(0), hidden=True)
@dry_run_option
@unpacking_options
@click.argument("source")
@downloading("source", chooses=True)
def command(
    *,
    source: Path,
    name: str | None,
    data_dir: str | None,
    wal_dir: str | None,
    initial_cluster: str,
    initial_cluster_token: str,
    initial_advertise_peer_urls: str | None,
    all_members: str | None,
    skip_hash_check: bool,
    bump_revision: int | None,
    mark_compacted: bool,
    keep_revision: bool,
    lease: str,
    clear_alarms: bool,
    log_of: Path | None,
    initial_memory_map_size: int | None,
    dry_run: bool,
    unpacking: Unpacking,
    output: EtcdFormat,
    reporting: Reporting,
    is_brief: bool = False,  # set by `backstay restore FILE`
) -> None:
    """Create data directories of a new cluster from SOURCE: a snapshot (compressed or not), a bare db file, or a data directory.

    The database is rebuilt from the records of SOURCE, and compared with SOURCE; only then does the directory get its final name.
    Nothing is overwritten. Every release of etcd from 3.4 to 3.7 starts on the result. Restore all members from one source; only
    their names, peer URLs and directories may differ.

    For a backup in a repository, use `backstay restore`; to restart a control plane on it, `backstay recover`.
    """
    if mark_compacted != bool(bump_revision):
        raise errors.USAGE.error(
            "--bump-revision and --mark-compacted must be used together",
            why='etcdutl has the same rule, and reports it as "--mark-compacted required if --revision-bump > 0"',
            next_step="specify both options, or neither",
        )
    if keep_revision and bump_revision:
        raise errors.USAGE.error(
            "--keep-revision cannot be combined with --bump-revision", next_step="specify only one of the two options"
        )
    if all_members is not None and any(
        option is not None for option in (name, data_dir, wal_dir, initial_advertise_peer_urls)
    ):
        raise errors.USAGE.error(
            "--all-members cannot be combined with --name, --data-dir, --wal-dir or --initial-advertise-peer-urls",
            next_step="specify the names and URLs of all members with --initial-cluster, and omit the other options",
        )
    cluster = members.new_cluster(initial_cluster, initial_cluster_token)
    parent = None if all_members is None else Path(all_members)
    if parent is not None:
        targets = all_targets(cluster, parent)
    else:
        targets = (own_target(cluster, name, data_dir or "", wal_dir, initial_advertise_peer_urls),)
    refuse_occupied_targets(targets, parent)
    changes = Changes(
        bump=bump_revision,
        keep_revision=keep_revision,
        clear_alarms=clear_alarms,
        leases=LeaseTreatment(lease),
    )
    keep_small_blocks()
    progress = reporting.watch()
    try:
        unpacking = replace(unpacking, progress=progress)
        with contextlib.ExitStack() as stack:
            rolled = None
            if log_of is None:
                store = stack.enter_context(
                    snapshot_restore.open_source(source, skip_hash_check=skip_hash_check, unpacking=unpacking)
                )
            else:
                from backstay.snapshot.roll_forward.source import open_rolled_source

                rolled = stack.enter_context(
                    open_rolled_source(source, log_of, skip_hash_check=skip_hash_check, unpacking=unpacking)
                )
                store = rolled.store
            digest = None
            if not dry_run and not skip_hash_check and store.trailer is not None and not store.path.is_dir():
                digest = stack.enter_context(snapshot_restore.SourceDigest(store))
            facts = snapshot_restore.examine(store, skip_hash_check=skip_hash_check, progress=progress, digest=digest)
            facts = rolled.described(facts) if rolled is not None else facts
            plan = snapshot_restore.make_plan(facts, changes, cluster, targets)
            result = None
            if not dry_run:
                result = snapshot_restore.restore(
                    store, plan, cluster, targets, disk=LocalDisk(), progress=progress, parent=parent, digest=digest
                )
                directories = (parent,) if parent is not None else (targets[0].directory, targets[0].wal_directory)
                give_restored(targets[0].directory, *directories)
    finally:
        progress.finish()
    if rolled is not None and not rolled.report.is_complete:
        reporting.warn(f"later writes may be missing: {rolled.report.why}", ending=rolled.report.ending.value)
    shown = RestoreOutput(plan, result, rolled.report if rolled is not None else None)
    show(shown, _FORMATS.get(output, Format.TABLE), lambda: _brief_text(shown) if is_brief else _text(shown))


def next_steps(plan: RestorePlan) -> str:
    """How to start etcd on the restored data."""
    (first, *others) = plan.members
    if plan.encrypted_with:
        serve = suggest(OWN, "backstay serve --data-dir {} --encryption-config FILE", first.directory or "DIR")
        return f"Next: start it with `{serve}`, where FILE contains {' and '.join(plan.encrypted_with)}"
    if others or not first.directory:
        return "Next: start etcd on each directory"
    start = f"start it with `{suggest(ROUTINE, 'etcd --name {} --data-dir {}', first.name, first.directory)}`"
    if not plan.kubernetes_prefix and shutil.which("etcd", path=invocation.current().environment.get("PATH")) is None:
        serve = suggest(OWN, "backstay serve --name {} --data-dir {}", first.name, first.directory)
        return f"Next: start it with `{serve}`; etcd takes the same flags"
    if not plan.kubernetes_prefix:
        return f"Next: {start}"
    recover = suggest(OWN, "sudo backstay recover --from {}", first.directory)
    return f"Next: on a control plane, `{recover}` puts the data in place and restarts everything; elsewhere, {start}"


def _brief_text(output: RestoreOutput) -> str:
    plan, result = output.plan, output.result
    if result is None:
        return _text(output)
    places = ", ".join(f"{member.directory}/" for member in plan.members if member.directory)
    sentence = f"Restored the {plan.source} to {places}: {counted(result.live_key_count, 'key')}, verified."
    notes = [f"Note:\n{bullets(plan.notices)}"] if plan.notices else []
    return "\n\n".join([paragraph(printable(sentence)), *notes, paragraph(next_steps(plan))])


def _text(output: RestoreOutput) -> str:
    plan, result, rolled = output.plan, output.result, output.roll_forward
    compact = "none" if plan.compact_revision_after == NO_COMPACTION else plan.compact_revision_after
    rows: list[tuple[str, object]] = [
        ("Source", plan.source + (", SHA-256 verified" if plan.hash_checked else "")),
        *([("Rolled forward", f"from revision {rolled.backup_revision}: {rolled.summary}")] if rolled else []),
        ("Revision before", plan.revision_before),
        ("Revision after", plan.revision_after),
        ("Compact revision", compact),
        ("Cluster id", plan.cluster_id),
    ]
    if result is not None:
        rows += [
            (
                "Database",
                f"{size_text(result.database_size)}, {result.record_count} records, {result.live_key_count} keys",
            ),
            ("HashKV", f"{result.hash} at revision {result.hash_revision}, compact revision {compact}"),
        ]
    heading = "Plan (nothing was changed)" if result is None else "Restored"
    parts = [f"{heading}\n{pairs(rows, indent='  ')}"]
    listed = [(member.name, member.id, ",".join(member.peer_urls), member.directory or "-") for member in plan.members]
    parts.append(columns(("MEMBER", "ID", "PEER URLS", "DIRECTORY"), listed))
    parts.append("Changed:\n" + bullets(plan.changes))
    if notices := (*(rolled.notes if rolled else ()), *plan.notices):
        parts.append("Note:\n" + bullets(notices))
    if result is None:
        parts.append("Steps:\n" + "\n".join(f"  {i}. {printable(step)}" for i, step in enumerate(plan.steps, start=1)))
    else:
        parts.append(
            wrapped_lines(
                "Verified: the whole new database was read back, and its structure, records and bytes are correct.\n"
                "An etcd that runs now is not changed.\n"
                f"{next_steps(plan)}, then compare with `etcdctl endpoint hashkv` (above; valid until the first write)."
            )
        )
    return "\n\n".join(parts)
