"""Write B+ trees sequentially, with fully packed leaf pages followed by their branch pages.

`build` decides what to write, and this module encodes the pages. `builder` contains an equivalent that uses the Rust
extension.
"""

from collections.abc import Callable, Iterable, Iterator
from itertools import chain

from backstay.errors import FormatError
from backstay.formats import crc32c
from backstay.formats.bbolt import layout
from backstay.formats.bbolt.layout import Item
lazy from backstay.formats.bbolt.appended_bucket import Grown, OldLeaves

Sink = Callable[[list[bytes]], None]
"""A callback that receives the bytes of the written pages in order. For a new file, they start at page 2."""

type PagePlace = tuple[bytes, int]
"""The first key and number of a page, as stored in its parent branch."""

BATCH_BYTES = 1 << 20


class PageWriter:
    """A writer that numbers and pads pages and passes them to the sink in batches of about 1 MiB."""

    def __init__(self, sink: Sink, page_size: int, next_page: int = 2, *, hashed: bool = False) -> None:
        self.page_size = page_size
        self.next_page = next_page
        self.item_count = 0
        self.hash = 0
        """The running CRC-32C of the keys and values written, excluding entries for buckets. It is computed only if
        `hashed` is set.

        The `builder` module adds bucket names and the contents of inline buckets to the hash.
        """
        self._hashed = hashed
        self._sink = sink
        self._batch: list[bytes] = []
        self._batch_bytes = 0
        self._leaves: list[PagePlace] = []

    def go_on_from(self, leaves: list[PagePlace]) -> None:
        """Start the next tree with existing leaves, given as (first key, page number) pairs."""
        self._leaves = leaves

    def copy(self, old: OldLeaves) -> None:
        """Copy existing leaf pages unchanged, as the first leaves of the next tree."""
        self.flush()
        for piece in old.pieces:
            self._sink([piece])
        self.next_page = old.end_page
        self.item_count += old.item_count
        self.go_on_from(old.leaves)

    def write_grown(self, items: Grown) -> int:
        """Write a tree with the items of an existing bucket followed by new items, and return its root page number."""
        return self.write_tree(iter(items), 0)

    def write_tree(self, items: Iterator[Item], flags: int, head: Iterable[Item] = ()) -> int:
        """Write a B+ tree that contains the items in `head` followed by `items`, and return its root page number. The
        leaf pages are written first, then the branch pages.
        """
        older, self._leaves = self._leaves, []
        leaves = older + self.write_leaves(chain(head, items), flags)
        return self.write_branches(leaves or [self._write_leaf([], layout.HEADER_SIZE, flags)])

    def write_branches(self, level: list[PagePlace]) -> int:
        """Write all branch pages above the pages in `level`, and return the root page number."""
        while len(level) > 1:
            level = self.write_level(level)
        return level[0][1]

    def write_level(self, children: list[PagePlace]) -> list[PagePlace]:
        """Write one level of branch pages above `children`."""
        return [self._write_branch(group) for group in _branch_groups(children, self.page_size)]

    def write_pages(self, pages: bytes) -> None:
        """Write already encoded pages, which must be numbered consecutively from `next_page`."""
        self.next_page += len(pages) // self.page_size
        self._add(pages)

    def write_leaves(self, items: Iterable[Item], flags: int) -> list[PagePlace]:
        """Write `items` to leaf pages without creating branch pages. If there are no items, no page is written."""
        pages: list[PagePlace] = []
        group: list[Item] = []
        size = layout.HEADER_SIZE
        limit = self.page_size
        previous = b""
        for item in items:
            key = item[0]
            if key <= previous or len(key) > layout.MAX_KEY_SIZE:
                raise refused(key)
            previous = key
            grown = layout.ELEMENT_SIZE + len(key) + len(item[1])
            if group and (size + grown > limit or len(group) >= layout.MAX_ELEMENTS):
                pages.append(self._write_leaf(group, size, flags))
                group, size = [], layout.HEADER_SIZE
            group.append(item)
            size += grown
        if group:
            pages.append(self._write_leaf(group, size, flags))
        return pages

    def _write_leaf(self, items: list[Item], size: int, flags: int) -> PagePlace:
        """Write a leaf of `size` bytes and return its first key and page number."""
        number = self.next_page
        pages = -(-size // self.page_size)
        image = leaf_image(number, items, flags, overflow=pages - 1)
        if not flags:
            self.item_count += len(items)
            if self._hashed:
                self.hash = crc32c.extend(self.hash, b"".join(image[len(items) + 1 :]))
        self._put(image, size, pages)
        return (items[0][0] if items else b"", number)

    def _write_branch(self, children: list[PagePlace]) -> PagePlace:
        """Write a branch page and return its first key and page number."""
        number = self.next_page
        size = layout.HEADER_SIZE + sum(layout.ELEMENT_SIZE + len(key) for key, _ in children)
        pages = -(-size // self.page_size)
        table = [layout.PAGE_HEADER.pack(number, layout.FLAG_BRANCH, len(children), pages - 1)]
        data_at = len(children) * layout.ELEMENT_SIZE
        for key, child in children:
            table.append(layout.BRANCH_ELEMENT.pack(data_at, len(key), child))
            data_at += len(key) - layout.ELEMENT_SIZE
        self._put(table + [key for key, _ in children], size, pages)
        return children[0][0], number

    def _put(self, parts: list[bytes], size: int, pages: int) -> None:
        self.next_page += pages
        padding = pages * self.page_size - size
        if padding:
            parts.append(bytes(padding))
        # Join the parts into one buffer per page, which is faster than writing thousands of tiny pieces.
        self._add(b"".join(parts))

    def _add(self, pages: bytes) -> None:
        self._batch.append(pages)
        self._batch_bytes += len(pages)
        if self._batch_bytes >= BATCH_BYTES:
            self.flush()

    def flush(self) -> None:
        """Pass the buffered pages to the sink."""
        if self._batch:
            self._sink(self._batch)
            self._batch, self._batch_bytes = [], 0


def refused(key: bytes) -> FormatError:
    """Return the error for a key that is empty, too long or out of order."""
    return FormatError(f"key {key[:32]!r} is empty, too long, or not greater than the previous key", offset=0)


def check_order(items: list[Item]) -> None:
    """Raise `FormatError` unless the keys of `items` are ascending and have sizes that bbolt allows."""
    previous = b""
    for key, _ in items:
        if key <= previous or len(key) > layout.MAX_KEY_SIZE:
            raise refused(key)
        previous = key


def leaf_image(number: int, items: list[Item], flags: int, *, overflow: int) -> list[bytes]:
    """Encode the header, element table and data of a leaf page, without padding."""
    pack = layout.LEAF_ELEMENT.pack
    data_at = len(items) * layout.ELEMENT_SIZE
    table = [layout.PAGE_HEADER.pack(number, layout.FLAG_LEAF, len(items), overflow)]
    data = []
    for key, value in items:
        table.append(pack(flags, data_at, len(key), len(value)))
        data_at += len(key) + len(value) - layout.ELEMENT_SIZE
        data.append(key)
        data.append(value)
    return table + data


def _branch_groups(level: list[PagePlace], page_size: int) -> list[list[PagePlace]]:
    """Group children into branch pages. Each branch gets at least two children, because bbolt may panic during a later
    deletion if a branch has only one.
    """
    groups: list[list[PagePlace]] = []
    group: list[PagePlace] = []
    size = layout.HEADER_SIZE
    for key, number in level:
        grown = layout.ELEMENT_SIZE + len(key)
        if len(group) >= 2 and (size + grown > page_size or len(group) >= layout.MAX_ELEMENTS):
            groups.append(group)
            group, size = [], layout.HEADER_SIZE
        group.append((key, number))
        size += grown
    if len(group) == 1 and groups:
        if len(groups[-1]) > 2:
            group.insert(0, groups[-1].pop())
        else:
            group = groups.pop() + group
    groups.append(group)
    return groups
