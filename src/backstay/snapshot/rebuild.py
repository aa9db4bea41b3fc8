"""Verify that a snapshot can be rebuilt, by building the pages of a new file from its content and reading them back.

`verify` uses this module for the `rebuilt` verification level. Each page is decoded as soon as it is built and then
discarded, so nothing is written to disk.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from backstay.errors import FormatError
from backstay.formats import schema
from backstay.formats.bbolt import Database, Grown, build, layout
from backstay.formats.bbolt.pages import Elements, decode_inline_page, load_packed_leaf
from backstay.formats.bbolt.pages import Leaf as LeafPage
from backstay.formats.crc32c import extend
from backstay.formats.hashkv import HashFeed, HashKV
from backstay.telemetry import Progress, SilentProgress


@dataclass(frozen=True, slots=True)
class Rebuilt:
    """The result of rebuilding a database: etcd's HASH, the HashKV, and the element and page counts."""

    hash: int
    element_count: int
    hash_kv: HashKV
    page_count: int


def rebuild(database: Database, feed: HashFeed, progress: Progress | None = None) -> Rebuilt:
    """Rebuild every bucket of `database` and read the result back, passing the rebuilt records to `feed`.

    Raises `FormatError` if the source or the rebuilt pages cannot be read.
    """
    progress = progress or SilentProgress()
    progress.begin("rebuilding", database.data_size)
    checksum = element_count = page_count = 0
    for name in database.buckets():
        bucket = database.bucket(name)
        if bucket is None:
            raise FormatError(f"the database lists bucket {name!r}, but the bucket cannot be read", offset=0)
        reader = _Reader(extend(checksum, name), feed if name == schema.KEY else None, progress, database.page_size)
        # Build one bucket at a time, because a page does not identify the bucket to which it belongs.
        build([(name, Grown(database, bucket))], reader.take, page_size=database.page_size)
        reader.finish(name)
        checksum, element_count = reader.checksum, element_count + reader.element_count
        page_count += reader.page_count
    return Rebuilt(checksum, element_count, feed.result(), page_count)


class _Reader:
    """A sink that decodes each page that the builder produces instead of writing it to a file. The last page is the
    root bucket's leaf, which contains the name of the rebuilt bucket.
    """

    def __init__(self, checksum: int, feed: HashFeed | None, progress: Progress, page_size: int) -> None:
        self.checksum = checksum
        self.element_count = 0
        self.page_count = 0
        self._feed = feed
        self._progress = progress
        self._page_size = page_size
        self._held = b""

    def take(self, pages: Iterable[bytes]) -> None:
        for some in pages:
            at = 0
            while at < len(some):
                if self._held:
                    self._read(self._held)
                overflow = layout.PAGE_HEADER.unpack_from(some, at)[3]
                end = at + (overflow + 1) * self._page_size
                self._held = some[at:end]
                at = end
            self._progress.advance(len(some))

    def finish(self, name: bytes) -> None:
        """Decode the final page, and check that it contains the bucket `name`."""
        root = _leaf(self._held)
        data, spans, _ = root
        if len(spans) != 1 or data[: spans[0][2]] != name:
            raise FormatError(f"the rebuilt root page does not contain the bucket {name!r}", offset=0)
        header = data[spans[0][2] :]
        page, _ = layout.BUCKET_HEADER.unpack_from(header)
        if page == 0:
            self._elements(LeafPage(decode_inline_page(header[layout.BUCKET_HEADER_SIZE :])).load())

    def _read(self, page: bytes) -> None:
        self.page_count += 1
        if layout.PAGE_HEADER.unpack_from(page)[1] == layout.FLAG_LEAF:
            self._elements(_leaf(page))

    def _elements(self, elements: Elements) -> None:
        self.checksum = extend(self.checksum, elements.data)
        self.element_count += len(elements.spans)
        if self._feed is not None:
            self._feed.feed(elements.data, elements.spans)


def _leaf(page: bytes) -> Elements:
    _, flags, count, _ = layout.PAGE_HEADER.unpack_from(page)
    elements = load_packed_leaf(page, 0, len(page), count) if flags == layout.FLAG_LEAF else None
    if elements is None:
        raise FormatError("the rebuilt page is not a leaf", offset=0)
    return elements
