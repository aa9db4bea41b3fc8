"""Provides read access to the base: the bbolt file that holds the MVCC store's older records, looked up by revision.

Newer records are held in memory (see `state`). Pages referenced by the base are never modified. Lookups read the
memory-mapped file and raise `FormatError` if it is corrupt.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import NamedTuple, NoReturn

from backstay.errors import FormatError
from backstay.formats import mvcc, protowire, schema
from backstay.formats.bbolt import Bucket, Buffer, Database, PagePlace, layout
from backstay.formats.bbolt.pages import Leaf, Page
from backstay.formats.hashkv import RecordPage, user_key
from backstay.formats.mvcc import KeyValue, RevisionKey
from backstay.runtime import native
from backstay.store.key_index import MAIN_SHIFT, MOST_SUB, SUB_SHIFT, pack, unpack
from backstay.store.record_lookup import RecordLookup

# Matches the fields between the key and the value of a typical put: the create revision, mod revision, version and
# value length.
_PUT_FIELDS = re.compile(
    rb"\x10[\x80-\xff]*[\x00-\x7f]\x18[\x80-\xff]*[\x00-\x7f]\x20[\x80-\xff]*[\x00-\x7f](?:\x2a([\x80-\xff]*[\x00-\x7f]))?",
    re.DOTALL,
)


type PackedHead = tuple[int, bytes, int]
"""A tuple of a record's packed revision, key and lease ID."""
type PackedElement = tuple[int, layout.Item]
"""A tuple of a packed revision and the corresponding element of the `key` bucket."""

_LONGEST_QUICK_KEY = 127
_COPY_BYTES = 64 << 10
_PAGES_AT_ONCE, _BYTES_AT_ONCE = 256, 1 << 20
_PAGES_AT_A_TIME = 16
"""The number of pages to read at a time for callers that may stop after a few records."""


class RecordHead(NamedTuple):
    """The metadata of a record, without the value, which may be several megabytes in size."""

    revision: RevisionKey
    key: bytes
    lease: int


class Base:
    """A read-only view of a database's buckets. Methods raise `FormatError` if the B+ tree is corrupt."""

    def __init__(self, database: Database, before: Base | None = None, new_leaves: Sequence[PagePlace] = ()) -> None:
        """Open a view of `database`.

        If `database` is an earlier database with leaf pages appended, pass the earlier view as `before` and the
        appended pages as `new_leaves`. Only those pages are then read, instead of the whole tree.
        """
        self.database = database
        self._records: Bucket | None = database.bucket(schema.KEY)
        self._lookup: RecordLookup | None = None
        if self._records is not None:
            known = before._lookup if before is not None else None
            self._lookup = RecordLookup(database, self._records, known, new_leaves)

    def record(self, main: int, sub: int) -> KeyValue:
        """Return the put at the given revision, as referenced by the key index. Raises `FormatError` if the record is
        missing from the file.
        """
        item = self._lookup.item(main, sub) if self._lookup is not None else None
        return item if item is not None else self._missing(main)

    def records(self, packed: Sequence[int]) -> list[KeyValue]:
        """Return the puts at the given packed revisions. This is the bulk form of `record`."""
        items = self._lookup.items(packed) if self._lookup is not None else [None] * len(packed)
        return [
            item if item is not None else self._missing(packed_revision >> MAIN_SHIFT)
            for packed_revision, item in zip(packed, items, strict=True)
        ]

    def encode(
        self,
        packed: list[int],
        newer: dict[int, KeyValue],
        *,
        keys_only: bool,
        ciphers: Sequence[native.extension.ValueCipher] = (),
    ) -> bytes | None:
        if self._lookup is None:
            return None
        return self._lookup.encode(packed, newer, keys_only=keys_only, ciphers=ciphers)

    def load_versions(self) -> None:
        """Load each key's `create_revision` and `version` into memory, as etcd does, so that keys-only range requests
        do not have to read the file.
        """
        if self._lookup is not None:
            self._lookup.load_versions()

    @property
    def versions(self) -> native.extension.KeyVersions | None:
        """The create revisions and versions cached by `load_versions`, or None if they have not been loaded."""
        return self._lookup.versions if self._lookup is not None else None

    def _missing(self, main: int) -> NoReturn:
        raise FormatError(f"the record at revision {main} is missing from bucket `key`", offset=0)

    def size_of(self, packed: Sequence[int]) -> int:
        """Return the approximate total size in bytes of the puts at the given revisions, ignoring puts that are not in
        the database file. Raises `FormatError` if the file is corrupt.
        """
        return self._lookup.size_of(packed) if self._lookup is not None else 0

    def items(self, bucket: bytes) -> list[tuple[bytes, bytes]]:
        """Return all elements of a small bucket, or an empty list if the bucket does not exist."""
        found = self.database.bucket(bucket)
        return list(found.items()) if found is not None else []

    def last_revision(self) -> int:
        """Return the main revision of the latest record, or 0 if the database has no records."""
        last = self._records.last_key() if self._records is not None else None
        return mvcc.decode_revision(last).main if last is not None else 0

    def pages(self) -> Iterator[RecordPage]:
        """Yield the raw pages of records in revision order. Raises `FormatError` if the file is corrupt."""
        for leaf in self._records.leaves() if self._records is not None else ():
            yield RecordPage(leaf.page.buffer, list(leaf.spans()))

    def heads(self) -> Iterator[RecordHead]:
        """Yield the revision, key and lease of the records in revision order. Raises `FormatError` if the file is corrupt."""
        for page in self.heads_by_page(with_leases=True):
            for packed, key, lease in page:
                yield RecordHead(unpack(packed), key, lease)

    def heads_since(self, main: int) -> Iterator[list[PackedHead]]:
        """Yield small batches of record metadata starting at revision `main`. The first batch may include older records
        from the same page. Lease IDs are reported as 0.
        """
        if self._lookup is not None:
            yield from self._heads(self._lookup.first_page(main), _PAGES_AT_A_TIME, with_leases=False)

    def heads_by_page(self, *, with_leases: bool) -> Iterator[list[PackedHead]]:
        """Yield the metadata of the records in batches, with each revision in packed form. This is faster than the
        `heads` method. Lease IDs are reported as 0 unless `with_leases` is true.
        """
        return self._heads(0, _PAGES_AT_ONCE, with_leases=with_leases)

    def elements_by_page(self) -> Iterator[list[PackedElement]]:
        """Yield the elements of the `key` bucket and their packed revisions in batches. Raises `FormatError` if the
        file is corrupt.
        """
        buffer, size = self.database.buffer, self.database.page_size
        return self._read_leaves(
            0,
            _PAGES_AT_ONCE,
            lambda pages: native.extension.read_leaf_elements(buffer, size, pages, _BYTES_AT_ONCE),
            _page_elements,
        )

    def _heads(self, position: int, at_once: int, *, with_leases: bool) -> Iterator[list[PackedHead]]:
        buffer, size = self.database.buffer, self.database.page_size
        return self._read_leaves(
            position,
            at_once,
            lambda pages: native.extension.read_leaf_heads(buffer, size, pages, with_leases),
            partial(_page_heads, with_leases=with_leases),
        )

    def _read_leaves[Read](
        self,
        position: int,
        at_once: int,
        read_natively: Callable[[Sequence[int]], tuple[list[Read], int]],
        read_page: Callable[[Page], list[Read]],
    ) -> Iterator[list[Read]]:
        """Read the leaf pages from `position` onwards. The native extension reads as many pages as it can, and any page
        that it cannot handle is read in Python.
        """
        if self._records is None or self._lookup is None:
            return
        pages = self._lookup.pages
        if not pages:  # The bucket is small enough to be stored inline in its parent's page.
            yield from (read_page(leaf.page) for leaf in self._records.leaves())
        while position < len(pages):
            found, count = read_natively(pages[position : position + at_once]) if native.absent is None else ([], 0)
            if not count:
                page = self.database.page(pages[position])
                if not page.is_leaf:
                    raise page.fail("a page in bucket `key` is not a leaf page")
                found, count = read_page(page), 1
            position += count
            yield found


def _page_elements(page: Page) -> list[PackedElement]:
    data, spans, _ = Leaf(page).load()
    elements = ((data[key:value], data[value:end]) for _, key, value, end in spans)
    return [(pack(mvcc.decode_revision(element[0])), element) for element in elements]


def _page_heads(page: Page, *, with_leases: bool) -> list[PackedHead]:
    """Return the metadata of the records on a leaf page. Most of it is read from a copy of the first 64 KiB of the
    page, which is faster than many small reads from the memory map.
    """
    buffer, offset, page_end = page.buffer, page.offset, page.end
    copy = buffer[offset : min(page_end, offset + _COPY_BYTES)]
    room, size = len(copy) - 2 - _LONGEST_QUICK_KEY, page_end - offset
    heads: list[PackedHead] = []
    element = layout.HEADER_SIZE
    table = copy[element : element + page.count * layout.ELEMENT_SIZE]
    for _, position, key_size, value_size in layout.LEAF_ELEMENT.iter_unpack(table):
        key_start = element + position
        value_start = key_start + key_size
        value_end = value_start + value_size
        if value_end > size:
            raise page.fail("leaf element lies outside its page", offset + element)
        element += layout.ELEMENT_SIZE
        # Fast path for a regular put with a key shorter than 128 bytes, encoded as `0a LENGTH KEY ...`.
        if key_size == mvcc.KEY_SIZE and value_start <= room and value_size > 2 and copy[value_start] == 0x0A:
            length = copy[value_start + 1]
            main, separator, sub = mvcc.REVISION_STRUCT.unpack_from(copy, key_start)
            is_usual = separator == mvcc.SEPARATOR and main < 1 << 63 and sub <= MOST_SUB
            if is_usual and length <= min(_LONGEST_QUICK_KEY, value_size - 2):
                if main:
                    key = copy[value_start + 2 : value_start + 2 + length]
                    lease = _lease_of(buffer, key, offset + value_start, offset + value_end) if with_leases else 0
                    heads.append((main << MAIN_SHIFT | sub << SUB_SHIFT, key, lease))
                continue
        spot = (offset + key_start, offset + value_start, offset + value_end)
        head = _head(buffer, *spot, with_leases=with_leases)
        # Every release of etcd ignores records with main revision 0 when it loads its index.
        if head[0] >> MAIN_SHIFT:
            heads.append(head)
    return heads


def _head(buffer: Buffer, key_start: int, value_start: int, value_end: int, *, with_leases: bool) -> PackedHead:
    revision = mvcc.decode_revision(buffer[key_start:value_start])
    key = user_key(buffer, value_start, value_end)
    lease = _lease_of(buffer, key, value_start, value_end) if with_leases and not revision.tombstone else 0
    return pack(revision), key, lease


def _lease_of(buffer: Buffer, key: bytes, value_start: int, value_end: int) -> int:
    """Return the lease ID of a put. Most puts have no lease, in which case the value is the last field and only its
    length has to be read.
    """
    key_header = 2 if len(key) < 0x80 else 3 if len(key) < 0x4000 else 4
    found = _PUT_FIELDS.match(buffer, value_start + key_header + len(key), value_end)
    if found is not None:
        length = protowire.read_varint(found[1], 0, len(found[1]))[0] if found[1] else 0
        if found.end() + length == value_end:
            return 0
    return mvcc.decode_key_value(buffer[value_start:value_end]).lease
