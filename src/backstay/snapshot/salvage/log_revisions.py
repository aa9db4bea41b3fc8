"""Recover lost records from the WAL by determining the revision of each write.

The WAL does not contain revisions, but database pages do. A write that appears both in the WAL and on a readable page
is called an anchor. Between two anchors, each successful write created the next revision:

    WAL        put a   put b   put c   put d   put e
    pages      17: a                           21: e      three writes for revisions 18, 19 and 20

There are often more writes than revisions, because a transaction whose comparison fails does not create a revision, and
neither does deleting a key that does not exist. Other writes to the same keys can reveal which writes had no effect.
Failing that, revisions are estimated where possible.

The records of a transaction can span several pages. Any one of them makes the transaction an anchor, and the WAL
supplies the rest.
"""

from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from itertools import groupby
from typing import NamedTuple

from backstay.formats import mvcc
from backstay.formats.mvcc import KeyValue, Record, RevisionKey
from backstay.formats.wal.damaged_log import LogRemains
from backstay.snapshot.salvage.log_writes import Anchor, Change, LoggedWrites, Write, write_of
from backstay.snapshot.salvage.pages import Item, Origin


class Recovered(NamedTuple):
    """The records recovered from the WAL. `items` is in revision order, and `last` is the latest write found in both
    the WAL and the database.
    """

    items: list[Item]
    last: Anchor | None
    explained: frozenset[int] = frozenset()
    """The revisions that were matched exactly to a write in the WAL. This includes revisions whose records have since
    been compacted.
    """
    estimated: int = 0
    """The number of records whose revision could only be estimated. A failed write does not create a revision, and it
    is unknown which of the earlier writes failed.
    """
    incomplete: frozenset[int] = frozenset()
    """The revisions for which the WAL could supply only some of the lost records."""


def recover_records(
    log: LogRemains,
    applied: int,
    read_items: Callable[[], Iterable[Item]],
    is_lost: Callable[[int], bool],
    compact: int,
    known_keys: Mapping[int, bytes],
) -> Recovered:
    """Recover the records of lost revisions from the WAL. `applied` is the index of the last entry applied to the
    database.

    `read_items` returns the records on all readable pages, `compact` is the compact revision, and `known_keys` maps
    some of the lost revisions to their keys.
    """
    rivals = _find_anchors(log, applied, read_items())
    anchors = sorted(rivals)
    if not anchors:
        return Recovered([], None)
    logged, writes, exact = LoggedWrites(log, anchors), dict[int, Write](), set[int]()
    before = Anchor(log.first_index - 1, -1)
    for after in anchors:
        first = max(before.main + 1, after.main - (after.index - before.index))
        if any(is_lost(main) for main in range(first, after.main)):
            between, is_exact = _writes_between(logged, before, after, known_keys)
            writes |= {main: write for main, write in between.items() if is_lost(main)}
            exact |= between.keys() if is_exact else set()
        is_certain = rivals[after] < before.index + (after.main - before.main if before.main >= 0 else 1)
        for write in logged.between(after.index, after.index) if is_lost(after.main) else ():
            if is_certain or len(write.changes) == 1:
                writes[after.main] = write
                exact.add(after.main)
        before = after
    compacted = compacted_changes(logged, writes, compact)
    items, contradictory = make_records(writes, read_items(), versions_in_log(logged, writes), compacted)
    estimated = sum(mvcc.decode_revision(item.key).main not in exact for item in items)
    incomplete = contradictory.intersection(mvcc.decode_revision(item.key).main for item in items)
    return Recovered(items, anchors[-1], frozenset(exact - contradictory), estimated, frozenset(incomplete))


def _find_anchors(log: LogRemains, applied: int, items: Iterable[Item]) -> dict[Anchor, int]:
    """Match WAL entries to the records on readable database pages. Each match is called an anchor, because it ties a
    WAL index to a revision.

    An entry matches a record if it writes the same key and value. If several entries match, the latest possible one is
    chosen. The result maps each anchor to the index of the previous entry with the same key and value, or to 0 if there
    is none.
    """
    indexes_by_content: dict[int, list[int]] = {}
    for entry in log.entries(log.first_index):
        if entry.index > applied:
            break
        write = write_of(entry)
        for change in write.changes if write is not None else ():
            indexes_by_content.setdefault(hash((change.key, change.value)), []).append(entry.index)
    newest: deque[tuple[int, int]] = deque(maxlen=len(indexes_by_content) + 1)
    certain = (item for item in items if item.origin is not Origin.DOUBTFUL)
    for main, records in groupby(certain, lambda item: mvcc.decode_revision(item.key).main):
        # Match the revision to a WAL entry by its longest value, which is the most likely to be unique.
        item = max(records, key=lambda record: len(record.value))
        value = mvcc.decode_key_value(item.value).value if item.create else None
        newest.append((main, hash((item.user_key, value))))
    anchors: dict[Anchor, int] = {}
    later: Anchor | None = None
    for main, content in reversed(newest):
        indexes = indexes_by_content.get(content)
        if not indexes:
            continue
        # Each WAL entry creates at most one revision. If the next anchor is N revisions later, the entry for this
        # revision must therefore be at least N entries before it.
        latest = later.index - (later.main - main) if later is not None else applied
        position = bisect_left(indexes, latest + 1)
        if position:
            later = Anchor(indexes[position - 1], main)
            anchors[later] = indexes[position - 2] if position > 1 else 0
    return anchors


def _writes_between(
    logged: LoggedWrites, before: Anchor, after: Anchor, known_keys: Mapping[int, bytes]
) -> tuple[dict[int, Write], bool]:
    """Work out which revision each WAL write between `before` and `after` produced. Both are anchors: entries whose
    revisions are already known. Return the mapping and whether it is exact.

    The mapping is exact if there are as many successful writes as revisions between the anchors. Otherwise, revisions
    are counted forwards from `before` and backwards from `after`. Each count stops at the first write without
    `is_sure`.
    """
    writes = list(logged.between(before.index + 1, after.index - 1))
    needed = after.main - before.main - 1 if before.main >= 0 else -1
    if len(writes) != needed:
        writes = _without_failed(logged, writes)
    if len(writes) > needed >= 0:
        writes = _without_contradicted(logged, writes, before)
    if len(writes) != needed and sum(candidate.is_sure for candidate in writes) == needed:
        writes = [candidate for candidate in writes if candidate.is_sure]
    if len(writes) == needed:
        return {before.main + number: write for number, write in enumerate(writes, 1)}, True
    found: dict[int, Write] = {}
    if before.main >= 0:
        for number, matched in enumerate(writes, 1):
            if not matched.is_sure or number > needed:
                break
            found[before.main + number] = matched
    for number, matched in enumerate(reversed(writes), 1):
        if not matched.is_sure or after.main - number in found or (needed >= 0 and number > needed):
            break
        found[after.main - number] = matched
    for main in range(max(before.main + 1, after.main - len(writes)), after.main):
        key = known_keys.get(main)
        matching = [candidate for candidate in writes if any(change.key == key for change in candidate.changes)]
        if len(matching) == 1:
            found[main] = matching[0]
    return found, False


def _without_failed(logged: LoggedWrites, writes: Sequence[Write]) -> list[Write]:
    """Filter out transactions whose comparison must have failed because they expected an outdated revision of a key."""
    wanted = {key for candidate in writes for key in candidate.expected}
    if not wanted:
        return list(writes)
    mains = {anchor.index: anchor.main for anchor in logged.anchors}
    # Each key's revision (0 if deleted) and whether that revision is exact.
    newest: dict[bytes, tuple[int, bool]] = {}
    successful, candidates = [], {candidate.index for candidate in writes}
    for write in logged.between(logged.first_index, writes[-1].index):
        if any(_is_false(newest.get(key), expected) for key, expected in write.expected.items()):
            continue
        if write.index in candidates:
            successful.append(write)
        for change in write.changes:
            if change.value is None:
                newest[change.key] = 0, True
            elif change.key in wanted:
                # If this write's revision is unknown, use a lower bound. The write must be newer than the mod revision
                # that it compared the key with.
                main = mains.get(write.index)
                newest[change.key] = (main, True) if main else (write.expected.get(change.key, 0) + 1, False)
    return successful


def _without_contradicted(logged: LoggedWrites, writes: Sequence[Write], before: Anchor) -> list[Write]:
    """Filter out the writes that must have failed. A write cannot have succeeded if the next write to the same key was
    still conditional on an earlier revision of that key.
    """
    unconfirmed = {change.key: write for write in writes for change in write.changes}
    contradicted: set[int] = set()
    for write in logged.between(writes[0].index + 1, logged.anchors[-1].index):
        if not unconfirmed:
            break
        for key, expected in write.expected.items():
            if key in unconfirmed and write.index > unconfirmed[key].index:
                if 0 < expected <= before.main:
                    contradicted.add(unconfirmed[key].index)
                del unconfirmed[key]
    return [candidate for candidate in writes if candidate.index not in contradicted]


def _is_false(newest: tuple[int, bool] | None, expected: int) -> bool:
    """Check whether a comparison of a key's mod revision with `expected` must have failed.

    `newest` is a pair that describes the previous write to the key: its revision, and whether that revision is exact or
    only a lower bound. It is None if the WAL contains no earlier write to the key.
    """
    if newest is None:
        return expected == 1  # Revision 1 is the empty database, so no key can have it.
    main, is_exact = newest
    return main != expected if is_exact else main > expected


# --- records ---
#
# Build key-value records from WAL writes once their revisions are known.
#
# A record also needs the key's create revision and version, which the WAL does not contain. Both are derived from other
# records of the key or, failing that, from earlier writes. Records that have since been compacted are not recreated.


def compacted_changes(logged: LoggedWrites, writes: Mapping[int, Write], compact: int) -> set[tuple[int, bytes]]:
    """Find the changes whose records were removed by compaction, and return them as (revision, key) pairs. `compact` is
    the compact revision, and `writes` is keyed by revision.

    Up to the compact revision, etcd keeps only the latest record of each key and removes tombstones.
    """
    old = {main: write for main, write in writes.items() if main <= compact}
    if not old:
        return set()
    mains = {write.index: main for main, write in old.items()}
    # Values are (WAL index, revision).
    newest = {change.key: (0, 0) for write in old.values() for change in write.changes}
    placed = [*logged.anchors, *(Anchor(write.index, main) for main, write in writes.items())]
    last = min((anchor.index - 1 for anchor in placed if anchor.main > compact), default=logged.anchors[-1].index)
    revoked: dict[int, int] = {}  # The WAL index at which each lease was revoked.
    for write in logged.between(min(mains), last):
        for change in write.changes:
            _, main = newest.get(change.key, (0, 0))
            # Skip a conditional write that expected an older revision of the key. Its comparison failed, so etcd did
            # not apply it.
            if change.key in newest and write.expected.get(change.key, main) >= main:
                newest[change.key] = write.index, 0 if change.value is None else mains.get(write.index, main)
        if write.ended_lease:
            revoked[write.ended_lease] = write.index

    return {
        (main, change.key)
        for main, write in old.items()
        for change in write.changes
        if change.value is None or newest[change.key][0] != write.index or revoked.get(change.lease, 0) > write.index
    }


def make_records(
    writes: Mapping[int, Write],
    items: Iterable[Item],
    from_log: Mapping[tuple[int, bytes], tuple[int, int]],
    compacted: Container[tuple[int, bytes]],
) -> tuple[list[Item], set[int]]:
    """Rebuild lost database records from the WAL. `writes` maps each revision to the write that is believed to have
    created it. Return the records, and the revisions for which this mapping turned out to be wrong.

    A record needs its key's create revision and version. They are derived from the neighbouring records of the same key
    on readable pages (`items`), or otherwise from earlier WAL writes (`from_log`, see `versions_in_log`). If they
    contradict the write's revision, the mapping is wrong.
    """
    keys = {change.key for write in writes.values() for change in write.changes}
    histories: dict[bytes, list[Record]] = {key: [] for key in keys}
    existing: dict[int, dict[bytes, int]] = {main: {} for main in writes}
    made, wrong = list[Item](), set[int]()
    for item in items:
        if (revision := mvcc.decode_revision(item.key)).main in writes:
            existing[revision.main][item.user_key] = revision.sub
        if item.user_key in keys and item.value:
            histories[item.user_key].append(mvcc.decode_record(item.key, item.value))
    for main, write in sorted(writes.items()):
        lacking = _lacking_changes(main, write, existing[main], histories)
        if lacking is None:
            wrong.add(main)
            continue
        for sub, change in lacking.items():
            if (main, change.key) in compacted:
                continue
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


def _lacking_changes(
    main: int, write: Write, existing: Mapping[bytes, int], histories: Mapping[bytes, Sequence[Record]]
) -> dict[int, Change] | None:
    """Return the changes in a WAL write whose records are missing from the database, keyed by sub-revision. Return None
    if the write does not match the records that the database does have.

    `main` is the write's revision. `existing` maps each key that has a record at that revision to the record's
    sub-revision.
    """

    def has_record(change: Change) -> bool:
        """Check whether a change produces a record. Deleting a key that does not exist does not produce a record or use
        a sub-revision.
        """
        if change.value is not None or change.key in existing:
            return True
        history = histories[change.key]
        position = bisect_left(history, main, key=lambda record: record.revision.main)
        return position > 0 and not history[position - 1].revision.tombstone

    if write.changes and not existing.keys() <= {change.key for change in write.changes}:
        return None
    lacking, sub = {}, 0
    for change in list(filter(has_record, write.changes)) or write.changes:
        if change.key not in existing:
            lacking[sub] = change
        elif existing[change.key] < sub:
            return None
        sub = existing.get(change.key, sub) + 1
    return lacking


def versions_in_log(logged: LoggedWrites, writes: Mapping[int, Write]) -> dict[tuple[int, bytes], tuple[int, int]]:
    """Compute the create revision and version of keys by following their writes through the WAL. The result is keyed by
    (WAL index, key) and covers only the keys modified by `writes`.

    The create revision of a key that is older than the WAL is unknown. It is approximated by the mod revision that the
    first write to the key expected, although the key may have been created earlier.
    """
    keys = {change.key for write in writes.values() for change in write.changes}
    mains = {write.index: main for main, write in writes.items()}
    found: dict[tuple[int, bytes], tuple[int, int]] = {}
    present: dict[bytes, tuple[int, int, int]] = {}  # Values are (create revision, version, last expected revision).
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
    """Derive the (create revision, version) of the record at revision `main` from the key's previous or next record."""
    if before and not before[0].revision.tombstone and expected in (None, before[0].revision.main):
        return before[0].item.create_revision, before[0].item.version + 1
    if after and not after[0].revision.tombstone and after[0].item.create_revision <= main:
        created = after[0].item.create_revision
        return created, 1 if created == main else max(1, after[0].item.version - 1)
    return None
