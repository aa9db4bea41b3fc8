"""Read the records on the readable pages of a corrupt database, in revision order.

Most records are reachable through the B+tree. If part of the tree is unreadable, all pages outside the tree are
scanned. Some of them are current pages below a lost branch, and others are stale versions. Records are immutable, so a
stale page is as good as the current one, except that it may contain records that have since been compacted. Each record
found for an unreadable part is therefore handled as follows:

* If it is newer than the compact revision, it is used, because compaction removes only older records.
* If another page contains earlier and later records but not this one, it has been compacted and is discarded.
* Otherwise, it is used but marked as doubtful, because it may have been deleted.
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
    """The place from which a salvaged record was recovered."""

    TREE = 0
    STRAY = 1
    """A record that was found on a page outside the B+tree and is known to be valid."""
    DOUBTFUL = 2
    """A record that was found on a page outside the B+tree and may since have been deleted."""
    LOG = 3


class Item(NamedTuple):
    """An element of the `key` bucket together with its decoded fields. `create` is the create revision, or 0 for a tombstone."""

    key: bytes
    value: bytes
    origin: Origin
    user_key: bytes
    create: int
    lease: int


class Damaged(NamedTuple):
    """A record that exists but is corrupt. `user_key` is empty if the key cannot be read."""

    revision: int
    user_key: bytes


class _Stray(NamedTuple):
    """A sequence of records on page `number`, which is normally outside the B+tree. Corruption can split a page into
    several sequences, indexed by `piece`.
    """

    first: bytes
    last: bytes
    number: int
    piece: int


_EVERYTHING = Hole(b"", None, 0, "")


class PageRecords:
    """An iterable over the readable records of a corrupt database. `holes` lists the unreadable parts of the B+ tree.
    Corrupt records are collected in `damaged` during iteration.
    """

    def __init__(self, database: Database, roots: Roots, compact: Revision, progress: Progress) -> None:
        header = roots.headers.get(schema.KEY)
        self.holes: list[Hole] = []
        self.damaged: dict[bytes, Damaged] = {}
        self._database, self._compact, self._progress = database, compact, progress
        self._leaves, self._places = array("Q"), list[int]()
        self._kept: dict[int, Found] = {}
        """The leaves that must be kept in memory because `leaf_at` cannot read them again: inline buckets and corrupt
        pages. They are keyed by their index in `_leaves`.
        """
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
            # A later transaction may have added records beyond the end of this tree.
            self._places.append(len(self._leaves))
            self.holes.append(Hole(last + b"\0", None, 0, f"read using {roots.found_by}"))
        self.last_key = last
        """The bbolt key of the latest readable record in the tree, or empty if there is none."""
        # An inline bucket has no pages of its own.
        self._leads_everywhere = roots.keeps_its_pages or 0 in self._leaves

    @property
    def reaches_the_end(self) -> bool:
        """Whether the database's latest record is on a readable page of the B+tree."""
        return not self.holes or self.holes[-1].upper is not None

    def __iter__(self) -> Iterator[Item]:
        """Yield the records in the B+tree, filling unreadable parts with records from other pages."""
        self._progress.begin("reading records", self._database.data_size)
        for part in self._parts():
            yield from self._in_hole(part) if isinstance(part, Hole) else self._on_leaves(part.start, part.stop)

    def unchecked(self) -> Iterator[tuple[bytes, bytes, Found | None]]:
        """Yield (key, value, leaf) for each element without validating it, which is several times faster than normal
        iteration.

        Elements from the tree's leaves may be corrupt and can be checked with `is_intact`. All other elements have
        already been validated, and their leaf is None.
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
        """Check whether the record `key` on `leaf` passes validation."""
        return any(item.key == key for item in self._intact(leaf, Origin.TREE))

    def _parts(self) -> Iterator[range | Hole]:
        """Yield the readable and unreadable parts of the tree in order. A readable part is a range of indexes into
        `_leaves`, and an unreadable part is a `Hole`.
        """
        if not self._leads_everywhere:
            yield _EVERYTHING
            return
        position = 0
        for offset, hole in zip(self._places, self.holes, strict=True):
            yield from (range(position, offset), hole)
            position = offset
        yield range(position, len(self._leaves))

    def of_tree(self) -> Iterator[Item]:
        """Return an iterator over only the records that are reachable through the B+tree."""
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
        """Yield the valid records of one leaf, and add the corrupt ones to `damaged`."""
        data, spans, _ = found.elements
        size, data_at = self._database.page_size, found.data_at
        for _, key_at, value_at, end in spans:
            key, value = data[key_at:value_at], data[value_at:end]
            record = decoded(key, value)
            # Locate the etcd value from the end of the record. It is the last field, apart from a few bytes for an
            # optional lease ID.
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
        """The readable leaf pages, normally outside the B+tree, that may contain records from the tree's unreadable
        parts. They are sorted by their first record.
        """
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
        """Return the readable sequences of records in the leaf that starts at page `number`."""
        found = leaf_at(self._database, number)
        if found is None or found.elements.has_buckets:
            return []
        return in_order(found, self._database.page_size, b"", None, is_revision)

    def _in_hole(self, hole: Hole) -> Iterator[Item]:
        """Recover the records of the unreadable key range `hole` from other pages, normally outside the B+tree. The
        records of all such pages are merged in key order.
        """
        waiting = [candidate for candidate in reversed(self._strays) if _meet(candidate.first, candidate.last, hole)]
        # A heap with one item per page: (next record's key, page, next record, remaining records).
        heads: list[tuple[bytes, _Stray, Item, Iterator[Item]]] = []
        begun: set[_Stray] = set()  # Pages from which at least one record has been read.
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
                # If another page contains both earlier and later records but not this one, this record must have been
                # removed by a compaction.
                is_gone = origin is Origin.DOUBTFUL and any(stray in begun for _, stray, _, _ in heads)
                if not is_gone or least in self.damaged:
                    yield holders[0][2]._replace(origin=origin)
            for _, stray, _, rest in holders:
                begun.add(stray)
                self._push(heads, stray, rest)

    def _origin(self, key: bytes, holders: list[_Stray]) -> Origin:
        """Classify a salvaged record by where it was found: in the B+tree or only outside it. `holders` are the pages
        that contain the record.
        """
        if any(self._in_tree[stray.number] for stray in holders):
            return Origin.TREE
        return Origin.DOUBTFUL if mvcc.decode_revision(key).main <= self._compact else Origin.STRAY

    @staticmethod
    def _push(heads: list[tuple[bytes, _Stray, Item, Iterator[Item]]], stray: _Stray, rest: Iterator[Item]) -> None:
        item = next(rest, None)
        if item is not None:
            heapq.heappush(heads, (item.key, stray, item, rest))


def decoded(key: bytes, value: bytes) -> KeyValue | None:
    """Decode a record, or return None if it is implausible, for example if its key and value have different revisions."""
    try:
        revision, item = mvcc.decode_record(key, value)
    except FormatError:
        return None
    if revision.tombstone or not value:  # An empty value marks a revision bump.
        return item
    is_first = item.create_revision == revision.main
    is_plausible = 0 < item.create_revision <= revision.main and item.version > 0 and (item.version == 1) == is_first
    return item if item.mod_revision == revision.main and is_plausible else None


def _meet(first: bytes, last: bytes, hole: Hole) -> bool:
    return last >= hole.lower and (hole.upper is None or first < hole.upper)
