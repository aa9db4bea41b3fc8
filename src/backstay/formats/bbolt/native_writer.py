"""The Rust version of `page_writer`: it copies, hashes and pads pages without Python code.

The extension also copies items from the leaves of another database. Only items in unusual leaves pass through Python.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from backstay import native
from backstay.formats.bbolt.layout import Item
from backstay.formats.bbolt.page_writer import BATCH_BYTES, Sink, refused

if TYPE_CHECKING:
    from backstay.formats.bbolt.grown import Grown, OldLeaves


class NativeWriter:
    """Has the interface of `PageWriter`, and writes the same bytes."""

    def __init__(self, sink: Sink, page_size: int, next_page: int = 2) -> None:
        self.page_size = page_size
        self._sink = sink
        self._writer = native.extension.PageWriter(page_size, next_page)

    @property
    def next_page(self) -> int:
        """The number of the next page."""
        return self._writer.next_page

    @property
    def hash(self) -> int:
        """The CRC-32C of all elements except buckets. `building` adds the names of buckets, and the elements of inline buckets."""
        return self._writer.hash

    @hash.setter
    def hash(self, hash: int) -> None:
        self._writer.hash = hash

    @property
    def item_count(self) -> int:
        """The number of elements except buckets. `building` adds the elements of inline buckets."""
        return self._writer.item_count

    @item_count.setter
    def item_count(self, count: int) -> None:
        self._writer.item_count = count

    def copy(self, old: OldLeaves) -> None:
        """Copy these leaves unchanged. They become the first leaves of the next tree."""
        self.flush()
        for piece in old.pieces:
            self._sink([piece])
        self.item_count += old.item_count
        self._writer.go_on_from(old.leaves, old.end_page)

    def write_grown(self, items: Grown) -> int:
        """Write a tree with the items of another database's bucket, followed by new items; returns the root page."""
        buffer, size = items.database.buffer, items.database.page_size

        def take_leaves(numbers: list[int]) -> int:
            taken = self._writer.add_leaves(buffer, size, numbers, BATCH_BYTES)
            self.flush()
            return taken

        def take_item(key: bytes, value: bytes) -> bool:
            self._add(iter([(key, value)]), 0)
            return True

        items.feed(take_leaves, take_item)
        return self.write_tree(iter(()), 0)

    def write_tree(self, items: Iterator[Item], flags: int, head: Iterable[Item] = ()) -> int:
        """Write leaves of `head` and `items`, and the branches above them; returns the root page."""
        self._add(iter(head), flags)
        self._add(items, flags)
        while (root := self._writer.finish(BATCH_BYTES)) is None:
            self.flush()
        self.flush()
        return root

    def _add(self, items: Iterator[Item], flags: int) -> None:
        outcome: bool | bytes = False
        """True at the end of `items`; or the first key that cannot be written."""
        while not outcome:
            if isinstance(items, native.extension.SortedRecords):
                outcome = self._writer.add_sorted(items, BATCH_BYTES)
            else:
                outcome = self._writer.add(items, flags, BATCH_BYTES)
            if isinstance(outcome, bytes):
                raise refused(outcome)
            self.flush()

    def flush(self) -> None:
        """Pass the waiting pages to the sink."""
        if pages := self._writer.take():
            self._sink([pages])
