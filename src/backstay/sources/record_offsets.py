"""Locates the latest record of each selected key in an on-disk database, in a single pass and without copying values.

A database may contain a gigabyte of values, so only one integer is kept per key, encoding the offset and length of its
KeyValue in the file. Records that exist only in the WAL or have an unusual encoding are kept as bytes. The numeric
fields of a KeyValue are decoded after the pass, and only for keys that still exist.

    0a 05 "/a/b1"  10 02  18 07  20 03  2a 85 01 ...       key, create 2, mod 7, version 3, a value of 133 bytes
"""

import re
import struct
from collections.abc import Callable, Iterator

from backstay.errors import FormatError
from backstay.formats.bbolt import layout
from backstay.formats.mvcc import KeyValue, Record, RevisionKey
from backstay.runtime import native
from backstay.snapshot.opened import OpenedStore
from backstay.sources.offset_tables import (
    NativeLocations,
    PlainLocations,
    RecordLocation,
    RecordLocations,
    keys_to_compare,
)
from backstay.sources.selection import Selection
from backstay.sources.source import Entry, EntryFields
from backstay.text.values import LeaseId, Revision
lazy from backstay.formats import hashkv, mvcc, protowire
lazy from backstay.sources.prefilter import Sieve

_LENGTH_BITS = 32
_LENGTH_MASK = (1 << _LENGTH_BITS) - 1
_HEADER, _HEADER_SIZE = layout.PAGE_HEADER, layout.HEADER_SIZE
_ELEMENT, _ELEMENT_SIZE = layout.LEAF_ELEMENT, layout.ELEMENT_SIZE
_PUT_SIZE = mvcc.KEY_SIZE
_MOST_HITS = 1_000_000
_HEAD_BYTES = 32
"""An upper bound on the size in bytes of the numeric fields that follow the key in a typical KeyValue."""

# Matches the fields that follow the key in almost every record: the create revision, mod revision and version (up to 35
# bits each), and the value length.
_NUMBERS = re.compile(
    rb"\x10([\x80-\xff]{0,4}[\x00-\x7f])\x18([\x80-\xff]{0,4}[\x00-\x7f])\x20([\x80-\xff]{0,4}[\x00-\x7f])"
    rb"(?:\x2a([\x80-\xff]{0,4}[\x00-\x7f]))?",
    re.DOTALL,
)


def live_locations(store: OpenedStore, selection: Selection, at: Revision) -> RecordLocations:
    """Return the location of each selected key's latest record as of revision `at`. Keys that are deleted as of that
    revision are omitted.
    """
    matches = None if selection.pattern is None and not selection.prefix else selection.matches
    if native.absent is None and selection.pattern is None:
        found = NativeLocations(store.database.buffer)
        if found.read(store, selection.prefix, at):
            _Walk(store, matches, at, found).tail()
            return found
    walk = _Walk(store, matches, at, PlainLocations())
    has_pages = is_over = False
    for number in store.leaf_numbers():
        has_pages, is_over = True, walk.leaf(number)
        if is_over:
            break
    if not has_pages:
        walk.small_database()
    elif not is_over:
        walk.tail()
    return walk.alive


class _Walk:
    """A single scan over the records of a database, one leaf page at a time."""

    def __init__(
        self, store: OpenedStore, matches: Callable[[bytes], object] | None, at: Revision, alive: RecordLocations
    ) -> None:
        self.alive = alive
        self._store = store
        self._buffer = store.database.buffer
        self._page_size = store.database.page_size
        self._matches = matches
        self._at = at
        self._first, self._limit = (mvcc.encode_revision(RevisionKey(main, 0)) for main in (1, at + 1))
        self._is_whole = at >= store.revision
        self._has_limits = True
        self._seen = bytearray(len(self._buffer) // self._page_size + 1)

    def leaf(self, number: int) -> bool:
        """Add the records on page `number`. Return True if the remaining pages are past the target revision and can be
        skipped. Raises `FormatError` if the page is corrupt.

        This method is performance-critical because a database with large values has one page per record. It therefore
        reads only the page header, the keys and a few bytes of each value.
        """
        buffer, page_size, alive, matches = self._buffer, self._page_size, self.alive, self._matches
        offset = number * page_size
        try:
            own_number, flags, count, overflow = _HEADER.unpack_from(buffer, offset)
            is_again, self._seen[number] = self._seen[number], 1
        except struct.error, IndexError:
            own_number = flags = count = overflow = is_again = 0
        end = offset + (overflow + 1) * page_size
        start = offset + _HEADER_SIZE
        room = end - start - count * _ELEMENT_SIZE
        if own_number != number or flags != layout.FLAG_LEAF or end > len(buffer) or room < 0 or is_again:
            raise self._refused(number, is_again)
        for _, position, key_size, value_size in _ELEMENT.iter_unpack(buffer[start : end - room]):
            key_at = start + position
            value_at = key_at + key_size
            value_end = value_at + value_size
            start += _ELEMENT_SIZE
            room -= key_size + value_size
            if value_end > end or room < 0:
                raise FormatError("leaf element is outside its page or overlaps another element", offset=key_at)
            size = buffer[value_at + 1] if value_size > 2 and buffer[value_at] == 0x0A else 0x80
            key_end = value_at + 2 + size
            if size < 0x80 and key_end <= value_end:
                key, location = buffer[value_at + 2 : key_end], value_at << _LENGTH_BITS | value_size
            else:
                key = hashkv.user_key(buffer, value_at, value_end)
                location = value_at << _LENGTH_BITS | value_size if len(key) >= 0x80 else buffer[value_at:value_end]
            if not key or (matches is not None and not matches(key)):
                # Skip keys that are not selected. Also skip the keyless record that a restore with a revision bump
                # leaves as a marker.
                continue
            if self._has_limits:
                revision = buffer[key_at:value_at]
                if revision >= self._limit:
                    return True
                if revision < self._first:
                    continue  # No etcd release indexes records at revision 0.
            if key_size == _PUT_SIZE and buffer[key_at + 8] == mvcc.SEPARATOR:
                alive[key] = location
            elif mvcc.decode_revision(buffer[key_at:value_at]).tombstone:
                alive.pop(key, None)
            else:
                alive[key] = location
        # If all revisions are wanted, the revision check only serves to skip records at revision 0. Such records can
        # only be on the first page, so disable the check for the remaining pages.
        if self._is_whole:
            self._has_limits = False
        return False

    def _refused(self, number: int, is_again: int) -> FormatError:
        """Return the error for an invalid leaf page. If parsing the page raises a more specific error, that error is
        propagated instead.
        """
        if is_again:
            return FormatError(f"page {number} is referenced twice", offset=number * self._page_size)
        page = self._store.database.page(number)
        return page.fail("a bucket page is neither a branch nor a leaf page")

    def small_database(self) -> None:
        """Add the records of a small database whose only leaf is stored inline in another page."""
        for record in self._store.records():
            if not self._add(record):
                return

    def tail(self) -> None:
        """Add the records that exist only in the WAL."""
        for record in self._store.tail_records():
            if not self._add(record):
                return

    def _add(self, record: Record) -> bool:
        key, main = record.item.key, record.revision.main
        if main > self._at:
            return False
        if main and key and (self._matches is None or self._matches(key)):
            if record.revision.tombstone:
                self.alive.pop(key, None)
            else:
                self.alive[key] = mvcc.encode_key_value(record.item)
        return True


def entries(store: OpenedStore, alive: RecordLocations) -> Iterator[Entry]:
    """Yield the metadata of each record, without its value, sorted by key."""
    if not isinstance(alive, NativeLocations):
        yield from _plain_entries(store, alive)
        return
    make, whole = tuple.__new__, len(Entry._fields)
    for entry in alive.entries():
        yield make(Entry, entry) if len(entry) == whole else entry_of(entry[0], _bytes(store, entry[1]))


def entry_fields(store: OpenedStore, alive: RecordLocations) -> Iterator[EntryFields]:
    """Return the same data as `entries` as plain tuples, which reduces the run time by a third."""
    if not isinstance(alive, NativeLocations):
        return _plain_entries(store, alive)
    return (entry_of(entry[0], _bytes(store, entry[1])) if len(entry) == 2 else entry for entry in alive.entries())


def _plain_entries(store: OpenedStore, alive: RecordLocations) -> Iterator[Entry]:
    buffer = store.database.buffer
    match, make = _NUMBERS.match, tuple.__new__
    for key, location in alive.in_order():
        # The record starts with the key, after a two-byte tag and length.
        if isinstance(location, int) and len(key) < 0x80:
            at = (location >> _LENGTH_BITS) + 2 + len(key)
            length = (location & _LENGTH_MASK) - 2 - len(key)
            found = match(buffer[at : at + min(_HEAD_BYTES, length)])
            if found is not None:
                create, mod, version, content = found.groups()
                size = _number(content) if content else 0
                # If the value is not the last field of the record, it is followed by a lease or an unknown field.
                if found.end() + size == length:
                    created = _number(create)
                    writes = version[0] if len(version) == 1 else _number(version)
                    yield make(Entry, (key, created, created if mod == create else _number(mod), writes, 0, size))
                    continue
        yield entry_of(key, _bytes(store, location))


def items(store: OpenedStore, alive: RecordLocations) -> Iterator[KeyValue]:
    """Yield the decoded key-value records, sorted by key."""
    for _, location in alive.in_order():
        yield mvcc.decode_key_value(_bytes(store, location))


def sifted_items(store: OpenedStore, alive: RecordLocations, sieve: Sieve) -> Iterator[KeyValue]:
    """Yield the key-value records that may match a search, according to the quick filter `sieve`. If the Rust index
    (`NativeLocations`) is in use, most other records are skipped without being read in full.
    """
    found = alive.in_order()
    if isinstance(alive, NativeLocations) and (hits := _hits(store, sieve.needles)) is not None:
        found = alive.sifted(hits, sieve.lets_through)
    for _, location in found:
        item = mvcc.decode_key_value(_bytes(store, location))
        if sieve.may_hold(item.value):
            yield item


def _hits(store: OpenedStore, needles: tuple[bytes, ...]) -> list[int] | None:
    """Return the sorted file offsets at which any of `needles` occurs. Return None if the file cannot be searched or
    there are too many matches to be useful.
    """
    if not needles:
        return []
    if store.descriptor is None:
        return None
    found = native.extension.find_all(store.descriptor, store.file_size, needles, _MOST_HITS)
    return None if len(found) == _MOST_HITS else found


def differing(
    before: OpenedStore, alive_before: RecordLocations, after: OpenedStore, alive_after: RecordLocations
) -> Iterator[tuple[bytes, KeyValue | None, KeyValue | None]]:
    """Yield each key whose stored bytes differ between the two databases, together with both records, sorted by key. A
    missing record is returned as None.

    Byte-identical records are skipped without being decoded.
    """
    for key in keys_to_compare(alive_before, alive_after):
        mine, other = alive_before.get(key), alive_after.get(key)
        if mine is None or other is None or _bytes(before, mine) != _bytes(after, other):
            yield key, item(before, mine), item(after, other)


def item(store: OpenedStore, location: RecordLocation | None) -> KeyValue | None:
    """Decode the record at `location`, or return None if `location` is None."""
    return mvcc.decode_key_value(_bytes(store, location)) if location is not None else None


def _bytes(store: OpenedStore, location: RecordLocation) -> bytes:
    if isinstance(location, bytes):
        return location
    at = location >> _LENGTH_BITS
    return store.database.buffer[at : at + (location & _LENGTH_MASK)]


def stored_bytes(location: RecordLocation) -> int:
    """Return the stored size of a record in bytes."""
    return location & _LENGTH_MASK if isinstance(location, int) else len(location)


def _number(varint: bytes) -> int:
    size = len(varint)
    if size == 1:
        return varint[0]
    if size == 3:
        return varint[0] & 0x7F | (varint[1] & 0x7F) << 7 | varint[2] << 14
    if size == 2:
        return varint[0] & 0x7F | varint[1] << 7
    value = 0
    for byte in reversed(varint):
        value = value << 7 | byte & 0x7F
    return value


def entry_of(key: bytes, data: bytes) -> Entry:
    """Decode the metadata of the KeyValue in `data`, reading only the size of its value. Raises `FormatError` if the
    data is malformed.
    """
    numbers = {2: 0, 3: 0, 4: 0, 6: 0}
    size, position, end = 0, 0, len(data)
    read_varint = protowire.read_varint
    while position < end:
        tag, position = read_varint(data, position, end)
        content, position = read_varint(data, position, end)
        number, wire_type = tag >> 3, tag & 7
        if wire_type == protowire.BYTES:
            if content > end - position:
                raise FormatError("field is longer than its message", offset=position)
            size = content if number == 5 else size
            position += content
        elif wire_type != protowire.VARINT:
            raise FormatError(f"field {number} of a key-value record has the wrong type ({wire_type})", offset=position)
        elif number in numbers:
            numbers[number] = protowire.signed64(content)
    return Entry(key, Revision(numbers[2]), Revision(numbers[3]), numbers[4], LeaseId(numbers[6]), size)
