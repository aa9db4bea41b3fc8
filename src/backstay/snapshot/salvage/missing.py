"""Lists lost records as exactly as possible, by key or else by revision, in one pass over the records that were found.

after the compact revision     every revision without a record is lost, because each revision had at least one record
up to the compact revision     a compaction may have deleted the records. But branch pages still have the first revision of each
                               unreadable leaf page, and a partly readable page has the revisions of its records

The key of a lost record is known if a later record of the key has its create revision, if the log contains the write, or if only
the value is destroyed.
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
    """Lost records of the revisions from `first` to `last`, or from `first` on if `last` is 0.

    `key` is empty if it is unknown. With `superseded`, a later version of the key exists, so only its history has a gap.
    `found` is the number of records of these revisions that were found on other pages. There may have been more.
    """

    first: int
    last: int
    key: bytes = b""
    superseded: bool = False
    found: int = 0


@dataclass(slots=True)
class Tally:
    """The result of `count`. For keys whose newest record may have been deleted, `doubtful` has the revision of this record."""

    counts: dict[Origin, int] = field(default_factory=lambda: dict.fromkeys(Origin, 0))
    leases: dict[bytes, int] = field(default_factory=dict)
    """Every live key, and the lease that it is attached to, or 0."""
    missing: list[Missing] = field(default_factory=list)
    doubtful: dict[bytes, int] = field(default_factory=dict)
    last: int = 0

    @property
    def record_count(self) -> int:
        """The number of all records."""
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
    """Count `items`, which must be in order, and list the records that are missing between and after them.

    `damaged` has damaged records, some of which also have an intact copy in `items`. It is filled while `items` is read. `named`
    has lost revisions whose key is known from the log, and `explained` has revisions whose writes are known.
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
    # A lost page that began inside a transaction may have had only the rest of it. That leaves no gap in the numbers.
    for main in map(_main, unseen):
        gaps.add(main)
    known |= {damage.revision: damage.user_key for damage in lost if damage.user_key}
    for main, key in known.items():
        tally.missing.append(Missing(main, main, key, superseded=newest.get(key, 0) > main))
    tally.missing += [Missing(*gap) for gap in gaps.without(known)]
    tally.missing += old.missing(explained)
    unnamed = {damage.revision for damage in lost if damage.revision <= compact and damage.revision not in known}
    tally.missing += [Missing(main, main) for main in unnamed if main not in explained]
    # A loss after the last record leaves no gap. The branch has the first revision of the lost page, but not its last.
    if end > max(tally.last, compact) and end not in known:
        tally.missing.append(Missing(end, 0))
    tally.missing.sort(key=lambda missing: (missing.first, missing.key))
    return tally


class _OldHoles:
    """The lost parts of the tree up to the compact revision.

    Compactions remove revisions there too, so only branch pages show that a page is lost.
    """

    def __init__(self, holes: Iterable[Hole], compact: int) -> None:
        old = [hole for hole in holes if hole.page and _main(hole.lower) <= compact]
        self._holes = sorted(old, key=lambda hole: hole.lower)
        self._begins = [hole.lower for hole in self._holes]
        self._found = [0] * len(old)
        self._compact = compact

    def take(self, key: bytes) -> None:
        """Count a record that was found outside the tree."""
        position = bisect_right(self._begins, key) - 1
        if position >= 0 and ((upper := self._holes[position].upper) is None or key < upper):
            self._found[position] += 1

    def missing(self, explained: Container[int]) -> Iterator[Missing]:
        """Yield the records that each hole lacks, unless the writes of all its revisions are known."""
        for hole, found in zip(self._holes, self._found, strict=True):
            first, last = revisions_of(hole, self._compact)
            if not all(main in explained for main in range(first, last + 1)):
                yield Missing(first, max(last, 0), found=found)


def revisions_of(hole: Hole, limit: int) -> tuple[int, int]:
    """The first and the last revision up to `limit` that may have had records in `hole`."""
    first = max(_main(hole.lower), 1)
    if hole.upper is None:
        return first, limit
    ends_inside_transaction = is_revision(hole.upper) and mvcc.decode_revision(hole.upper).sub > 0
    last = _main(hole.upper) if ends_inside_transaction else _main(hole.upper) - 1
    return first, min(max(last, first), limit)


def holds(ranges: Sequence[tuple[int, int]], main: int) -> bool:
    """Whether `main` is in one of `ranges`, which are sorted and include both ends."""
    position = bisect_right(ranges, main, key=lambda span: span[0])
    return position > 0 and main <= ranges[position - 1][1]


def _main(bound: bytes | None) -> int:
    """The revision of a hole's bound; 0 if there is no bound. For a bound just after a record, the next revision."""
    if bound is None or len(bound) < mvcc.KEY_SIZE:
        return 0
    return int.from_bytes(bound[:8], "big") + bound.endswith(b"\0" * 9)


class _Gaps:
    """The revisions after the compact revision that lack some or all of their records."""

    def __init__(self, floor: int) -> None:
        self._floor, self._main, self._sub = floor, floor, 0
        self._gaps: list[tuple[int, int]] = []

    def take(self, main: int, sub: int) -> None:
        """Add the next record."""
        if main <= self._floor:
            return
        if main > self._main + 1:
            self._gaps.append((self._main + 1, main - 1))
        if sub != (self._sub + 1 if main == self._main else 0):
            self._gaps.append((main, main))
        self._main, self._sub = main, sub

    def reach(self, main: int) -> None:
        """Add a gap between the last record and `main`, because the revision `main` is known to have existed."""
        if main > self._main + 1:
            self._gaps.append((self._main + 1, main - 1))

    def add(self, main: int) -> None:
        """Note that a revision up to the last record is incomplete."""
        if self._floor < main <= self._main and not self.has(main):
            insort(self._gaps, (main, main))

    def has(self, main: int) -> bool:
        """Whether `main` is missing."""
        return holds(self._gaps, main)

    def without(self, known: Iterable[int]) -> list[tuple[int, int]]:
        """The gaps, without the revisions in `known`."""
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
