"""Provides fast lookup of records in the base database file by revision.

Almost every read needs this lookup, and `formats.bbolt` would decode several branch pages each time. Instead, two
in-memory arrays hold the first revision and the page number of each leaf page, which costs 16 bytes per page of at
least 4 KiB. The native extension (`native/src/leaf_record.rs`) searches within a page. The search falls back to Python
if the extension is unavailable or a record has an unusual encoding.
"""

import struct
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Sequence

from backstay.errors import FormatError
from backstay.formats.bbolt import Database, PagePlace, layout
from backstay.formats.bbolt.reader import Bucket
from backstay.formats.mvcc import KEY_SIZE, REVISION_STRUCT, SEPARATOR, TOMBSTONE_KEY_SIZE, KeyValue, decode_key_value
from backstay.runtime import native
from backstay.store.key_index import MAIN_SHIFT, MOST_SUB, SUB_SHIFT, unpack

_HEADER = layout.PAGE_HEADER.unpack_from
_ELEMENT = layout.LEAF_ELEMENT.unpack_from


class RecordLookup:
    """An index of the leaf pages in the `key` bucket. The constructor reads all branch pages and raises `FormatError`
    if they are corrupt.

    If no records have been removed since the previous database, its index can be extended instead. Pass that index as
    `before` and the added leaves as `new`; only the added leaves are then read.
    """

    def __init__(
        self, database: Database, records: Bucket, before: RecordLookup | None, new: Iterable[PagePlace]
    ) -> None:
        self._database = database
        self._records = records
        self._buffer = database.buffer
        self._page_size = database.page_size
        self._starts = array("Q")
        self.pages = array("Q")
        """The page numbers of the leaves, in order. Empty for a small bucket, which bbolt stores inline in its parent's page."""
        self.versions: native.extension.KeyVersions | None = None
        """The key versions of all records, populated by `load_versions`. This remains None if the native extension is
        unavailable or cannot parse a page.
        """
        self._earlier_versions: tuple[native.extension.KeyVersions | None, int] = (None, 0)
        """The previous index's table of key versions, kept for reuse, and the number of leaf pages that it covers."""
        leaves: Iterable[PagePlace] = records.leaf_pages()
        if before is not None and before.pages:
            self._starts, self.pages, leaves = before._starts[:], before.pages[:], new
            if before.versions is not None:
                self._earlier_versions = before.versions, len(before.pages)
        for least, number in leaves:
            if self.pages and (len(least) < KEY_SIZE or int.from_bytes(least[:8]) < self._starts[-1]):
                raise FormatError("the pages in bucket `key` are out of order", offset=number * self._page_size)
            self._starts.append(int.from_bytes(least[:8]) if self.pages else 0)
            self.pages.append(number)
        self._find = native.extension.find_record if native.absent is None and self.pages else None

    def load_versions(self) -> None:
        """Load the table of key versions (`versions`). The previous index's table is reused, so only the leaf pages
        that it does not cover are read.
        """
        if self._find is not None:
            earlier, count = self._earlier_versions
            table, new = earlier or native.extension.KeyVersions(), self.pages[count:]
            self.versions = table.extended(self._buffer, self._page_size, new) if new else table

    def item(self, main: int, sub: int) -> KeyValue | None:
        """Return the put at the given revision, or None if it does not exist. Raises `FormatError` if the file is corrupt."""
        if self._find is not None:
            fields = self._find(self._buffer, self._page_size, self._starts, self.pages, main, sub)
            if fields is not None:
                return tuple.__new__(KeyValue, fields)
        value = self.value(main, sub)
        return decode_key_value(value) if value is not None else None

    def items(self, packed: Sequence[int]) -> list[KeyValue | None]:
        """Return the put at each of the given packed revisions, with None for any that do not exist."""
        if self._find is None:
            return [
                self.item(packed_revision >> MAIN_SHIFT, packed_revision >> SUB_SHIFT & MOST_SUB)
                for packed_revision in packed
            ]
        rows = native.extension.find_records(self._buffer, self._page_size, self._starts, self.pages, packed)
        return [
            tuple.__new__(KeyValue, row) if row is not None else self.item(*unpack(packed_revision)[:2])
            for packed_revision, row in zip(packed, rows, strict=True)
        ]

    def encode(
        self,
        packed: list[int],
        newer: dict[int, KeyValue],
        *,
        keys_only: bool,
        ciphers: Sequence[native.extension.ValueCipher] = (),
    ) -> bytes | None:
        """Encode the puts at the given revisions as rows of a range response, taking them from `newer` or from the
        database file. Values are decrypted with `ciphers`.

        Returns None if the native extension cannot encode the records, in which case the caller must encode them in
        Python.
        """
        if native.absent is not None:
            return None
        leaves = (self._buffer, self._page_size, self._starts, self.pages) if self.pages else None
        return native.extension.encode_found(leaves, packed, newer, keys_only, ciphers)

    def first_page(self, main: int) -> int:
        """Return the position in `pages` at which to start searching for records at or after revision `main`."""
        return max(bisect_left(self._starts, main) - 1, 0)

    def value(self, main: int, sub: int) -> bytes | None:
        """Return the encoded put at the given revision, or None if there is no such record. Raises `FormatError` if the
        file is corrupt.
        """
        if not self.pages:
            return self._records.get(REVISION_STRUCT.pack(main, SEPARATOR, sub))
        span = self._span(main, sub)
        return self._buffer[span[0] : span[1]] if span is not None else None

    def size_of(self, packed: Sequence[int]) -> int:
        """Return the total encoded size of the puts at the given packed revisions, without reading their values. Raises
        `FormatError` if the file is corrupt.
        """
        sizes: Sequence[int | None] = [None] * len(packed)
        if self._find is not None:
            sizes = native.extension.record_sizes(self._buffer, self._page_size, self._starts, self.pages, packed)
        return sum(size or self._size(*unpack(each)[:2]) for each, size in zip(packed, sizes, strict=True))

    def _size(self, main: int, sub: int) -> int:
        if not self.pages:
            return len(self.value(main, sub) or b"")
        start, end = self._span(main, sub) or (0, 0)
        return end - start

    def _span(self, main: int, sub: int) -> tuple[int, int] | None:
        wanted = REVISION_STRUCT.pack(main, SEPARATOR, sub)
        # A single transaction's records may span many pages, which then all start with the same main revision.
        low, high = self.first_page(main) + 1, bisect_right(self._starts, main)
        position = bisect_right(self.pages, wanted, low, high, key=self._first_key) - 1
        return self._in_leaf(self.pages[position], wanted)

    def _first_key(self, number: int) -> bytes:
        element = number * self._page_size + layout.HEADER_SIZE
        try:
            start = element + _ELEMENT(self._buffer, element)[1]
        except struct.error:
            raise FormatError(f"page {number} is truncated at the end of the file", offset=element) from None
        return self._buffer[start : start + KEY_SIZE]

    def _in_leaf(self, number: int, wanted: bytes) -> tuple[int, int] | None:
        buffer, offset = self._buffer, number * self._page_size
        try:
            own_number, flags, count, overflow = _HEADER(buffer, offset)
            if own_number != number or flags != layout.FLAG_LEAF:
                raise FormatError(
                    f"page {number} is no longer a leaf page, which means that the file was modified while it was being read",
                    offset=offset,
                )
            low, high = 0, count
            first = offset + layout.HEADER_SIZE
            while low < high:
                middle = (low + high) >> 1
                element = first + middle * layout.ELEMENT_SIZE
                _, position, key_size, value_size = _ELEMENT(buffer, element)
                key_start = element + position
                found = buffer[key_start : key_start + min(key_size, TOMBSTONE_KEY_SIZE)]
                if found < wanted:
                    low = middle + 1
                elif found == wanted:
                    value_start = key_start + key_size
                    value_end = value_start + value_size
                    if value_end > min(offset + (overflow + 1) * self._page_size, len(buffer)):
                        raise FormatError(f"an element of page {number} extends beyond the page", offset=offset)
                    return value_start, value_end
                else:
                    high = middle
        except struct.error:
            raise FormatError(f"page {number} is truncated at the end of the file", offset=offset) from None
        return None
