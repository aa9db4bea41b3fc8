"""Decode individual pages of a bbolt file (headers, branches and leaves) with bounds checks.

Data that overruns its page is rejected, normally with a `FormatError` that includes the offset.
"""

from dataclasses import dataclass
from typing import NamedTuple

from backstay.errors import FormatError
from backstay.formats.bbolt import layout
from backstay.formats.bbolt.layout import Buffer


class Elements(NamedTuple):
    """The elements of a leaf page, loaded into memory.

    `data` contains each element's key and value, concatenated in order. `spans` contains (flags, key start, value
    start, value end) for each element, as offsets into `data`. `has_buckets` is true if any element has a flag set,
    which in a valid page means that it is a bucket.
    """

    data: bytes
    spans: list[tuple[int, int, int, int]]
    has_buckets: bool


@dataclass(frozen=True, slots=True)
class Page:
    """A decoded page header. The page, with its overflow pages, is `buffer[offset:end]`."""

    buffer: Buffer
    number: int
    flags: int
    count: int
    overflow: int
    offset: int
    end: int

    @property
    def is_branch(self) -> bool:
        return self.flags == layout.FLAG_BRANCH

    @property
    def is_leaf(self) -> bool:
        return self.flags == layout.FLAG_LEAF

    def fail(self, what: str, offset: int | None = None) -> FormatError:
        """Return a `FormatError` located at this page."""
        at = self.offset if offset is None else offset
        where = f"page {self.number}, offset {at}" if self.number else f"inline bucket, offset {at}"
        return FormatError(what, offset=at, where=where)


class Child(NamedTuple):
    """An element of a branch page. All keys under page `number` are greater than or equal to `key`."""

    key: bytes
    number: int


def decode_page(buffer: Buffer, number: int, page_size: int, high_water: int) -> Page:
    """Decode the header of page `number`. Raises `FormatError` if the header is invalid, contains a different page
    number, or the page is truncated.
    """
    offset = number * page_size
    if number < 2 or number >= high_water:
        raise FormatError(
            f"the database refers to page {number}, but only pages 2 to {high_water - 1} exist",
            offset=min(offset, len(buffer)),
        )
    header = buffer[offset : offset + layout.HEADER_SIZE]
    if len(header) < layout.HEADER_SIZE:
        raise FormatError(f"page {number} is beyond the end of the file", offset=len(buffer))
    own_number, flags, count, overflow = layout.PAGE_HEADER.unpack(header)
    if own_number != number:
        raise FormatError(f"the header of page {number} contains a different page ID ({own_number})", offset=offset)
    if flags not in (layout.FLAG_BRANCH, layout.FLAG_LEAF, layout.FLAG_META, layout.FLAG_FREELIST):
        raise FormatError(f"page {number} has unknown flags 0x{flags:x}", offset=offset + 8)
    if number + overflow >= high_water:
        raise FormatError(
            f"page {number} with {overflow} overflow pages extends beyond the last page", offset=offset + 12
        )
    end = offset + (overflow + 1) * page_size
    if end > len(buffer):
        raise FormatError(f"page {number} is truncated at the end of the file", offset=len(buffer))
    page = Page(buffer, number, flags, count, overflow, offset, end)
    if page.is_branch or page.is_leaf:
        _check_count(page)
    return page


def decode_inline_page(image: bytes) -> Page:
    """Decode the page header of an inline bucket. `image` is the part of the bucket's value that follows the bucket header."""
    if len(image) < layout.HEADER_SIZE:
        raise FormatError("inline bucket is shorter than a page header", offset=0)
    number, flags, count, overflow = layout.PAGE_HEADER.unpack_from(image)
    if flags != layout.FLAG_LEAF or overflow:
        raise FormatError(f"inline bucket has page flags 0x{flags:x} and overflow {overflow}", offset=8)
    page = Page(image, 0, flags, count, 0, 0, len(image))
    if number:
        raise page.fail(f"inline bucket has page ID {number}, expected 0", 0)
    _check_count(page)
    return page


def _check_count(page: Page) -> None:
    if page.offset + layout.HEADER_SIZE + page.count * layout.ELEMENT_SIZE > page.end:
        raise page.fail(f"{page.count} elements do not fit in the page", page.offset + 10)


def decode_branch(page: Page) -> list[Child]:
    """Return the children of a branch page in their stored order."""
    start = page.offset + layout.HEADER_SIZE
    table = page.buffer[start : start + page.count * layout.ELEMENT_SIZE]
    children = []
    room = page.end - start - len(table)
    for position, key_size, number in layout.BRANCH_ELEMENT.iter_unpack(table):
        key_start = start + position
        if key_start + key_size > page.end:
            raise page.fail("branch key is outside its page", start)
        room -= key_size
        if room < 0:
            # Limit the total size of the keys to the page size. Otherwise, a malicious page could contain one large key
            # that 65,535 children all refer to.
            raise page.fail("branch keys overlap each other", start)
        children.append(Child(page.buffer[key_start : key_start + key_size], number))
        start += layout.ELEMENT_SIZE
    return children


@dataclass(frozen=True, slots=True)
class Leaf:
    """A leaf page, decoded on demand."""

    page: Page

    def load(self) -> Elements:
        """Load all keys and values. This copies the page, so use `spans` if you need only a few values."""
        page = self.page
        elements = load_packed_leaf(page.buffer, page.offset, page.end, page.count)
        return elements or self._load_scattered()

    def _load_scattered(self) -> Elements:
        """Load a page whose data is not packed in element order. This layout is valid, but bbolt never writes it."""
        pieces = []
        spans = []
        at = any_flags = 0
        room = self.page.end - self.page.offset - layout.HEADER_SIZE - self.page.count * layout.ELEMENT_SIZE
        for flags, key_start, value_start, value_end in self.spans():
            any_flags |= flags
            room -= value_end - key_start
            if room < 0:
                # Reject overlapping elements to limit memory use. In a malicious page, 65,534 elements could share one
                # large value, which would be copied for each of them. With nested inline buckets, even a small value
                # could be copied 4^32 times.
                raise self.page.fail("leaf elements overlap each other")
            pieces.append(self.page.buffer[key_start:value_end])
            spans.append((flags, at, at + value_start - key_start, at + value_end - key_start))
            at += value_end - key_start
        return Elements(b"".join(pieces), spans, any_flags != 0)

    def spans(self) -> list[tuple[int, int, int, int]]:
        """Return (flags, key start, value start, value end) for each element, as offsets into the page's buffer."""
        page = self.page
        start = page.offset + layout.HEADER_SIZE
        table = page.buffer[start : start + page.count * layout.ELEMENT_SIZE]
        spans = []
        for flags, position, key_size, value_size in layout.LEAF_ELEMENT.iter_unpack(table):
            key_start = start + position
            value_start = key_start + key_size
            value_end = value_start + value_size
            if value_end > page.end:
                raise page.fail("leaf element is outside its page", start)
            spans.append((flags, key_start, value_start, value_end))
            start += layout.ELEMENT_SIZE
        return spans


def load_packed_leaf(buffer: Buffer, offset: int, end: int, count: int) -> Elements | None:
    """Load the elements of the leaf at `buffer[offset:end]`, or return `None` if its data is not packed in order or
    overruns the leaf.

    This is performance-critical because a pass over a file may call it for each leaf.
    """
    expected = count << 4
    start = offset + 16 + expected
    if start > end:
        return None
    spans = []
    element = at = any_flags = 0
    for flags, position, key_size, value_size in layout.LEAF_ELEMENT.iter_unpack(buffer[offset + 16 : start]):
        if element + position != expected + at:
            return None
        value = at + key_size
        any_flags |= flags
        spans.append((flags, at, value, value + value_size))
        at = value + value_size
        element += 16
    if start + at > end:
        return None
    return Elements(buffer[start : start + at], spans, any_flags != 0)
