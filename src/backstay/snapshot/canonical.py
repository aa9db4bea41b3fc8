"""Build the canonical bbolt database file for a set of key-value pairs. The caller decides whether the file is written
or only hashed.

The same input produces the same bytes on every machine, so a backup can record the hash of the file that every restore
must produce. The meta pages (0 and 1) are built last, so `pages_sha256` covers page 2 onwards first, followed by pages
0 and 1.

    file = SnapshotFile(durable, page_size)   # for a restore, a salvage or an offline snapshot
    built = build_canonical(entries, records, page_size=page_size, sink=file.add)
    sha256 = file.finish(built, path)
"""

import hashlib
import mmap
import os
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from itertools import groupby
from operator import itemgetter
from pathlib import Path

from backstay import errors
from backstay.durable import DurableFile
from backstay.errors import FormatError
from backstay.formats import schema
from backstay.formats.bbolt import build
from backstay.runtime.closeable import Closing
lazy from backstay.formats.bbolt.builder import usual_meta_pages
lazy from backstay.runtime import native

Element = tuple[bytes, bytes]
Bucket = tuple[bytes, Iterable[Element]]
BucketElement = tuple[bytes, bytes, bytes]
"""A (bucket, key, value) tuple. An empty key only creates the bucket."""

_DIGEST_BYTES = 8 << 20
_FEW_PIECES = 16
"""The maximum number of chunks in a batch that are hashed individually. A batch with more chunks consists of single
pages, which are faster to hash if they are concatenated first.
"""
_READ_BYTES = 16 << 20


@dataclass(frozen=True, slots=True)
class CanonicalFile:
    """Metadata about a built database. `hash` is normally the HASH from `etcdutl snapshot status`, and `meta_pages`
    must be written at offset 0.
    """

    pages_sha256: str
    size: int
    page_size: int
    hash: int
    meta_pages: bytes


def build_canonical(
    entries: Iterable[BucketElement],
    records: Iterable[Element],
    *,
    page_size: int,
    sink: Callable[[list[bytes]], None] | None = None,
    promised: str = "",
) -> CanonicalFile:
    """Build a database file from sorted `records` (the `key` bucket) and sorted `entries` (all other buckets).

    `sink` receives the pages from page 2 onwards. To skip hashing them, pass their expected SHA-256 as `promised`. The
    caller must then read the file back to verify that hash. Raises `FormatError` if elements are unsorted or too large.
    """
    return _built(_buckets(entries, records), page_size, sink, promised, in_any_order=False)


def build_in_any_order(
    buckets: Iterable[Bucket], *, page_size: int, sink: Callable[[list[bytes]], None]
) -> CanonicalFile:
    """Build a database like `build_canonical`, but accept the buckets in any order. This is for callers in which the
    content of one bucket depends on another.

    The result is a valid database that `SnapshotFile` can write. However, if the buckets are unsorted, its layout is
    not canonical and its `hash` differs from etcd's.
    """
    return _built(buckets, page_size, sink, "", in_any_order=True)


def _built(
    buckets: Iterable[Bucket],
    page_size: int,
    sink: Callable[[list[bytes]], None] | None,
    promised: str,
    *,
    in_any_order: bool,
) -> CanonicalFile:
    with _PagesDigest() as digest:

        def take(pages: list[bytes]) -> None:
            if not promised:
                digest.add(pages)
            if sink is not None:
                sink(pages)

        built = build(buckets, take, page_size=page_size, hashed=True, in_any_order=in_any_order)
        pages_sha256 = promised or digest.finish(built.meta_pages)
    return CanonicalFile(pages_sha256, built.size, page_size, built.hash, built.meta_pages)


class SnapshotFile:
    """A snapshot file writer. `add` writes pages as they are built, and `finish` writes the meta pages and the SHA-256
    trailer.

    The meta pages are zeroed until `finish`, so an incomplete file is not a valid database.
    """

    def __init__(self, file: DurableFile, page_size: int) -> None:
        self._file = file
        self.add = file.write
        self._page_size = page_size
        self._following: ReadBack | None = None
        file.write([bytes(2 * page_size)])

    def follow(self, size: int) -> ReadBack:
        """Start verifying the file by reading it back while it is still being written. The caller must advance the
        returned reader as more pages are written.

        The file's SHA-256 starts with the meta pages, but they are written last. Their content is therefore predicted
        from `size`, the expected final size. If the prediction is wrong, `complete` reads the file again.
        """
        self._following = ReadBack(self._file.descriptor, usual_meta_pages(size, self._page_size))
        return self._following

    def finish(self, built: CanonicalFile, where: Path, *, is_scratch: bool = False) -> bytes:
        """Write the meta pages, read the file back to verify it, and append and return its SHA-256.

        Scratch files are not synced because they need not survive a power failure. Raises `PointUnproven` if the file
        differs from what was built.
        """
        with self.complete(built, where, is_scratch=is_scratch) as read_back:
            sha256 = read_back.sha256()
        self._file.write([sha256])
        return sha256

    def complete(self, built: CanonicalFile, where: Path, *, is_scratch: bool) -> ReadBack:
        """Write the meta pages and start reading the file back. The file is then a valid database without a SHA-256 trailer."""
        self._file.write_at(built.meta_pages, 0)
        if not is_scratch:
            self._file.sync()
        first = os.pread(self._file.descriptor, 2 * built.page_size, 0)
        read_back = self._following
        if read_back is None or read_back.first != first:
            read_back = ReadBack(self._file.descriptor, first)
        read_back.expect(built, str(where))
        return read_back


class ReadBack(Closing):
    """A background thread that reads a newly written database file and compares it with the pages that were built. The
    file must stay open until `close` is called.

    The thread does not read the meta pages from the file, because the caller passes them in as `first`. The caller may
    therefore overwrite the meta pages and append pages while the thread is running.
    """

    def __init__(self, descriptor: int, first: bytes) -> None:
        self.first = first
        self._descriptor = descriptor
        self._position = len(first)
        self._digests = _PagesDigests(first) if native.absent else native.extension.PagesDigests(first)
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="backstay-read-back")
        self._reads: list[Future[None]] = []
        self._result: Future[tuple[bytes, bytes]] | None = None
        self._expected = ""
        self._where = ""

    def advance(self, size: int) -> None:
        """Notify the reader that the file has been written up to offset `size`."""
        while size - self._position >= _READ_BYTES:
            self._read_up_to(self._position + _READ_BYTES)

    def expect(self, built: CanonicalFile, where: str) -> None:
        """Notify the reader that the file is complete and should match `built`."""
        self._expected = built.pages_sha256
        self._where = where
        self.advance(built.size)
        if self._position < built.size:
            self._read_up_to(built.size)
        self._result = self._thread.submit(self._digests.finish)

    def sha256(self) -> bytes:
        """Wait for the read-back to finish and return the file's SHA-256. Raises `PointUnproven` if the file differs
        from what was built.
        """
        assert self._result is not None
        for read in self._reads:
            read.result()
        whole, promised = self._result.result()
        if promised.hex() != self._expected:
            raise errors.PointUnproven(
                f"the data in `{self._where}` differs from what backstay wrote there",
                where=self._where,
                next_step="check this machine's disk and memory, and restore on another machine",
            )
        return whole

    def require(self) -> None:
        """Wait until the written file has been read back, and raise `PointUnproven` if its content is not what was written."""
        self.sha256()

    def close(self) -> None:
        """Stop the background thread. This method is idempotent."""
        self._thread.shutdown(cancel_futures=True)

    def _read_up_to(self, end: int) -> None:
        self._reads.append(self._thread.submit(self._read, self._position, end))
        self._position = end

    def _read(self, start: int, end: int) -> None:
        offset = start - start % mmap.ALLOCATIONGRANULARITY
        with (
            mmap.mmap(self._descriptor, end - offset, access=mmap.ACCESS_READ, offset=offset) as mapping,
            memoryview(mapping) as view,
            view[start - offset :] as pages,
        ):
            self._digests.update(pages)


class _PagesDigests:
    """Two SHA-256 digests of a database file. One covers the pages in file order. The other covers them in the order in
    which they are built, with the meta pages (`first`) at the end.
    """

    def __init__(self, first: bytes) -> None:
        self._first = first
        self._whole, self._promised = hashlib.sha256(first), hashlib.sha256()

    def update(self, pages: memoryview) -> None:
        self._whole.update(pages)
        self._promised.update(pages)

    def finish(self) -> tuple[bytes, bytes]:
        self._promised.update(self._first)
        return self._whole.digest(), self._promised.digest()


class _PagesDigest:
    """A background SHA-256 hasher for pages. Hashing takes as long as building the pages but releases the GIL, so the
    two can overlap.

    Batches are large because the thread must acquire the GIL before each one, and the builder holds the GIL for
    milliseconds at a time.
    """

    def __init__(self) -> None:
        self._digest = hashlib.sha256()
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="backstay-sha256")
        self._batch: list[bytes] = []
        self._size = 0
        self._hashing: Future[None] | None = None

    def __enter__(self) -> _PagesDigest:
        return self

    def __exit__(self, kind: object, problem: object, trace: object) -> None:
        self._thread.shutdown()

    def add(self, pages: list[bytes]) -> None:
        self._batch += pages
        self._size += sum(map(len, pages))
        if self._size >= _DIGEST_BYTES:
            self._hash()

    def finish(self, last: bytes) -> str:
        """Return the hex digest of all pages followed by `last`."""
        self._batch.append(last)
        self._hash()
        if self._hashing is not None:
            self._hashing.result()
        return self._digest.hexdigest()

    def _hash(self) -> None:
        batch, self._batch, self._size = self._batch, [], 0
        if self._hashing is not None:
            self._hashing.result()  # Wait for the previous batch to keep memory use bounded.
        self._hashing = self._thread.submit(self._update, batch)

    def _update(self, batch: list[bytes]) -> None:
        for piece in batch if len(batch) <= _FEW_PIECES else [b"".join(batch)]:
            self._digest.update(piece)


def _buckets(entries: Iterable[BucketElement], records: Iterable[Element]) -> Iterator[Bucket]:
    is_missing = True
    for name, group in groupby(entries, key=itemgetter(0)):
        if name == schema.KEY:
            raise FormatError("bucket `key` is unexpectedly listed among the other buckets", offset=0)
        if is_missing and name > schema.KEY:
            is_missing = False
            yield schema.KEY, records
        yield name, ((key, value) for _, key, value in group if key)
    if is_missing:
        yield schema.KEY, records
