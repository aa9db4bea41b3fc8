"""Recover data from the WAL during a salvage.

If the WAL contains the database's entire history, the whole WAL is replayed. Otherwise, the WAL supplies only lost and
newer records.
"""

from collections.abc import Iterable

from backstay.formats import mvcc, schema
from backstay.formats.wal.damaged_log import LogRemains, LostEntries
from backstay.snapshot.salvage.log_revisions import recover_records
from backstay.snapshot.salvage.missing import count, holds, revisions_of
from backstay.snapshot.salvage.pages import PageRecords
from backstay.snapshot.salvage.partial_replay import Replayed, expected_revision, replay_everything, replay_tail
from backstay.snapshot.salvage.salvage import Salvage
from backstay.telemetry import Progress
from backstay.text.values import Revision

_COMPARED = 10_000
"""The number of records to compare when deciding whether the WAL and the database share the same history."""

_ESTIMATED = "the revision numbers of the records recovered from the WAL are estimates, because the newest database page was lost"


def apply_log(salvage: Salvage, log: LogRemains, progress: Progress) -> None:
    """Add data from the WAL to `salvage`: either the entire history, or only what is missing from the database."""
    if log.last_index < log.first_index:
        return
    progress.begin("replaying the WAL", None)
    if log.begins_the_history:
        replayed = replay_everything(log)
        if _is_same_history(replayed, salvage.pages):
            salvage.replayed, salvage.log_is_whole = replayed, True
            salvage.missing_entries = ()
            _take_state(salvage, replayed)
            return
    _apply_tail(salvage, log)


def _apply_tail(salvage: Salvage, log: LogRemains) -> None:
    """Recover the records of lost pages from the WAL, and apply the entries that the database does not yet contain."""
    pages, compact = salvage.pages, salvage.compact_revision
    applied = _applied_index(salvage)
    known = count(pages, compact, holes=pages.holes, damaged=pages.damaged)
    if not known.record_count:
        salvage.unknown_until = expected_revision(log)
        revision = Revision(salvage.unknown_until)
        salvage.replayed = replay_tail(log, log.first_index, (), salvage.entries, revision, is_estimated=True)
        _take_state(salvage, salvage.replayed)
        return
    start = log.last_index + 1 if applied is None else max(applied + 1, log.first_index)
    if applied is not None:
        lost = [entries for entries in log.lost if entries.last > applied]
        salvage.lost_entries = tuple([LostEntries(applied + 1, start - 1)] if start > applied + 1 else []) + tuple(lost)
    gone = _joined((missing.first, max(missing.first, missing.last or known.last)) for missing in known.missing)
    revision = Revision(max([known.last, compact, 1, *(last for _, last in gone)]))
    reaches_the_end = pages.reaches_the_end and applied is not None
    # Also look for missing records in the whole revision range of each lost page. A stale copy of the page may contain
    # only part of a transaction, which would make that revision appear complete.
    suspect = _joined([*gone, *(revisions_of(hole, known.last) for hole in pages.holes)])
    if suspect or not reaches_the_end:
        named = {damage.revision: damage.user_key for damage in pages.damaged.values() if damage.user_key}

        def is_lost(main: int) -> bool:
            return holds(suspect, main)

        # If the end of the B+ tree is unreadable, search the whole WAL. The records found on pages outside the tree may
        # be newer than the entry that the database records as last applied.
        newest = applied if applied is not None and pages.reaches_the_end else log.last_index
        found = recover_records(log, newest, lambda: pages, is_lost, compact, named)
        salvage.recovered, salvage.explained = tuple(found.items), found.explained
        salvage.incomplete = found.incomplete
        if found.estimated:
            salvage.notes += (f"WAL records with an estimated revision: {found.estimated}",)
        if not reaches_the_end and found.last is not None and found.last.main == known.last:
            # The end of the database is lost, but its last readable write was found in the WAL. Replay the WAL from the
            # next entry to recover the rest.
            start, revision = found.last.index + 1, Revision(found.last.main)
            salvage.log_has_the_end = found.last.index == applied and found.last.main in found.explained
        elif not reaches_the_end:
            salvage.notes += (_ESTIMATED,)
    if start <= log.last_index:
        salvage.replayed = replay_tail(log, start, salvage.items(), salvage.entries, revision)
        _take_state(salvage, salvage.replayed)


def _joined(ranges: Iterable[tuple[int, int]]) -> list[tuple[int, int]]:
    """Sort `ranges`, and merge those that overlap."""
    joined: list[tuple[int, int]] = []
    for first, last in sorted(ranges):
        if joined and first <= joined[-1][1]:
            joined[-1] = joined[-1][0], max(last, joined[-1][1])
        else:
            joined.append((first, last))
    return joined


def _applied_index(salvage: Salvage) -> int | None:
    """Return the index of the last WAL entry applied to the database, or None if it is unknown."""
    stored = salvage.entries.get(schema.META, {}).get(schema.CONSISTENT_INDEX)
    return schema.decode_u64(stored, "consistent_index") if stored else None


def _take_state(salvage: Salvage, replayed: Replayed) -> None:
    """Update all buckets of `salvage` except `key` with the content of `replayed`."""
    state = replayed.state
    names = {*schema.BUCKETS, *salvage.entries} - {schema.KEY}
    salvage.entries = {name: salvage.entries.get(name, {}) | dict(state.bucket_items(name)) for name in names}
    for name in names & set(schema.BUCKETS) - {schema.META, schema.CLUSTER, schema.AUTH}:
        salvage.entries[name] = dict(state.bucket_items(name))
    salvage.compact_revision = max(salvage.compact_revision, state.compact_revision)
    salvage.log_entries = replayed.entry_count
    if replayed.unusable:
        salvage.notes += (f"WAL entries that could not be applied: {replayed.unusable}",)


def _is_same_history(replayed: Replayed, pages: PageRecords) -> bool:
    """Check whether the WAL and the database contain mostly the same records, which is not the case if the WAL has been
    replaced.
    """
    from_log = ((mvcc.encode_revision(record.revision), record.item) for record in replayed.records())
    logged, same, different = next(from_log, None), 0, 0
    for item in pages.of_tree():
        while logged is not None and logged[0] < item.key:
            logged = next(from_log, None)
        if logged is not None and logged[0] == item.key and logged[1].key == item.user_key:
            same += 1
        else:
            different += 1
        if same + different >= _COMPARED:
            break
    return same >= different
