"""Makes records from writes in the log, after `log_revisions` has found their revisions.

A record also needs the create revision and the version of its key, which the log does not contain. Both are computed from other
records of the key, or else from earlier writes. Records that a compaction has deleted since are not made again.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Mapping, Sequence

from backstay.formats import mvcc
from backstay.formats.mvcc import KeyValue, Record, RevisionKey
from backstay.snapshot.salvage.pages import Item, Origin
from backstay.snapshot.salvage.writes import LoggedWrites, Write


def without_compacted(logged: LoggedWrites, writes: dict[int, Write], compact: int) -> dict[int, Write]:
    """Remove writes whose records the compaction at `compact` has deleted. The keys of `writes` are revisions.

    Up to that revision, a compaction keeps only the newest record of each key, and no deletions.
    """
    old = {main: write for main, write in writes.items() if main <= compact}
    if not old:
        return writes
    mains = {write.index: main for main, write in old.items()}
    newest = {change.key: (0, 0) for write in old.values() for change in write.changes}  # log index and revision
    last = next((anchor.index for anchor in logged.anchors if anchor.main > compact), logged.anchors[-1].index + 1) - 1
    revoked: dict[int, int] = {}  # the log index at which a lease was revoked
    for write in logged.between(min(mains), last):
        for change in write.changes:
            _, main = newest.get(change.key, (0, 0))
            if change.key in newest and write.expected.get(change.key, main) >= main:  # otherwise the write has failed
                newest[change.key] = write.index, 0 if change.value is None else mains.get(write.index, main)
        if write.ended_lease:
            revoked[write.ended_lease] = write.index

    def is_kept(write: Write) -> bool:
        return all(
            change.value is not None
            and newest[change.key][0] == write.index
            and revoked.get(change.lease, 0) < write.index
            for change in write.changes
        )

    return {main: write for main, write in writes.items() if main > compact or is_kept(write)}


def make_records(
    writes: Mapping[int, Write], items: Iterable[Item], from_log: Mapping[tuple[int, bytes], tuple[int, int]]
) -> tuple[list[Item], set[int]]:
    """Make the records of `writes`, whose keys are revisions. Returns the records, and the revisions that must be wrong.

    `items` are the records on readable pages. Create revision and version of a key come from its previous or next record, or else
    from `from_log` (see `versions_in_log`). If they contradict the revision of the write, this revision is wrong.
    """
    keys = {change.key for write in writes.values() for change in write.changes}
    histories: dict[bytes, list[Record]] = {key: [] for key in keys}
    existing, made, wrong = set[int](), list[Item](), set[int]()
    for item in items:
        if (main := mvcc.decode_revision(item.key).main) in writes:
            existing.add(main)
        if item.user_key in keys and item.value:
            histories[item.user_key].append(mvcc.decode_record(item.key, item.value))
    for main, write in sorted(writes.items()):
        if main in existing:
            continue
        for sub, change in enumerate(write.changes):
            revision = RevisionKey(main, sub, change.value is None)
            history = histories[change.key]
            position = bisect_left(history, revision, key=lambda earlier: earlier.revision)
            before, after = history[:position][-1:], history[position : position + 1]
            create, version = _from_neighbours(main, write.expected.get(change.key), before, after) or from_log.get(
                (write.index, change.key), (main, 1)
            )
            if (create == main) != (version == 1) or not 0 < create <= main:
                wrong.add(main)
                continue
            record = Record(revision, KeyValue(change.key, create, main, version, change.value or b"", change.lease))
            history.insert(position, record)
            key, value = mvcc.encode_record(record)
            made.append(Item(key, value, Origin.LOG, change.key, 0 if revision.tombstone else create, change.lease))
    return made, wrong


def versions_in_log(logged: LoggedWrites, writes: Mapping[int, Write]) -> dict[tuple[int, bytes], tuple[int, int]]:
    """Map (log index, key) to the (create revision, version) that the key had after the log entry with this index.

    The result contains only the keys that `writes` change. If the log does not contain the creation of a key, the first write to
    the key only shows which revision this write replaced. The replaced revision is then used as the create revision, although the
    key may be older.
    """
    keys = {change.key for write in writes.values() for change in write.changes}
    mains = {write.index: main for main, write in writes.items()}
    found: dict[tuple[int, bytes], tuple[int, int]] = {}
    present: dict[bytes, tuple[int, int, int]] = {}  # create revision, version, and the last expected revision
    for write in logged.between(logged.first_index, max(mains, default=0)):
        for change in write.changes:
            expected = write.expected.get(change.key, 0)
            create, version, before = present.get(change.key, (expected, 1, 0))
            if change.key not in keys or (expected and expected < before):
                continue
            if change.value is None:
                present.pop(change.key, None)
                continue
            state = (create or expected, version + 1, expected) if expected else (mains.get(write.index, 0), 1, 0)
            present[change.key] = state
            found[write.index, change.key] = state[0], state[1]
    return found


def _from_neighbours(
    main: int, expected: int | None, before: Sequence[Record], after: Sequence[Record]
) -> tuple[int, int] | None:
    """(create revision, version) of the record at `main`, computed from the record of the same key before or after it."""
    if before and not before[0].revision.tombstone and expected in (None, before[0].revision.main):
        return before[0].item.create_revision, before[0].item.version + 1
    if after and not after[0].revision.tombstone and after[0].item.create_revision <= main:
        return after[0].item.create_revision, max(1, after[0].item.version - 1)
    return None
