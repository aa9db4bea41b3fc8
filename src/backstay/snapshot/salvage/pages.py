"""Reads the records on the readable pages of a damaged database, in the order of their revisions.

Most records are in the tree. If the tree has a hole, all pages outside the tree are searched. Some are current pages below
a lost branch, others are older copies of pages. Records never change, so an older copy is as good as the page, with one
exception: it may have records that a compaction has deleted since. Hence, for each record in a hole:

    it is newer than the compact revision                  use it, because compactions delete only older records
    another page skips it between two other records        do not use it: a compaction has deleted it
    neither                                                use it, but mark it as doubtful, because it may have been deleted
"""

import heapq
from array import array
from collections.abc import Iterator
from enum import IntEnum
from functools import cached_property
from typing import NamedTuple

from backstay.errors import FormatError
from backstay.formats import mvcc, schema
from backstay.formats.bbolt import Database
from backstay.formats.bbolt.damaged_file import Found, Hole, in_order, leaf_at, pages_in_file, walk
from backstay.formats.mvcc import KeyValue
from backstay.snapshot.salvage.overwritten import is_overwritten
from backstay.snapshot.salvage.roots import Roots, is_revision
from backstay.telemetry import Progress
from backstay.text.values import Revision

_ADVANCE_PAGES = 256
_LEAF_BEGINS, _LEAF_GOES_ON = b"\1", b"\2"


class Origin(IntEnum):
    """Where a record was found."""

    TREE = 0
    STRAY = 1
    """On a page outside the tree, but certainly valid."""
    DOUBTFUL = 2
    """On a page outside the tree, and possibly deleted since."""
    LOG = 3


class Item(NamedTuple):
    """One element of bucket `key`, and its decoded fields. `create` is 0 for a deletion."""

    key: bytes
    value: bytes
    origin: Origin
    user_key: bytes
    create: int
    lease: int


class Damaged(NamedTuple):
    """A record that exists but is damaged. `user_key` is empty if it cannot be read."""

    revision: int
    user_key: bytes


class _Stray(NamedTuple):
    """Consecutive records on page `number`, which is outside the tree. Damage can split a page into pieces, counted by `piece`."""

    first: bytes
    last: bytes
    number: int
    piece: int


_EVERYTHING = Hole(b"", None, 0, "")


class PageRecords:
    """Iterate over this object to read the records. `holes` are the lost parts of the tree; an iteration fills `damaged`."""

    def __init__(self, database: Database, roots: Roots, compact: Revision, progress: Progress) -> None:
        header = roots.headers.get(schema.KEY)
        self.holes: list[Hole] = []
        self.damaged: dict[bytes, Damaged] = {}
        self._database, self._compact, self._progress = database, compact, progress
        self._leaves, self._places = array("Q"), list[int]()
        self._kept: dict[int, Found] = {}
        """Inline buckets and damaged leaves, which `leaf_at` cannot read again. The keys are positions in `_leaves`."""
        self._in_tree = bytearray(pages_in_file(database) + 1)
        last = b""
        progress.begin("reading the B+ tree", database.data_size)
        for part in (
            walk(database, header, is_revision) if header is not None else (Hole(b"", None, 0, roots.found_by),)
        ):
            if isinstance(part, Hole):
                self._places.append(len(self._leaves))
                self.holes.append(part)
                continue
            self._note(part)
            if part.elements.spans:
                _, key, value, _ = part.elements.spans[-1]
                last = part.elements.data[key:value]
        if not roots.is_newest and header is not None and not (self.holes and self.holes[-1].upper is None):
            # A later transaction may have added records after the end of this tree.
            self._places.append(len(self._leaves))
            self.holes.append(Hole(last + b"\0", None, 0, f"read using {roots.found_by}"))
        self.last_key = last
        """Of the newest record in the tree; empty if it has none."""
        self._leads_everywhere = roots.keeps_its_pages or 0 in self._leaves  # an inline bucket has no pages

    @property
    def reaches_the_end(self) -> bool:
        """Whether the newest record of the database is on a readable page of its tree."""
        return not self.holes or self.holes[-1].upper is not None

    def __iter__(self) -> Iterator[Item]:
        """The records of the tree, and those that fill its holes."""
        self._progress.begin("reading records", self._database.data_size)
        for part in self._parts():
            yield from self._in_hole(part) if isinstance(part, Hole) else self._on_leaves(part.start, part.stop)

    def unchecked(self) -> Iterator[tuple[bytes, bytes, Found | None]]:
        """Like an iteration, but several times as fast: (key, value, leaf) of each element.

        An element on a leaf of the tree may be damaged; ask `is_sound`. The others have no leaf, and are checked.
        """
        for part in self._parts():
            if isinstance(part, Hole):
                yield from ((item.key, item.value, None) for item in self._in_hole(part))
                continue
            for found in map(self._leaf, part):
                data, spans, _ = found.elements
                for _, key, value, end in spans:
                    yield data[key:value], data[value:end], found

    def is_intact(self, key: bytes, leaf: Found) -> bool:
        """Whether an iteration would give the record with this key."""
        return any(item.key == key for item in self._intact(leaf, Origin.TREE))

    def _parts(self) -> Iterator[range | Hole]:
        """The holes, and between them positions in `_leaves`."""
        if not self._leads_everywhere:
            yield _EVERYTHING
            return
        position = 0
        for offset, hole in zip(self._places, self.holes, strict=True):
            yield from (range(position, offset), hole)
            position = offset
        yield range(position, len(self._leaves))

    def of_tree(self) -> Iterator[Item]:
        """The records in the tree."""
        self._progress.begin("reading records", self._database.data_size)
        return self._on_leaves(0, len(self._leaves))

    def _note(self, found: Found) -> None:
        if found.number == 0 or found.broken:
            self._kept[len(self._leaves)] = found
        self._leaves.append(found.number)
        end = min(found.number + found.page_count, len(self._in_tree))
        self._in_tree[found.number : end] = _LEAF_BEGINS + _LEAF_GOES_ON * (end - found.number - 1)
        if len(self._leaves) % _ADVANCE_PAGES == 0:
            self._advance()

    def _advance(self) -> None:
        self._progress.advance(_ADVANCE_PAGES * self._database.page_size)

    def _on_leaves(self, start: int, end: int) -> Iterator[Item]:
        for position in range(start, end):
            yield from self._intact(self._leaf(position), Origin.TREE)
            if position % _ADVANCE_PAGES == 0:
                self._advance()

    def _leaf(self, position: int) -> Found:
        found = self._kept.get(position) or leaf_at(self._database, self._leaves[position])
        if found is None:
            raise FormatError(
                "a page has changed since it was read", offset=self._leaves[position] * self._database.page_size
            )
        return found

    def _intact(self, found: Found, origin: Origin) -> Iterator[Item]:
        """The valid records of one leaf; damaged ones are added to `damaged`."""
        data, spans, _ = found.elements
        size, data_at = self._database.page_size, found.data_at
        for _, key_at, value_at, end in spans:
            key, value = data[key_at:value_at], data[value_at:end]
            record = decoded(key, value)
            # The user's value is at the end, after key and numbers; only a lease may follow, with a few bytes.
            start, stop = data_at + end - (len(record.value) if record else 0), data_at + end
            is_lost = record is None or (
                found.page_count > 1
                and (
                    not found.broken.isdisjoint(range((data_at + key_at) // size, (stop - 1) // size + 1))
                    or is_overwritten(self._database.buffer, size, start, stop)
                )
            )
            if record is not None and not is_lost:
                yield Item(key, value, origin, record.key, record.create_revision, record.lease)
            elif is_revision(key):
                self.damaged[key] = Damaged(mvcc.decode_revision(key).main, record.key if record else b"")

    @cached_property
    def _strays(self) -> list[_Stray]:
        """The readable leaves outside the tree whose records may fill a hole in the tree, sorted by their first record."""
        strays = []
        holes = self.holes if self._leads_everywhere else [_EVERYTHING]
        not_strays = _LEAF_BEGINS + _LEAF_GOES_ON if self._leads_everywhere else _LEAF_GOES_ON
        self._progress.begin("scanning all pages", len(self._database.buffer))
        for number in range(2, pages_in_file(self._database)):
            if number % _ADVANCE_PAGES == 0:
                self._advance()
            if self._in_tree[number] in not_strays:
                continue
            for piece, found in enumerate(self._pieces(number)):
                data, spans, _ = found.elements
                first, last = (data[spans[at][1] : spans[at][2]] for at in (0, -1))
                if any(_meet(first, last, hole) for hole in holes):
                    strays.append(_Stray(first, last, number, piece))
        return sorted(strays)

    def _pieces(self, number: int) -> list[Found]:
        """The readable records of the leaf that begins at page `number`."""
        found = leaf_at(self._database, number)
        if found is None or found.elements.has_buckets:
            return []
        return in_order(found, self._database.page_size, b"", None, is_revision)

    def _in_hole(self, hole: Hole) -> Iterator[Item]:
        """Merge the records that stray pages have for `hole`."""
        waiting = [candidate for candidate in reversed(self._strays) if _meet(candidate.first, candidate.last, hole)]
        # For each page: the key of its next record, the page, that record, and the records after it.
        heads: list[tuple[bytes, _Stray, Item, Iterator[Item]]] = []
        begun: set[_Stray] = set()  # pages of which at least one record was already read
        while waiting or heads:
            while waiting and (not heads or waiting[-1].first <= heads[0][0]):
                stray = waiting.pop()
                self._push(heads, stray, self._intact(self._pieces(stray.number)[stray.piece], Origin.STRAY))
            if not heads:
                continue
            least, holders = heads[0][0], []
            while heads and heads[0][0] == least:
                holders.append(heapq.heappop(heads))
            if hole.lower <= least and (hole.upper is None or least < hole.upper):
                origin = self._origin(least, [stray for _, stray, _, _ in holders])
                # If a page has earlier and later records, but not this record, then a compaction has deleted this record.
                is_gone = origin is Origin.DOUBTFUL and any(stray in begun for _, stray, _, _ in heads)
                if not is_gone or least in self.damaged:
                    yield holders[0][2]._replace(origin=origin)
            for _, stray, _, rest in holders:
                begun.add(stray)
                self._push(heads, stray, rest)

    def _origin(self, key: bytes, holders: list[_Stray]) -> Origin:
        """The origin of a record that is on the pages `holders`."""
        if any(self._in_tree[stray.number] for stray in holders):
            return Origin.TREE
        return Origin.DOUBTFUL if mvcc.decode_revision(key).main <= self._compact else Origin.STRAY

    @staticmethod
    def _push(heads: list[tuple[bytes, _Stray, Item, Iterator[Item]]], stray: _Stray, rest: Iterator[Item]) -> None:
        item = next(rest, None)
        if item is not None:
            heapq.heappush(heads, (item.key, stray, item, rest))


def decoded(key: bytes, value: bytes) -> KeyValue | None:
    """Decode a record. Returns None if it is implausible, for example if key and value have different revisions."""
    try:
        revision, item = mvcc.decode_record(key, value)
    except FormatError:
        return None
    if revision.tombstone or not value:  # a value of zero bytes marks a raised revision
        return item
    is_first = item.create_revision == revision.main
    is_plausible = 0 < item.create_revision <= revision.main and item.version > 0 and (item.version == 1) == is_first
    return item if item.mod_revision == revision.main and is_plausible else None


def _meet(first: bytes, last: bytes, hole: Hole) -> bool:
    return last >= hole.lower and (hole.upper is None or first < hole.upper)
