"""Build a bbolt file in one sequential pass (docs/formats/etcd-files.md, section 1.10).

Unless existing leaves are copied, the output is canonical: the same buckets and content always produce the same bytes.
Leaves are packed as full as possible, small buckets are inlined whenever bbolt allows it, no freelist is stored, and
there are no unused pages. The builder keeps the first key and number of each page in memory.

The caller provides a sink, which receives page 2 and all later pages in order. Once those are on stable storage, the
caller writes the two meta pages at offset 0. Until then, the file is not a valid database.

    page 0, 1   meta pages, transactions 2 and 1
    page 2 ...  leaves and branches of each bucket in name order, then the root bucket's leaf (or tree)
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import chain

from backstay.errors import FormatError
from backstay.formats.bbolt import layout
from backstay.formats.bbolt.appended_bucket import Grown
from backstay.formats.bbolt.layout import Item, Meta
from backstay.formats.bbolt.page_writer import BATCH_BYTES, PageWriter, Sink, check_order, leaf_image, refused
from backstay.formats.crc32c import extend as extend_checksum
from backstay.runtime import native
lazy from backstay.formats.bbolt.appended_bucket import OldLeaves

_FIRST_TRANSACTION = 2


@dataclass(frozen=True, slots=True)
class BuiltFile:
    """The result of `build`. The caller must write `meta_pages` at offset 0. `size` is the size of the file in bytes."""

    meta_pages: bytes
    size: int
    item_count: int
    hash: int = 0
    """etcd's backend hash of the file (the result of the Hash RPC), if requested."""


def build(
    buckets: Iterable[tuple[bytes, Iterable[Item]]],
    sink: Sink,
    *,
    page_size: int = layout.DEFAULT_PAGE_SIZE,
    hashed: bool = False,
    in_any_order: bool = False,
) -> BuiltFile:
    """Write a database that contains `buckets` to `sink`. Buckets must be sorted by name and items by key.

    If `hashed` is set, also compute etcd's backend hash. With `in_any_order`, the buckets need not be sorted, but the
    hash matches etcd's only if they are. Raises `FormatError` if keys are out of order or have a size that bbolt does
    not allow, in which case the output must be discarded.
    """
    writer = PageWriter(sink, page_size, hashed=hashed) if native.absent else NativeWriter(sink, page_size)
    headers: list[Item] = []
    previous = b""
    for name, items in buckets:
        if name <= previous and not in_any_order:
            raise FormatError(f"the buckets are not sorted by name: {name!r} is out of order", offset=0)
        previous = name
        if hashed:
            writer.hash = extend_checksum(writer.hash, name)
        headers.append((name, write_bucket(writer, items, hashed=hashed)))
    metas = layout.encode_meta_pages(write_root(writer, sorted(headers), _FIRST_TRANSACTION))
    return BuiltFile(metas, writer.next_page * page_size, writer.item_count, writer.hash if hashed else 0)


def usual_meta_pages(size: int, page_size: int) -> bytes:
    """Predict the meta pages that `build` writes for a file of `size` bytes. The prediction assumes that the root page
    of the root bucket occupies a single page, without overflow.
    """
    pages = size // page_size
    return layout.encode_meta_pages(Meta(page_size, pages - 1, 0, layout.NO_FREELIST, pages, _FIRST_TRANSACTION))


def write_root(writer: PageWriter | NativeWriter, headers: list[Item], transaction: int) -> Meta:
    """Write the root bucket and return the content of the meta page."""
    root = writer.write_tree(iter(headers), layout.ELEMENT_IS_BUCKET)
    writer.flush()
    return Meta(writer.page_size, root, 0, layout.NO_FREELIST, writer.next_page, transaction)


def write_bucket(writer: PageWriter | NativeWriter, items: Iterable[Item], *, hashed: bool) -> bytes:
    """Write a bucket and return the value of its entry in the root bucket."""
    if isinstance(items, Grown):
        # Leaves that are copied without parsing cannot be hashed.
        old = None if hashed else items.old_leaves(writer.next_page, writer.page_size)
        if old is not None:
            writer.copy(old)
            return layout.BUCKET_HEADER.pack(writer.write_tree(old.rest, 0), 0)
        if items.fills_more_than(writer.page_size // 4):
            return layout.BUCKET_HEADER.pack(writer.write_grown(items), 0)
    # bbolt inlines a bucket whose only leaf takes at most a quarter of a page (docs/formats/etcd-files.md, section
    # 1.6).
    head: list[Item] = []
    size = layout.HEADER_SIZE
    rest = iter(items)
    for item in rest:
        head.append(item)
        size += layout.ELEMENT_SIZE + len(item[0]) + len(item[1])
        if size > writer.page_size // 4:
            return layout.BUCKET_HEADER.pack(writer.write_tree(rest, 0, head), 0)
    check_order(head)
    writer.item_count += len(head)
    if hashed:
        writer.hash = extend_checksum(writer.hash, b"".join(chain.from_iterable(head)))
    return layout.BUCKET_HEADER.pack(0, 0) + b"".join(leaf_image(0, head, 0, overflow=0))


# --- the native writer ---
# The Rust implementation of `page_writer`, which copies, hashes and pads pages natively.
#
# The extension can also copy items directly from the leaves of another database. Only items in unusual leaves pass
# through Python.


class NativeWriter:
    """A native implementation of `PageWriter` that produces identical output."""

    def __init__(self, sink: Sink, page_size: int, next_page: int = 2) -> None:
        self.page_size = page_size
        self._sink = sink
        self._writer = native.extension.PageWriter(page_size, next_page)

    @property
    def next_page(self) -> int:
        """The number of the next page to be written."""
        return self._writer.next_page

    @property
    def hash(self) -> int:
        """The CRC-32C of all non-bucket elements. `build` adds the bucket names and the elements of inline buckets."""
        return self._writer.hash

    @hash.setter
    def hash(self, hash: int) -> None:
        self._writer.hash = hash

    @property
    def item_count(self) -> int:
        """The number of non-bucket elements. `build` adds the elements of inline buckets."""
        return self._writer.item_count

    @item_count.setter
    def item_count(self, count: int) -> None:
        self._writer.item_count = count

    def copy(self, old: OldLeaves) -> None:
        """Copy existing leaf pages unchanged, as the first leaves of the next tree."""
        self.flush()
        for piece in old.pieces:
            self._sink([piece])
        self.item_count += old.item_count
        self._writer.go_on_from(old.leaves, old.end_page)

    def write_grown(self, items: Grown) -> int:
        """Write a tree with the items of an existing bucket followed by new items, and return its root page number."""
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
        """Write a B+ tree that contains the items in `head` followed by `items`, and return its root page number. The
        leaf pages are written first, then the branch pages.
        """
        self._add(iter(head), flags)
        self._add(items, flags)
        while (root := self._writer.finish(BATCH_BYTES)) is None:
            self.flush()
        self.flush()
        return root

    def _add(self, items: Iterator[Item], flags: int) -> None:
        outcome: bool | bytes = False
        """The writer's last result: True once all items are written, or the first key that could not be written."""
        while not outcome:
            if isinstance(items, native.extension.SortedRecords):
                outcome = self._writer.add_sorted(items, BATCH_BYTES)
            else:
                outcome = self._writer.add(items, flags, BATCH_BYTES)
            if isinstance(outcome, bytes):
                raise refused(outcome)
            self.flush()

    def flush(self) -> None:
        """Pass the buffered pages to the sink."""
        if pages := self._writer.take():
            self._sink([pages])
