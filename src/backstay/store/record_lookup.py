"""Finds a record of a base quickly by its revision.

Nearly every read of a store needs this, and `formats.bbolt` would decode several branch pages each time. So two arrays in memory
have the first revision and the number of each leaf page, which takes 16 bytes per page of 4 KiB or more. The extension searches
inside the page (`native/src/leaf_record.rs`). Without the extension, and for unusual records, this module searches in Python.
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
    """The records of bucket `key`. Creating this object reads all branch pages. Raises `FormatError`.

    `before` may be the lookup of the previous base, if no records were removed since. Then only the leaves in `new` are read.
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
        """The leaves, in order; empty for a small bucket, which bbolt stores inside its parent's page."""
        self.versions: native.extension.KeyVersions | None = None
        """The versions of all records, after `load_versions`. It stays None without the extension, and for unusual pages."""
        self._earlier_versions: tuple[native.extension.KeyVersions | None, int] = (None, 0)
        """The table of `before`, and the number of its leaves."""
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
        """Fill `versions`, from those leaves that `before` has not read."""
        if self._find is not None:
            earlier, count = self._earlier_versions
            table, new = earlier or native.extension.KeyVersions(), self.pages[count:]
            self.versions = table.extended(self._buffer, self._page_size, new) if new else table

    def item(self, main: int, sub: int) -> KeyValue | None:
        """The record of a put; None if it does not exist. Raises `FormatError`."""
        if self._find is not None:
            fields = self._find(self._buffer, self._page_size, self._starts, self.pages, main, sub)
            if fields is not None:
                return tuple.__new__(KeyValue, fields)
        value = self.value(main, sub)
        return decode_key_value(value) if value is not None else None

    def items(self, packed: Sequence[int]) -> list[KeyValue | None]:
        """The same as `item` for many packed revisions."""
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
        """The puts at these revisions, from `newer` or from the base, encoded as rows of an answer. `ciphers` decrypt the values.

        Returns None if the extension cannot encode them. Then the caller must encode them in Python.
        """
        if native.absent is not None:
            return None
        leaves = (self._buffer, self._page_size, self._starts, self.pages) if self.pages else None
        return native.extension.encode_found(leaves, packed, newer, keys_only, ciphers)

    def first_page(self, main: int) -> int:
        """The position in `pages` of the leaf with the first record at or after revision `main`; otherwise the last leaf."""
        return max(bisect_left(self._starts, main) - 1, 0)

    def value(self, main: int, sub: int) -> bytes | None:
        """The encoded put at a revision; None if there is no such record. Raises `FormatError`."""
        if not self.pages:
            return self._records.get(REVISION_STRUCT.pack(main, SEPARATOR, sub))
        span = self._span(main, sub)
        return self._buffer[span[0] : span[1]] if span is not None else None

    def size_of(self, packed: Sequence[int]) -> int:
        """The total size of `value` for many packed revisions, without reading the values. Raises `FormatError`."""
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
        # The records of one transaction may fill many pages, which all start with the same main revision.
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
