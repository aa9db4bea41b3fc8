"""Salvage a corrupt database by collecting all readable data for a new snapshot and listing what has been lost.

    with open_damaged(path, unpacking) as damaged:
        salvage = examine(damaged, progress)   # read-only
        write(salvage, target, ...)            # writes the snapshot

If any record is missing, the entire history is marked as compacted. Clients then have to relist instead of watching
from an old revision and missing events. Because the result may be incomplete, it is marked as salvaged, which
`snapshot verify` reports.
"""

from backstay import errors
from backstay.errors.findings import Severity
from backstay.formats import schema
from backstay.formats.record_scan import compact_revision_from
from backstay.snapshot.contents import Contents
from backstay.snapshot.salvage.from_log import apply_log
from backstay.snapshot.salvage.missing import Missing, Tally, count
from backstay.snapshot.salvage.pages import Origin, PageRecords
from backstay.snapshot.salvage.roots import Roots, find_roots, read_bucket
from backstay.snapshot.salvage.salvage import MissingEntry, Salvage
from backstay.snapshot.salvage.source import DamagedStore
from backstay.telemetry import Progress


def examine(damaged: DamagedStore, progress: Progress, *, without_doubtful: bool = False) -> Salvage:
    """Collect all recoverable data from a corrupt database. Raises `NoSnapshot` if nothing can be recovered."""
    database, log = damaged.database, damaged.log
    roots = find_roots(database)
    entries, missing_entries = _other_buckets(damaged, roots)
    meta = entries.get(schema.META, {})
    markers = [meta[name] for name in (schema.SCHEDULED_COMPACT, schema.FINISHED_COMPACT) if name in meta]
    compact = compact_revision_from(markers)
    pages = PageRecords(database, roots, compact, progress)
    salvage = Salvage(damaged, pages, entries, Tally(), compact, roots.found_by, notes=damaged.notes)
    salvage.missing_entries = missing_entries
    apply_log(salvage, log, progress)
    named = dict.fromkeys(salvage.incomplete, b"")
    named.update(salvage.replayed.lost if salvage.replayed is not None else {})
    holes, unusable = (pages.holes, pages.damaged) if not salvage.log_is_whole else ([], {})

    def counted() -> Tally:
        return count(
            salvage.items(), salvage.compact_revision,
            holes=holes, damaged=unusable, named=named, explained=salvage.explained,
        )  # fmt: skip

    salvage.tally = counted()
    if without_doubtful and salvage.tally.doubtful:
        salvage.left_out = frozenset(salvage.tally.doubtful)
        salvage.tally = counted()
    if salvage.unknown_until:
        salvage.tally.missing.insert(0, Missing(1, salvage.unknown_until))
    is_end_known = pages.reaches_the_end or salvage.log_has_the_end or salvage.replayed is not None
    if not is_end_known and all(missing.last for missing in salvage.missing):
        # The latest records may have been lost, and without the WAL there is no way to tell how many. If the file is
        # truncated, some of them have certainly been lost.
        found = 0 if damaged.database.missing_bytes else salvage.tally.counts[Origin.STRAY]
        salvage.tally.missing.append(Missing(salvage.revision + 1, 0, found=found))
    salvage.keeps_history = not salvage.tally.missing
    if not salvage.tally.record_count and not any(salvage.entries.values()):
        raise errors.NoSnapshot(
            f"no data can be read from `{damaged.path.name}`",
            where=str(damaged.path),
            why=roots.found_by,
            next_step="restore the latest backup that passes `backstay snapshot verify BACKUP`",
        )
    return salvage


def _other_buckets(
    damaged: DamagedStore, roots: Roots
) -> tuple[dict[bytes, dict[bytes, bytes]], tuple[MissingEntry, ...]]:
    entries: dict[bytes, dict[bytes, bytes]] = {}
    missing = []
    for name, header in sorted(roots.headers.items()):
        if name == schema.KEY:
            continue
        items, holes = read_bucket(damaged.database, header)
        entries[name] = {key: value for key, value in items.items() if _is_valid(name, key, value)}
        lost = [*(hole.lower for hole in holes), *(items.keys() - entries[name].keys())]
        missing += [MissingEntry(name.decode("utf-8", "backslashreplace"), key) for key in sorted(lost)]
    absent = [bucket for bucket in schema.BUCKETS if bucket not in roots.headers and bucket != schema.KEY]
    return entries, (*missing, *(MissingEntry(name.decode(), b"") for name in absent))


def _is_valid(bucket: bytes, key: bytes, value: bytes) -> bool:
    contents = Contents()
    contents.take(bucket, key, value)
    return not any(finding.severity is Severity.ERROR for finding in contents.findings)
