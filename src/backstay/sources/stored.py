"""Reads keys from etcd data on disk: a snapshot file, a standalone `db` file or a data directory with its WAL.

Values are normally decoded only when they are returned; most other operations work on file offsets (see
`record_offsets`).
"""

import itertools
from array import array
from bisect import bisect_left
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import cached_property

from backstay import errors
from backstay.errors.findings import Finding
from backstay.formats import hashkv, mvcc, schema
from backstay.formats.mvcc import KeyValue, Record
from backstay.runtime.closeable import Closing
from backstay.snapshot.opened import OpenedStore
from backstay.sources.selection import Selection
from backstay.sources.source import FIRST, NEWEST, Counts, Entry, EntryFields
from backstay.text.values import Revision
lazy from backstay.sources import lookup, record_offsets
lazy from backstay.sources.offset_tables import RecordLocations, chosen
lazy from backstay.sources.prefilter import Sieve

_ALL = Selection()
_SEARCHES_BEFORE_INDEX = 8
"""The number of lookups at the same revision after which all keys are indexed. Building the index takes about as long
as searching the file this many times.
"""


class StoredSource(Closing):
    """A source that reads a snapshot file, a standalone database file or a data directory, including WAL entries that
    are newer than the database.
    """

    def __init__(self, store: OpenedStore) -> None:
        self._store = store
        self.path = store.path
        self._whole: tuple[Revision, RecordLocations] | None = None
        self._searches: Counter[Revision] = Counter()

    def describe(self) -> str:
        return self._store.describe()

    @property
    def findings(self) -> tuple[Finding, ...]:
        return tuple(self._store.findings)

    @cached_property
    def revision(self) -> Revision:
        return self._store.revision

    @cached_property
    def compact_revision(self) -> Revision:
        return self._store.compact_revision

    @property
    def salvaged_at(self) -> Revision | None:
        return schema.decode_salvaged(self._store.item(schema.META, schema.SALVAGED) or b"")

    @property
    def file_size(self) -> int:
        return self._store.file_size

    def keys(self, selection: Selection, revision: Revision = NEWEST, *, sizes: bool = True) -> Iterator[Entry]:
        alive = self._alive(selection, revision)
        found = record_offsets.entries(self._store, alive)
        return found if sizes else (entry._replace(size=None) for entry in found)

    def key_fields(self, revision: Revision) -> Iterator[EntryFields]:
        """Iterate over the metadata of all keys as plain tuples, for building an index."""
        return record_offsets.entry_fields(self._store, self._alive(_ALL, revision))

    def count(self, selection: Selection, revision: Revision = NEWEST, *, sizes: bool = True) -> Counts:
        alive = self._alive(selection, revision)
        value_bytes = sum(entry.size or 0 for entry in record_offsets.entries(self._store, alive)) if sizes else None
        return Counts(len(alive), value_bytes)

    def get(self, key: bytes, revision: Revision = NEWEST) -> KeyValue | None:
        at = self._checked(revision)
        if not key:
            return None
        if (index := self._index_for_lookup(at)) is not None:
            return record_offsets.item(self._store, index.get(key))
        try:
            record = self._newest_record(key, at)
        except lookup.TooManyHits:
            record = self._walk_to_newest(key, at)
        return None if record is None or record.revision.tombstone else record.item

    def items(self, selection: Selection, revision: Revision = NEWEST) -> Iterator[KeyValue]:
        alive = self._alive(selection, revision)
        yield from record_offsets.items(self._store, alive)

    def sifted_items(self, selection: Selection, revision: Revision, sieve: Sieve) -> Iterator[KeyValue]:
        """Iterate over the selected items that pass the prefilter `sieve`."""
        return record_offsets.sifted_items(self._store, self._alive(selection, revision), sieve)

    def differing_items(
        self, selection: Selection, revision: Revision, other: StoredSource, other_revision: Revision
    ) -> Iterator[tuple[bytes, KeyValue | None, KeyValue | None]]:
        """Iterate over the selected keys that differ between this source at `revision` and `other` at `other_revision`.
        Each key is returned with both records, in key order.
        """
        there = other._alive(selection, other_revision)
        return record_offsets.differing(self._store, self._alive(selection, revision), other._store, there)

    def items_of(self, keys: Sequence[bytes], revision: Revision = NEWEST) -> Iterator[KeyValue]:
        return (item for key in keys if (item := self.get(key, revision)) is not None)

    def history(self, key: bytes) -> Iterator[Record]:
        if not key:
            return
        database, descriptor = self._store.database, self._store.descriptor
        bucket = database.bucket(schema.KEY)
        try:
            if bucket is not None:
                yield from lookup.all_records(database.buffer, bucket, key, descriptor=descriptor)
        except lookup.TooManyHits:
            for record in self._store.records(Revision(1)):
                if record.item.key == key:
                    yield record
            return
        for record in self._store.tail_records():
            if record.item.key == key:
                yield record

    def versions(self, key: bytes) -> Iterator[Record]:
        return self.history(key)

    def records(self, selection: Selection, first: Revision = FIRST) -> Iterator[Record]:
        matches = selection.matches
        seek = selection.seek
        for data, spans in self._store.pages(first):
            for _, start, value, end in spans:
                key = hashkv.user_key(data, value, end)
                if key and matches(key) and (seek is None or seek(key) == key):
                    record = mvcc.decode_record(data[start:value], data[value:end])
                    if record.revision.main >= first:
                        yield record

    def live_sizes(self, revision: Revision = NEWEST) -> Iterator[tuple[Entry, int]]:
        """Iterate over all live keys together with the stored size of each record in bytes."""
        alive = self._alive(_ALL, revision)
        sizes = (record_offsets.stored_bytes(location) for _, location in alive.in_order())
        return zip(record_offsets.entries(self._store, alive), sizes, strict=True)

    def superseded_sizes(self, revision: Revision = NEWEST) -> Iterator[tuple[bytes, int]]:
        """Yield the key and size of every record that has been superseded or deleted as of `revision`, including
        tombstones. Values are normally not decoded.
        """
        at, alive = self._checked(revision), self._alive(_ALL, revision)
        living = array("Q", sorted(position >> 32 for _, position in alive.in_order() if isinstance(position, int)))
        is_whole = len(living) == len(alive)
        database = self._store.database
        bucket, buffer = database.bucket(schema.KEY), database.buffer
        for leaf in bucket.leaves() if bucket is not None else ():
            for _, key_at, value_at, end in leaf.spans():
                if int.from_bytes(buffer[key_at : key_at + 8], "big") > at:
                    return
                index = bisect_left(living, value_at)
                if index < len(living) and living[index] == value_at:
                    continue
                key = hashkv.user_key(buffer, value_at, end)
                if key and (is_whole or alive.get(key) != buffer[value_at:end]):
                    yield key, end - value_at
        for record in self._store.tail_records():
            if record.revision.main > at:
                return
            data = mvcc.encode_key_value(record.item)
            if record.revision.tombstone or alive.get(record.item.key) != data:
                yield record.item.key, len(data)

    def sample(self, count: int) -> Iterator[KeyValue]:
        """Yield a sample of the records without reading the whole database. The sample contains about `count` records
        from each end of the database, excluding tombstones, followed by up to `count` records from the WAL.
        """
        bucket = self._store.database.bucket(schema.KEY)
        for reverse in (False, True):
            left = count
            for leaf in bucket.leaves(reverse=reverse) if bucket is not None else ():
                data, spans, _ = leaf.load()
                for _, start, value, end in reversed(spans) if reverse else spans:
                    if end > value and value - start == mvcc.KEY_SIZE:
                        yield mvcc.decode_key_value(data[value:end])
                left -= len(spans)
                if left <= 0:
                    break
        yield from itertools.islice((record.item for record in self._store.tail_records()), count)

    def require_unchanged(self) -> None:
        self._store.require_unchanged()

    def close(self) -> None:
        self._store.close()

    def _alive(self, selection: Selection, revision: Revision) -> RecordLocations:
        """Return the record locations of the selected keys. The result for all keys is cached to speed up repeated listings."""
        at = self._checked(revision)
        if self._whole is not None and self._whole[0] == at:
            everything = self._whole[1]
            return everything if selection == _ALL else chosen(everything, selection)
        alive = record_offsets.live_locations(self._store, selection, at)
        if selection == _ALL:
            self._whole = at, alive
        return alive

    def _index_for_lookup(self, at: Revision) -> RecordLocations | None:
        """Return an index of all keys at revision `at`, or None if the caller should search the file instead. The index
        is built only after several lookups at the same revision.
        """
        if self._whole is not None and self._whole[0] == at:
            return self._whole[1]
        self._searches[at] += 1
        if self._searches[at] == _SEARCHES_BEFORE_INDEX:
            # If the file is corrupt, fall back to searching, which still finds intact keys and reports corruption that
            # affects the requested key.
            with suppress(errors.FormatError):
                index = self._alive(_ALL, at)
                self._searches.clear()
                return index
        return None

    def _checked(self, revision: Revision) -> Revision:
        return hashkv.check_revision(revision, self.revision, self.compact_revision)

    def _newest_record(self, key: bytes, at: Revision) -> Record | None:
        recent = [record for record in self._store.tail_records() if record.item.key == key]
        for record in reversed(recent):
            if record.revision.main <= at:
                return record
        database, descriptor = self._store.database, self._store.descriptor
        bucket = database.bucket(schema.KEY)
        if bucket is None:
            return None
        return lookup.newest_record(database.buffer, bucket, key, at, descriptor=descriptor)

    def _walk_to_newest(self, key: bytes, at: Revision) -> Record | None:
        newest = None
        for data, spans in self._store.pages():
            for _, start, value, end in spans:
                if hashkv.user_key(data, value, end) == key:
                    record = mvcc.decode_record(data[start:value], data[value:end])
                    if record.revision.main > at:
                        return newest
                    newest = record
        return newest
