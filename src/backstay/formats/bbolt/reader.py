"""Read the meta pages, buckets and items of a bbolt file, sequentially or by key.

Reading stops with a `FormatError` at an unreadable page; use `check` to report all problems. The buffer must remain
open and unchanged while it is being read.
"""

from bisect import bisect_right
from collections.abc import Iterator, Sequence

from backstay.errors import FormatError
from backstay.formats.bbolt import layout
from backstay.formats.bbolt.layout import Buffer, Meta
from backstay.formats.bbolt.pages import Child, Leaf, Page, decode_branch, decode_inline_page, decode_page

MAX_DEPTH = 32
"""The maximum tree depth. A deeper tree is unrealistic, because 32 levels with at least two children per branch would
take many terabytes.
"""


class Database:
    """An open bbolt database, which provides access to its meta pages and buckets."""

    def __init__(self, buffer: Buffer, metas: tuple[Meta | str, Meta | str], page_size: int) -> None:
        self.buffer = buffer
        self.metas = metas
        valid = [meta for meta in metas if isinstance(meta, Meta)]
        self.meta = max(valid, key=lambda meta: meta.transaction)
        self.page_size = page_size

    @property
    def data_size(self) -> int:
        """The database size in bytes: the high-water mark times the page size. The file of a running etcd may be larger."""
        return self.meta.high_water * self.page_size

    @property
    def missing_bytes(self) -> int:
        """The number of bytes by which the file is shorter than `data_size`. A non-zero value means that the file is truncated."""
        return max(0, self.data_size - len(self.buffer))

    def page(self, number: int) -> Page:
        """Decode the header of page `number`. Raises `FormatError` if the page is invalid."""
        return decode_page(self.buffer, number, self.page_size, self.meta.high_water)

    def require_pages(self, children: Sequence[Child]) -> None:
        """Raise `FormatError` unless every child page is within the file, because callers compute offsets from these
        page numbers.
        """
        numbers = [child.number for child in children]
        limit = min(self.meta.high_water, len(self.buffer) // self.page_size)
        if numbers and not 2 <= min(numbers) <= max(numbers) < limit:
            self.page(
                next(number for number in numbers if not 2 <= number < limit)
            )  # Decoding the invalid page raises a descriptive error.

    def root(self) -> Bucket:
        """Return the root bucket, which contains all other buckets."""
        return Bucket(self, b"", self.meta.root, b"")

    def buckets(self) -> list[bytes]:
        """Return the names of all top-level buckets in sorted order."""
        return [name for name, _ in self._bucket_elements()]

    def bucket(self, name: bytes) -> Bucket | None:
        """Return the top-level bucket `name`, or `None` if it does not exist."""
        for found, header in self._bucket_elements():
            if found == name:
                return open_bucket(self, name, header)
        return None

    def _bucket_elements(self) -> Iterator[tuple[bytes, bytes]]:
        for leaf in self.root().leaves():
            data, spans, _ = leaf.load()
            for flags, key, value, end in spans:
                if flags & layout.ELEMENT_IS_BUCKET:
                    yield data[key:value], data[value:end]


class Bucket:
    """A bbolt bucket, which supports iteration in key order and lookup by key."""

    def __init__(self, database: Database, name: bytes, root: int, image: bytes) -> None:
        self.name = name
        self.root = root
        self._database = database
        self._image = image

    def leaves(self, *, start: bytes = b"", reverse: bool = False) -> Iterator[Leaf]:
        """Yield the leaf pages in key order, starting with the leaf that would contain `start`. With `reverse`, start
        from the last leaf.
        """
        if self.root == 0:
            yield Leaf(decode_inline_page(self._image))
            return
        seen: set[int] = set()
        # A stack of pages to visit: page number, depth and the key to start from.
        pending: list[tuple[int, int, bytes]] = [(self.root, 0, start)]
        while pending:
            number, depth, wanted = pending.pop()
            if number in seen or depth > MAX_DEPTH:
                raise FormatError(f"page {number} is referenced twice", offset=number * self._database.page_size)
            seen.add(number)
            page = self._database.page(number)
            if page.is_leaf:
                yield Leaf(page)
                continue
            if not page.is_branch:
                raise page.fail("a page in the bucket's B+ tree is neither a branch page nor a leaf page")
            children = decode_branch(page)
            if wanted:
                first = _child_holding(children, wanted)
                children = children[first:]
            ordered = children if reverse else children[::-1]
            pending.extend((child.number, depth + 1, b"") for child in ordered)
            if wanted and pending and children:
                # Only the first child can contain keys less than `start`.
                number, depth, _ = pending.pop()
                pending.append((number, depth, wanted))

    def leaf_pages(self) -> Iterator[tuple[bytes, int]]:
        """Yield (lowest possible key, page number) for each leaf page in order, by walking the branch pages.

        All children of a branch have the same type, so only the first is checked; callers that read the pages must
        verify that they are leaves. An inline bucket has no pages to yield. May raise `FormatError` if the tree is
        corrupt.
        """
        seen: set[int] = set()
        pending: list[tuple[bytes, int, int]] = [(b"", self.root, 0)] if self.root else []
        while pending:
            least, number, depth = pending.pop()
            if number in seen or depth > MAX_DEPTH:
                raise FormatError(f"page {number} is referenced twice", offset=number * self._database.page_size)
            seen.add(number)
            page = self._database.page(number)
            if not page.is_branch:
                yield least, number
                continue
            children = decode_branch(page)
            self._database.require_pages(children)
            if children and self._database.page(children[0].number).is_branch:
                pending.extend((child.key, child.number, depth + 1) for child in reversed(children))
            else:
                yield from children

    def items(self, *, start: bytes = b"") -> Iterator[tuple[bytes, bytes]]:
        """Yield (key, value) pairs in key order, starting at `start`. The value of a nested bucket is its header."""
        for leaf in self.leaves(start=start):
            data, spans, _ = leaf.load()
            for _, key, value, end in spans:
                found = data[key:value]
                if found >= start:
                    yield found, data[value:end]

    def get(self, wanted: bytes) -> bytes | None:
        """Return the value of the key `wanted`, or `None` if it does not exist."""
        for key, value in self.items(start=wanted):
            return value if key == wanted else None
        return None

    def last_key(self) -> bytes | None:
        """Return the greatest key, or `None` if the bucket is empty."""
        for leaf in self.leaves(reverse=True):
            spans = leaf.spans()
            if spans:
                _, key, value, _ = spans[-1]
                return leaf.page.buffer[key:value]
        return None


def _child_holding(children: list[Child], wanted: bytes) -> int:
    """Return the index of the last child whose key is less than or equal to `wanted`, or 0 if there is none."""
    return max(0, bisect_right([child.key for child in children], wanted) - 1)


def open_bucket(database: Database, name: bytes, header: bytes) -> Bucket:
    """Open a bucket from `header`, which is the value of the bucket's entry in its parent. Raises `FormatError` if the
    header is too short.
    """
    if len(header) < layout.BUCKET_HEADER_SIZE:
        raise FormatError(f"the header of bucket {name!r} is {len(header)} bytes, expected 16", offset=0)
    root, _ = layout.BUCKET_HEADER.unpack_from(header)
    return Bucket(database, name, root, header[layout.BUCKET_HEADER_SIZE :])


def open_database(buffer: Buffer) -> Database:
    """Open the database in `buffer`.

    The page size is read from meta page 0 or, if that page is corrupt, from meta page 1, which is searched for at each
    possible offset. Raises `FormatError` if neither is valid. A truncated file can be opened (see
    `Database.missing_bytes`), but reading its missing pages fails.
    """
    first = layout.decode_meta(buffer, 0)
    if isinstance(first, Meta):
        return Database(buffer, (first, _second_meta(buffer, first.page_size)), first.page_size)
    for offset in layout.candidate_offsets(len(buffer)):
        second = layout.decode_meta(buffer, offset)
        if isinstance(second, Meta) and second.page_size == offset:
            return Database(buffer, (first, second), offset)
    raise FormatError("the file is corrupt or is not an etcd database: neither meta page is valid", offset=0, why=first)


def _second_meta(buffer: Buffer, page_size: int) -> Meta | str:
    meta = layout.decode_meta(buffer, page_size)
    if isinstance(meta, Meta) and meta.page_size != page_size:
        return f"page size is {meta.page_size}, but meta page 0 specifies {page_size}"
    return meta
