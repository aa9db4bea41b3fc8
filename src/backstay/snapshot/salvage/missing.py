"""Work out which records have been lost, in a single pass over the recovered records. A lost record is identified by
its key if possible, and otherwise by its revision.

Above the compact revision, every revision has at least one record, so a revision without records has been lost.

At or below the compact revision, a missing record may have been removed by compaction. Losses there are detected from
the B+ tree instead: a branch page contains the first revision of each unreadable leaf page, and a partly readable page
contains the revisions of its records.

The key of a lost record may be known if:

* The record created the key, and a later record of that key has survived.
* A later WAL transaction refers to it.
* Only the record's value is corrupt.
"""

from bisect import bisect_right, insort
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from backstay.formats import mvcc
from backstay.formats.bbolt.damaged_file import Hole
from backstay.snapshot.salvage.pages import Damaged, Item, Origin
from backstay.snapshot.salvage.roots import is_revision
from backstay.text.values import Revision


@dataclass(frozen=True, slots=True)
class Missing:
    """A range of revisions in which records were lost. It runs from `first` to `last`, and is open-ended if `last` is
    0.

    * `key` is the affected key, or empty if it is unknown.
    * `superseded` means that a later version of the key exists, so only its history is affected.
    * `found` is the number of records in this range that were recovered from other pages. The range may originally have
      contained more.
    """

    first: int
    last: int
    key: bytes = b""
    superseded: bool = False
    found: int = 0


@dataclass(slots=True)
class Tally:
    """Statistics about the salvaged records, as returned by `count`.

    `doubtful` contains the keys that may have been deleted, and maps each of them to the revision of its latest record.
    """

    counts: dict[Origin, int] = field(default_factory=lambda: dict.fromkeys(Origin, 0))
    leases: dict[bytes, int] = field(default_factory=dict)
    """The lease ID of every live key, or 0 if the key has no lease."""
    missing: list[Missing] = field(default_factory=list)
    doubtful: dict[bytes, int] = field(default_factory=dict)
    last: int = 0

    @property
    def record_count(self) -> int:
        """The total number of records."""
        return sum(self.counts.values())


def count(
    items: Iterable[Item],
    compact: Revision,
    *,
    holes: Iterable[Hole] = (),
    damaged: Mapping[bytes, Damaged] | None = None,
    named: Mapping[int, bytes] | None = None,
    explained: Container[int] = (),
) -> Tally:
    """Count the salvaged records in `items`, which must be in revision order, and list the records that are missing.

    * `damaged`: the corrupt records, which are added to this mapping while `items` is read. A corrupt record is not
      missing if `items` contains an intact copy.
    * `named`: the key of each lost revision, where the WAL reveals it.
    * `explained`: the lost revisions whose writes were found in the WAL.
    """
    tally, gaps, damaged = Tally(), _Gaps(max(compact, 1)), damaged if damaged is not None else {}
    old = _OldHoles(holes, compact)
    end = max((_main(hole.lower) for hole in holes if hole.page and hole.upper is None), default=0)
    known = dict(named or {})
    newest: dict[bytes, int] = {}
    watched = set(known.values())
    intact = set[bytes]()
    unseen = {hole.lower for hole in holes if hole.page and is_revision(hole.lower)}
    for item in items:
        revision = mvcc.decode_revision(item.key)
        gaps.take(revision.main, revision.sub)
        unseen.discard(item.key)
        tally.counts[item.origin] += 1
        if item.origin is not Origin.TREE:
            old.take(item.key)
        if revision.tombstone:
            tally.leases.pop(item.user_key, None)
        elif item.value:
            tally.leases[item.user_key] = item.lease
        if item.origin is Origin.DOUBTFUL:
            tally.doubtful[item.user_key] = revision.main
        elif tally.doubtful:
            tally.doubtful.pop(item.user_key, None)
        if item.create < revision.main and gaps.has(item.create):
            known.setdefault(item.create, item.user_key)
            watched.add(item.user_key)
        if damaged or item.user_key in watched:
            newest[item.user_key] = revision.main
        if item.key in damaged:
            intact.add(item.key)
        tally.last = revision.main
    lost = [damage for key, damage in damaged.items() if key not in intact]
    gaps.reach(max(end, *(damage.revision + 1 for damage in lost), 0))
    # Also count the first revision of each lost page as missing. If the page started in the middle of a transaction,
    # earlier records of that revision survive, so the loss would not show up as a gap.
    for main in map(_main, unseen):
        gaps.add(main)
    known |= {damage.revision: damage.user_key for damage in lost if damage.user_key}
    for main, key in known.items():
        tally.missing.append(Missing(main, main, key, superseded=newest.get(key, 0) > main))
    tally.missing += [Missing(*gap) for gap in gaps.without(known)]
    tally.missing += old.missing(explained)
    unnamed = {damage.revision for damage in lost if damage.revision <= compact and damage.revision not in known}
    tally.missing += [Missing(main, main) for main in unnamed if main not in explained]
    # A lost page at the end of the tree does not show up as a gap between records, so report it separately. The range
    # is open-ended, because the branch page contains only the first revision of the lost page.
    if end > max(tally.last, compact) and end not in known:
        tally.missing.append(Missing(end, 0))
    tally.missing.sort(key=lambda missing: (missing.first, missing.key))
    return tally


class _OldHoles:
    """The unreadable parts of the B+tree at or below the compact revision.

    In this range, a missing revision does not imply a lost page, because compaction also removes revisions. Lost pages
    can therefore be detected only from the branch pages that point to them.
    """

    def __init__(self, holes: Iterable[Hole], compact: int) -> None:
        old = [hole for hole in holes if hole.page and _main(hole.lower) <= compact]
        self._holes = sorted(old, key=lambda hole: hole.lower)
        self._begins = [hole.lower for hole in self._holes]
        self._found = [0] * len(old)
        self._compact = compact

    def take(self, key: bytes) -> None:
        """Count a record that was recovered from outside the B+tree."""
        position = bisect_right(self._begins, key) - 1
        if position >= 0 and ((upper := self._holes[position].upper) is None or key < upper):
            self._found[position] += 1

    def missing(self, explained: Container[int]) -> Iterator[Missing]:
        """Yield the range of lost revisions for each unreadable part of the B+ tree. Skip a part if the writes of all
        its revisions were found in the WAL.
        """
        for hole, found in zip(self._holes, self._found, strict=True):
            first, last = revisions_of(hole, self._compact)
            if not all(main in explained for main in range(first, last + 1)):
                yield Missing(first, max(last, 0), found=found)


def revisions_of(hole: Hole, limit: int) -> tuple[int, int]:
    """Return the first and last revision, up to `limit`, whose records may have been in the unreadable range `hole`."""
    first = max(_main(hole.lower), 1)
    if hole.upper is None:
        return first, limit
    ends_inside_transaction = is_revision(hole.upper) and mvcc.decode_revision(hole.upper).sub > 0
    last = _main(hole.upper) if ends_inside_transaction else _main(hole.upper) - 1
    return first, min(max(last, first), limit)


def holds(ranges: Sequence[tuple[int, int]], main: int) -> bool:
    """Check whether revision `main` is in one of the sorted, inclusive `ranges`."""
    position = bisect_right(ranges, main, key=lambda span: span[0])
    return position > 0 and main <= ranges[position - 1][1]


def _main(bound: bytes | None) -> int:
    """Return the revision at one end of a range of bbolt keys, or 0 if that end is unbounded. A bound that lies
    immediately after the first record of a revision is rounded up to the next revision.
    """
    if bound is None or len(bound) < mvcc.KEY_SIZE:
        return 0
    return int.from_bytes(bound[:8], "big") + bound.endswith(b"\0" * 9)


class _Gaps:
    """A tracker for the revisions after the compact revision that are missing some or all of their records."""

    def __init__(self, floor: int) -> None:
        self._floor, self._main, self._sub = floor, floor, 0
        self._gaps: list[tuple[int, int]] = []

    def take(self, main: int, sub: int) -> None:
        """Process the next record's revision, and record any gap before it."""
        if main <= self._floor:
            return
        if main > self._main + 1:
            self._gaps.append((self._main + 1, main - 1))
        if sub != (self._sub + 1 if main == self._main else 0):
            self._gaps.append((main, main))
        self._main, self._sub = main, sub

    def reach(self, main: int) -> None:
        """Mark the revisions between the last record and `main` as missing. The caller knows that these revisions existed."""
        if main > self._main + 1:
            self._gaps.append((self._main + 1, main - 1))

    def add(self, main: int) -> None:
        """Mark revision `main` as incomplete. Revisions after the last processed record are ignored."""
        if self._floor < main <= self._main and not self.has(main):
            insort(self._gaps, (main, main))

    def has(self, main: int) -> bool:
        """Check whether revision `main` is missing or incomplete."""
        return holds(self._gaps, main)

    def without(self, known: Iterable[int]) -> list[tuple[int, int]]:
        """Return the gaps, excluding the revisions in `known`."""
        found: list[tuple[int, int]] = []
        named = sorted(known)
        for first, last in dict.fromkeys(self._gaps):
            for main in named:
                if first <= main <= last:
                    if main > first:
                        found.append((first, main - 1))
                    first = main + 1
            if first <= last:
                found.append((first, last))
        return found
