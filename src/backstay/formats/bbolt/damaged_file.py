"""Salvage data from a corrupt bbolt file: the readable parts of its tree, and leaves that are no longer referenced.

`reader` stops at the first corruption and `check` only reports it, whereas this module continues past it. Every page
stores its own number and type, so pages can be found without meta pages or branches. Only the content of destroyed
pages is lost.

    branch  [a .. f .. m .. t]      the child at f is destroyed: a gap from f (inclusive) to m (exclusive)
             |  X  |  |       the children of f, or older versions of them, may still be in the file

bbolt never modifies a page in place. It writes a new version elsewhere and reuses the old page later, so an unused page
may hold an older version of the same keys. The caller, which knows what the keys mean, decides which version to use.
"""

from collections.abc import Callable, Iterator
from itertools import pairwise
from typing import NamedTuple

from backstay.errors import FormatError
from backstay.formats.bbolt import layout
from backstay.formats.bbolt.layout import Buffer, Meta
from backstay.formats.bbolt.pages import Elements, Leaf, Page, decode_branch, decode_inline_page, decode_page
from backstay.formats.bbolt.quick_check import keys_in_order
from backstay.formats.bbolt.reader import MAX_DEPTH, Database, open_database

NO_ROOT = 0
"""The page number that indicates that there is no root page. It is used for an inline bucket, and for a database whose
meta pages are both destroyed.
"""

_MAX_PAGES_SCANNED = 4096
_LEAST_AGREEING = 2


class Hole(NamedTuple):
    """A key range that is lost because `page` is unreadable. `lower` is inclusive, and `upper` is exclusive or `None`
    if unbounded.
    """

    lower: bytes
    upper: bytes | None
    page: int
    why: str


class Found(NamedTuple):
    """A readable leaf, with its page number (0 for an inline bucket), its length in pages and its elements. `data_at`
    is the file offset of `elements.data`.

    If the leaf is partly overwritten or truncated, `elements` contains only the surviving elements, and `broken` lists
    the corrupt pages by number.
    """

    number: int
    page_count: int
    elements: Elements
    data_at: int = 0
    broken: frozenset[int] = frozenset()


def open_remains(buffer: Buffer) -> Database:
    """Open the database in `buffer` even if neither meta page is valid, in which case its root is `NO_ROOT`.

    Raises `FormatError` if the page size cannot be determined.
    """
    try:
        return open_database(buffer)
    except FormatError as problem:
        page_size = _page_size(buffer)
        if page_size is None:
            raise
        meta = Meta(page_size, NO_ROOT, 0, layout.NO_FREELIST, len(buffer) // page_size, 0)
        return Database(buffer, (meta, problem.why or problem.what), page_size)


def any_key(key: bytes) -> bool:
    """Accept every key. This is the default for `is_key`."""
    return True


def walk(database: Database, header: bytes, is_key: Callable[[bytes], bool] = any_key) -> Iterator[Found | Hole]:
    """Yield a bucket's readable leaves and lost key ranges in key order. `header` is the bucket header, as stored in
    the parent bucket.

    The `is_key` callback checks whether a key is valid for this bucket, which detects keys that have been overwritten
    with other data.
    """
    if len(header) < layout.BUCKET_HEADER_SIZE:
        yield Hole(b"", None, 0, f"the bucket header is {len(header)} bytes, expected 16")
        return
    root, _ = layout.BUCKET_HEADER.unpack_from(header)
    if root != NO_ROOT:
        yield from walk_tree(database, root, is_key)
        return
    try:
        yield Found(0, 0, Leaf(decode_inline_page(header[layout.BUCKET_HEADER_SIZE :])).load())
    except FormatError as problem:
        yield Hole(b"", None, 0, str(problem))


def walk_tree(database: Database, root: int, is_key: Callable[[bytes], bool] = any_key) -> Iterator[Found | Hole]:
    """Yield the readable leaves and lost key ranges under page `root` in key order. Adjacent lost ranges are reported
    separately, one per page.
    """
    seen: set[int] = set()
    pending: list[tuple[int, int, bytes, bytes | None]] = [(root, 0, b"", None)]
    while pending:
        number, depth, lower, upper = pending.pop()
        try:
            page = _page(database, number, database.meta.high_water)
            if number in seen or depth > MAX_DEPTH:
                raise page.fail(f"page {number} is referenced twice")
            seen.add(number)
            if page.is_leaf:
                found = _found(page)
                if not found.broken and _is_whole(found.elements, lower, upper, is_key):
                    yield found
                else:
                    yield from _pieces(page, found, lower, upper, is_key)
                continue
            children = _children(page, lower, upper)
        except FormatError as problem:
            yield Hole(lower, upper, number, problem.what)
            continue
        bounds = [*(key for key, _ in children[1:]), upper]
        pending += [
            (child, depth + 1, key, bound)
            for (key, child), bound in zip(reversed(children), reversed(bounds), strict=True)
        ]


def leaf_at(database: Database, number: int) -> Found | None:
    """Return the leaf that starts at page `number`, even beyond the high-water mark, or `None` if the page is not a valid leaf."""
    try:
        page = _page(database, number, pages_in_file(database))
        return _found(page) if page.is_leaf else None
    except FormatError:
        return None


def branch_at(database: Database, number: int) -> list[tuple[bytes, int]] | None:
    """Return the (first key, page number) of each child of branch page `number`, or `None` if the page is not a valid branch."""
    try:
        page = _page(database, number, pages_in_file(database))
        return _children(page, b"", None) if page.is_branch else None
    except FormatError:
        return None


def pages_in_file(database: Database) -> int:
    """Return the number of complete pages in the file, including unused pages."""
    return len(database.buffer) // database.page_size


def in_order(
    found: Found, page_size: int, lower: bytes, upper: bytes | None, is_key: Callable[[bytes], bool]
) -> list[Found]:
    """Remove the corrupt elements from a leaf page, and return the runs of consecutive elements that remain.

    An element is kept if its key is valid, lies within the bounds and is greater than the last key that was kept.
    """
    pieces, before, broken = [list[tuple[int, int, int, int]]()], b"", set(found.broken)
    data, spans, _ = found.elements
    for span in spans:
        key = data[span[1] : span[2]]
        if before < key and lower <= key and (upper is None or key < upper) and is_key(key):
            pieces[-1].append(span)
            before = key
            continue
        broken.add((found.data_at + span[2] - 1) // page_size)
        if pieces[-1]:
            pieces.append([])
    return [
        found._replace(elements=found.elements._replace(spans=piece), broken=frozenset(broken))
        for piece in pieces
        if piece
    ]


def _found(page: Page) -> Found:
    table_end = page.offset + layout.HEADER_SIZE + page.count * layout.ELEMENT_SIZE
    page_count = page.overflow + 1
    if page.end <= len(page.buffer):
        return Found(page.number, page_count, Leaf(page).load(), table_end)
    data = page.buffer[table_end:]
    spans, any_flags = [], 0
    for flags, key, value, end in Leaf(page).spans():
        if table_end <= key and end <= len(page.buffer):
            spans.append((flags, key - table_end, value - table_end, end - table_end))
            any_flags |= flags
    page_size = (page.end - page.offset) // page_count
    return Found(
        page.number,
        page_count,
        Elements(data, spans, any_flags != 0),
        table_end,
        frozenset({len(page.buffer) // page_size}),
    )


def _is_whole(elements: Elements, lower: bytes, upper: bytes | None, is_key: Callable[[bytes], bool]) -> bool:
    """Check whether the keys in a leaf page are in ascending order and between `lower` and `upper`. If there is no
    upper bound, each key must also pass the `is_key` check.
    """
    if not keys_in_order(elements, lower, upper):
        return False
    return upper is not None or all(is_key(elements.data[key:value]) for _, key, value, _ in elements.spans)


def _pieces(
    page: Page, found: Found, lower: bytes, upper: bytes | None, is_key: Callable[[bytes], bool]
) -> Iterator[Found | Hole]:
    """Salvage a leaf page that has been partly overwritten. Yield its usable parts, and a `Hole` for each key range
    that was lost. Raises `FormatError` if no part is usable.
    """
    pieces = in_order(found, (page.end - page.offset) // (page.overflow + 1), lower, upper, is_key)
    if not pieces:
        raise page.fail(f"the keys in page {page.number} do not match its parent page")
    data, begin = found.elements.data, lower
    for piece in pieces:
        first, last = piece.elements.spans[0], piece.elements.spans[-1]
        if first is not found.elements.spans[0]:
            yield _overwritten(page, begin, data[first[1] : first[2]])
        yield piece
        begin = data[last[1] : last[2]] + b"\0"
    if last is not found.elements.spans[-1] or page.end > len(page.buffer):
        yield _overwritten(page, begin, upper)


def _overwritten(page: Page, lower: bytes, upper: bytes | None) -> Hole:
    return Hole(lower, upper, page.number, f"the overflow pages of page {page.number} have been overwritten")


def _page(database: Database, number: int, high_water: int) -> Page:
    """Decode the header of page `number`. Unlike `decode_page`, this accepts a leaf that is truncated by the end of the file."""
    buffer, offset = database.buffer, number * database.page_size
    if 2 <= number < high_water and offset + layout.HEADER_SIZE <= len(buffer):
        page_number, flags, count, overflow = layout.PAGE_HEADER.unpack_from(buffer, offset)
        end = offset + (overflow + 1) * database.page_size
        table_end = offset + layout.HEADER_SIZE + count * layout.ELEMENT_SIZE
        if page_number == number and flags == layout.FLAG_LEAF and end > len(buffer) >= table_end:
            return Page(buffer, number, flags, count, overflow, offset, end)
    return decode_page(buffer, number, database.page_size, high_water)


def _children(page: Page, lower: bytes, upper: bytes | None) -> list[tuple[bytes, int]]:
    """Return the children of a branch page. Raises `FormatError` if its keys are not ascending and within the bounds."""
    if not page.is_branch:
        raise page.fail(f"page {page.number} is neither a branch nor a leaf page")
    children = [(key, number) for key, number in decode_branch(page)]
    keys = [key for key, _ in children]
    rises = all(before < after for before, after in pairwise(keys))
    if not children or not rises or keys[0] < lower or (upper is not None and keys[-1] >= upper):
        raise page.fail(f"the keys in page {page.number} do not match its parent page")
    return children


def _page_size(buffer: Buffer) -> int | None:
    """Guess the page size by choosing the one at which the most page headers contain the correct page number. Return
    `None` if too few match.
    """
    best, most = None, _LEAST_AGREEING - 1
    for page_size in layout.page_sizes():
        numbers = range(2, min(len(buffer) // page_size, _MAX_PAGES_SCANNED))
        agreeing = sum(_has_own_page_number(buffer, number, page_size) for number in numbers)
        if agreeing > most:
            best, most = page_size, agreeing
    return best


def _has_own_page_number(buffer: Buffer, number: int, page_size: int) -> bool:
    page_number, flags, _, _ = layout.PAGE_HEADER.unpack_from(buffer, number * page_size)
    return page_number == number and flags in (layout.FLAG_BRANCH, layout.FLAG_LEAF, layout.FLAG_FREELIST)
