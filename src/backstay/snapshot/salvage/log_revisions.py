"""Recovers lost records from the log, by finding the revision of each write.

The log does not contain revisions, but the pages of the database do. A write that is both in the log and on a readable page is an
anchor. Between two anchors, each successful write created the next revision:

    log        put a   put b   put c   put d   put e
    pages      17: a                           21: e      three writes for the revisions 18, 19 and 20

Often there are more writes than revisions. A transaction whose condition was false created no revision, and neither did the
deletion of a key that did not exist. Other writes to the same keys can show which writes created no revision. If this remains
unclear for a write, it is not recovered.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import NamedTuple

from backstay.formats import mvcc
from backstay.formats.wal.remains import LogRemains
from backstay.snapshot.salvage.log_records import make_records, versions_in_log, without_compacted
from backstay.snapshot.salvage.pages import Item, Origin
from backstay.snapshot.salvage.writes import Anchor, LoggedWrites, Write, write_of


class Recovered(NamedTuple):
    """`items` are the recovered records, in order; `last` is the newest anchor."""

    items: list[Item]
    last: Anchor | None
    explained: frozenset[int] = frozenset()
    """The lost revisions whose writes are known, including those whose records a compaction has deleted since."""
    estimated: int = 0
    """The number of items whose revision is approximate, because it is unknown which earlier write failed."""


def recover_records(
    log: LogRemains,
    applied: int,
    read_items: Callable[[], Iterable[Item]],
    is_lost: Callable[[int], bool],
    compact: int,
    known_keys: Mapping[int, bytes],
) -> Recovered:
    """Recover the records of lost revisions from `log`. `applied` is the index of the last entry that the database has.

    `read_items` reads the records on all readable pages, `compact` is the compact revision, and `known_keys` has the keys of some
    lost revisions.
    """
    anchors = _find_anchors(log, applied, read_items())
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
        before = after
    explained = exact | {anchor.main for anchor in anchors if is_lost(anchor.main)}
    writes = without_compacted(logged, writes, compact)
    items, contradictory = make_records(writes, read_items(), versions_in_log(logged, writes))
    estimated = sum(mvcc.decode_revision(item.key).main not in exact for item in items)
    return Recovered(items, anchors[-1], frozenset(explained - contradictory), estimated)


def _find_anchors(log: LogRemains, applied: int, items: Iterable[Item]) -> list[Anchor]:
    """The writes that are both in the log and on a page, in order.

    An entry and a record match if key and value are equal. If several entries match a record, the latest possible entry is used.
    """
    indexes_by_content: dict[int, list[int]] = {}
    for entry in log.entries(log.first_index):
        if entry.index > applied:
            break
        write = write_of(entry)
        if write is not None and write.changes:
            content = hash((write.changes[0].key, write.changes[0].value))
            indexes_by_content.setdefault(content, []).append(entry.index)
    newest: deque[tuple[int, int]] = deque(maxlen=len(indexes_by_content) + 1)
    previous = 0
    for item in items:
        main = mvcc.decode_revision(item.key).main
        if main != previous and item.origin is not Origin.DOUBTFUL:
            value = mvcc.decode_key_value(item.value).value if item.create else None
            newest.append((main, hash((item.user_key, value))))
        previous = main
    anchors: list[Anchor] = []
    for main, content in reversed(newest):
        indexes = indexes_by_content.get(content)
        if not indexes:
            continue
        # There is at least one entry for each revision between this anchor and the next.
        latest = anchors[-1].index - (anchors[-1].main - main) if anchors else applied
        position = bisect_left(indexes, latest + 1)
        if position:
            anchors.append(Anchor(indexes[position - 1], main))
    return anchors[::-1]


def _writes_between(
    logged: LoggedWrites, before: Anchor, after: Anchor, known_keys: Mapping[int, bytes]
) -> tuple[dict[int, Write], bool]:
    """Map revisions to the writes between two anchors. Also returns whether these revisions are exact.

    The revisions are exact if there are as many successful writes as revisions. Otherwise the revisions are counted from both
    anchors, up to the first write that may have failed.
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
    """Remove transactions that expected an older revision of a key than the key had. Their condition was false."""
    wanted = {key for candidate in writes for key in candidate.expected}
    if not wanted:
        return list(writes)
    mains = {anchor.index: anchor.main for anchor in logged.anchors}
    newest: dict[bytes, tuple[int, bool]] = {}  # the revision of a key, 0 if it is deleted, and whether that is exact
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
                # If the revision of this write is unknown, it is at least higher than the revision that the write expected.
                main = mains.get(write.index)
                newest[change.key] = (main, True) if main else (write.expected.get(change.key, 0) + 1, False)
    return successful


def _without_contradicted(logged: LoggedWrites, writes: Sequence[Write], before: Anchor) -> list[Write]:
    """Remove writes that must have failed, because the next write to the same key still expected an older revision of the key."""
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
    """Whether a key did not have the revision `expected`. `newest` is None if the log has no earlier write to the key."""
    if newest is None:
        return expected == 1  # an empty store has revision 1, so no key can have it
    main, is_exact = newest
    return main != expected if is_exact else main > expected
