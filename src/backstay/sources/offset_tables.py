"""Tables with the location of each key's newest record in a store. `record_offsets` fills them in one pass.

A store of 8 GiB has millions of keys. `NativeLocations` takes a tenth of the memory of its Python twin, `PlainLocations`.
"""

import heapq
import itertools
from bisect import bisect_left
from collections.abc import Callable, Iterator, Sequence
from operator import itemgetter
from typing import Protocol

from backstay.formats import schema
from backstay.formats.bbolt import Buffer
from backstay.runtime import native
from backstay.snapshot.opened import OpenedStore
from backstay.sources.selection import Selection

type RecordLocation = int | bytes
"""Offset << 32 | length of a record in the database's buffer, or the bytes of the record.

If the place of a key of fewer than 128 bytes is a number, the record begins with the key.
"""
_AT_ONCE = 1000
_STEP_BYTES = 64 << 20
"""The extension reads this many bytes per call. Python can handle an interrupt only between two calls."""


class RecordLocations(Protocol):
    """The location of each key's newest record."""

    def __len__(self) -> int: ...
    def __setitem__(self, key: bytes, location: RecordLocation, /) -> None: ...
    def pop(self, key: bytes, default: None, /) -> object: ...
    def get(self, key: bytes, /) -> RecordLocation | None: ...
    def in_order(self) -> Iterator[tuple[bytes, RecordLocation]]:
        """All keys with their places, in the order of keys."""
        ...


class PlainLocations(dict[bytes, RecordLocation]):
    """The places in a Python dictionary; also used for keys selected by a pattern, which are few."""

    def in_order(self) -> Iterator[tuple[bytes, RecordLocation]]:
        return ((key, self[key]) for key in sorted(self))


class NativeLocations:
    """The extension stores the places, and reads the keys from the file. Records outside the file are kept separately."""

    def __init__(self, buffer: Buffer) -> None:
        self._buffer = buffer
        self._records = native.extension.NewestRecords()
        self._elsewhere: dict[bytes, RecordLocation] = {}

    def read(self, store: OpenedStore, prefix: bytes, at: int) -> bool:
        """Add the database's records up to revision `at`. Returns False if only the Python version can read the database."""
        database = store.database
        bucket = database.bucket(schema.KEY)
        if bucket is None or not bucket.root:
            return False
        self._records.begin(self._buffer, database.page_size, database.meta.high_water, bucket.root)
        while done := self._records.read(self._buffer, prefix, at, _STEP_BYTES):
            pass  # the mapped pages stay in memory, because reading the values needs them again
        return done is not None

    def __len__(self) -> int:
        return len(self._records) + len(self._elsewhere)

    def __setitem__(self, key: bytes, location: RecordLocation, /) -> None:
        self._records.remove(self._buffer, key)
        self._elsewhere[key] = location

    def pop(self, key: bytes, default: None, /) -> object:
        self._records.remove(self._buffer, key)
        return self._elsewhere.pop(key, default)

    def get(self, key: bytes, /) -> RecordLocation | None:
        found = self._elsewhere.get(key)
        return self._records.get(self._buffer, key) if found is None else found

    def in_order(self) -> Iterator[tuple[bytes, RecordLocation]]:
        """See `RecordLocations`."""
        found = _in_pieces(self._records.in_order, self._buffer)
        return heapq.merge(found, sorted(self._elsewhere.items())) if self._elsewhere else found

    def below(self, prefix: bytes) -> Iterator[tuple[bytes, RecordLocation]]:
        """The keys that begin with `prefix`, with their places, and perhaps some other keys. The keys are not sorted."""
        read, buffer = self._records.in_order, self._buffer
        first = bisect_left(range(len(self._records)), prefix, key=lambda index: read(buffer, index, 1)[0][0])
        found = itertools.takewhile(lambda record: record[0].startswith(prefix), _in_pieces(read, buffer, first))
        return itertools.chain(found, self._elsewhere.items())

    def sifted(
        self, hits: Sequence[int], lets_through: Callable[[bytes], bool]
    ) -> Iterator[tuple[bytes, RecordLocation]]:
        """The keys that a search may find, with their places, in the order of keys.

        A record in the file is included if it contains one of the positions `hits`, or if `lets_through` accepts the first bytes of
        its value. All records outside the file are included.
        """
        found = _in_pieces(self._records.sifted(self._buffer, hits, lets_through).in_order, self._buffer)
        return heapq.merge(found, sorted(self._elsewhere.items())) if self._elsewhere else found

    def entries(self) -> Iterator[tuple[bytes, int, int, int, int, int] | tuple[bytes, RecordLocation]]:
        """For each key, in order: the fields of an `Entry`, or key and place if the record has an unusual form."""
        found = _in_pieces(self._records.entries, self._buffer)
        return heapq.merge(found, sorted(self._elsewhere.items()), key=itemgetter(0)) if self._elsewhere else found

    def differing(self, other: NativeLocations) -> list[bytes]:
        """The sorted keys whose records may differ between this table and `other`."""
        found = self._records.differing(self._buffer, other._records, other._buffer)
        apart = self._elsewhere.keys() | other._elsewhere.keys()
        return sorted({*found, *apart}) if apart else found


def _in_pieces[Item](read: Callable[[Buffer, int, int], list[Item]], buffer: Buffer, first: int = 0) -> Iterator[Item]:
    while piece := read(buffer, first, _AT_ONCE):
        yield from piece
        first += len(piece)


def chosen(locations: RecordLocations, selection: Selection) -> RecordLocations:
    """The places of the selected keys."""
    found = locations.below(selection.prefix) if isinstance(locations, NativeLocations) else locations.in_order()
    matches = selection.matches
    return PlainLocations(entry for entry in found if matches(entry[0]))


def keys_to_compare(before: RecordLocations, after: RecordLocations) -> list[bytes]:
    """The sorted keys whose records may differ between `before` and `after`."""
    if isinstance(before, NativeLocations) and isinstance(after, NativeLocations):
        return before.differing(after)
    return sorted({key for offsets in (before, after) for key, _ in offsets.in_order()})
