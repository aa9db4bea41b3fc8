"""Lookup tables that map each key to the location of its latest record in a database. `record_offsets` fills them in a
single pass.

An 8 GiB database has millions of keys, so memory use matters. `NativeLocations` needs a tenth of the memory of the
Python implementation, `PlainLocations`.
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
"""The location of a record, packed as `offset << 32 | length` within the database buffer, or else the bytes of the
record itself.

A record with a packed location always has its key as the first field, unless the key is 128 bytes or longer.
"""
_AT_ONCE = 1000
_STEP_BYTES = 64 << 20
"""The number of bytes that the native extension reads per call. The size is limited because Python can handle an
interrupt only between calls.
"""


class RecordLocations(Protocol):
    """A mapping from each key to the location of its latest record."""

    def __len__(self) -> int: ...
    def __setitem__(self, key: bytes, location: RecordLocation, /) -> None: ...
    def pop(self, key: bytes, default: None, /) -> object: ...
    def get(self, key: bytes, /) -> RecordLocation | None: ...
    def in_order(self) -> Iterator[tuple[bytes, RecordLocation]]:
        """Iterate over all keys and their record locations, sorted by key."""
        ...


class PlainLocations(dict[bytes, RecordLocation]):
    """A record location table backed by a Python dictionary. It is also used for the small key sets that a pattern selects."""

    def in_order(self) -> Iterator[tuple[bytes, RecordLocation]]:
        return ((key, self[key]) for key in sorted(self))


class NativeLocations:
    """A record location table backed by the native extension, which stores the locations and reads the keys from the
    database file. Records that are not in the file are tracked separately.
    """

    def __init__(self, buffer: Buffer) -> None:
        self._buffer = buffer
        self._records = native.extension.NewestRecords()
        self._elsewhere: dict[bytes, RecordLocation] = {}

    def read(self, store: OpenedStore, prefix: bytes, at: int) -> bool:
        """Add the database's records for the keys that start with `prefix`, up to revision `at`. Return False if the
        database can only be read by the Python implementation.
        """
        database = store.database
        bucket = database.bucket(schema.KEY)
        if bucket is None or not bucket.root:
            return False
        self._records.begin(self._buffer, database.page_size, database.meta.high_water, bucket.root)
        while done := self._records.read(self._buffer, prefix, at, _STEP_BYTES):
            pass  # Keep the mapped pages in memory because they are needed again to read the values.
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
        """Iterate over all keys and their record locations, sorted by key."""
        found = _in_pieces(self._records.in_order, self._buffer)
        return heapq.merge(found, sorted(self._elsewhere.items())) if self._elsewhere else found

    def below(self, prefix: bytes) -> Iterator[tuple[bytes, RecordLocation]]:
        """Iterate over the keys that start with `prefix` and their record locations. The result is unsorted and may
        include other keys.
        """
        read, buffer = self._records.in_order, self._buffer
        first = bisect_left(range(len(self._records)), prefix, key=lambda index: read(buffer, index, 1)[0][0])
        found = itertools.takewhile(lambda record: record[0].startswith(prefix), _in_pieces(read, buffer, first))
        return itertools.chain(found, self._elsewhere.items())

    def sifted(
        self, hits: Sequence[int], lets_through: Callable[[bytes], bool]
    ) -> Iterator[tuple[bytes, RecordLocation]]:
        """Iterate in key order over the keys that may match a search, with the location of each key's record.

        `hits` are the file offsets at which the search text was found. A record is included if it contains one of these
        offsets, or if the callback `lets_through` returns true for the first bytes of its value. Records that are not
        stored in the file are always included.
        """
        found = _in_pieces(self._records.sifted(self._buffer, hits, lets_through).in_order, self._buffer)
        return heapq.merge(found, sorted(self._elsewhere.items())) if self._elsewhere else found

    def entries(self) -> Iterator[tuple[bytes, int, int, int, int, int] | tuple[bytes, RecordLocation]]:
        """Iterate over the keys in order, yielding each key's metadata as a tuple with the fields of `Entry`. For a WAL
        record or an unusual encoding, yield only the key and the record's location.
        """
        found = _in_pieces(self._records.entries, self._buffer)
        return heapq.merge(found, sorted(self._elsewhere.items()), key=itemgetter(0)) if self._elsewhere else found

    def differing(self, other: NativeLocations) -> list[bytes]:
        """Return a sorted list of the keys whose records may differ between this table and `other`."""
        found = self._records.differing(self._buffer, other._records, other._buffer)
        apart = self._elsewhere.keys() | other._elsewhere.keys()
        return sorted({*found, *apart}) if apart else found


def _in_pieces[Item](read: Callable[[Buffer, int, int], list[Item]], buffer: Buffer, first: int = 0) -> Iterator[Item]:
    while piece := read(buffer, first, _AT_ONCE):
        yield from piece
        first += len(piece)


def chosen(locations: RecordLocations, selection: Selection) -> RecordLocations:
    """Return a table with the record locations of the keys that match `selection`."""
    found = locations.below(selection.prefix) if isinstance(locations, NativeLocations) else locations.in_order()
    matches = selection.matches
    return PlainLocations(entry for entry in found if matches(entry[0]))


def keys_to_compare(before: RecordLocations, after: RecordLocations) -> list[bytes]:
    """Return a sorted list of the keys whose records may differ between `before` and `after`."""
    if isinstance(before, NativeLocations) and isinstance(after, NativeLocations):
        return before.differing(after)
    return sorted({key for offsets in (before, after) for key, _ in offsets.in_order()})
