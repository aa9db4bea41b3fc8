"""Read access to the revisions, records, pages and buckets of an etcd database, including any newer WAL entries (the
"tail").

Opening succeeds if the database has at least one valid meta page. The content is not verified up front, and reads raise
`FormatError` when they encounter corruption.
"""

import functools
from collections.abc import Iterable, Iterator
from contextlib import ExitStack
from pathlib import Path

from backstay.errors import OtherDatabase
from backstay.formats.bbolt import Bucket, Database
from backstay.runtime import file_status
from backstay.runtime.closeable import Closing
from backstay.text.values import NO_COMPACTION, Revision, size_text
lazy from backstay.errors.findings import Finding
lazy from backstay.formats import mvcc, schema
lazy from backstay.formats.bbolt import Grown
lazy from backstay.formats.hashkv import RecordPage, Span
lazy from backstay.formats.mvcc import Record
lazy from backstay.snapshot.opened.downloads import shown
lazy from backstay.snapshot.opened.mapped_files import TRAILER_SIZE, MappedFile, trailer_of
lazy from backstay.store.state import StoreState

_FROM_THE_START = Revision(0)
_RELEASE_AFTER_BYTES = 64 << 20
"""The number of bytes to read before releasing the mapped pages, which remain in the page cache."""

_TAIL_PAGE_BYTES = 1 << 20
_MOST_NAMED = 5


class OpenedStore(Closing):
    """An open snapshot or data directory, for use as a context manager. The keys, values and records that it returns
    are copies and remain valid after it is closed.
    """

    def __init__(
        self,
        path: Path,
        database: Database,
        files: Iterable[MappedFile],
        *,
        tail: StoreState | None = None,
        findings: Iterable[Finding] = (),
        place: Path | None = None,
    ) -> None:
        self.path = path
        self.place = place or path
        """A path from which the same data can be opened again until this object is closed. It works even if the
        original file is compressed or has since been replaced. For a data directory, it equals `path`.
        """
        self.database = database
        """The on-disk database, excluding newer WAL entries. If the data directory has no database, this is an empty
        in-memory database.
        """
        self.tail = tail
        """The state after replaying the newer WAL entries, or None if there are none. Its index may omit keys that
        those entries do not touch.
        """
        self.findings = list(findings)
        """The problems detected while opening the files. Opening does not verify the database content."""
        self._files = list(files)

    def require_unchanged(self) -> None:
        """Raise `SourceChanged` if a file that etcd has not locked was modified.

        Call this before publishing a file derived from this data.
        """
        for file in self._files:
            file.require_unchanged()

    @property
    def state(self) -> tuple[tuple[int, ...], ...]:
        """A fingerprint of the underlying files. It differs if the data is reopened after any of the files has been modified."""
        return tuple(file.state for file in self._files)

    def close(self) -> None:
        """Close all files. Raises the same errors as `MappedFile.close`."""
        with ExitStack() as files:
            for file in self._files:
                files.callback(file.close)
            self._files = []

    @property
    def is_cached(self) -> bool:
        """Whether all files are likely to be in the page cache."""
        return all(file.is_cached for file in self._files)

    @property
    def descriptor(self) -> int | None:
        """The file descriptor of the database file, or None if there is no such file.

        Reading the whole file through the descriptor is faster than through the memory mapping.
        """
        return next((file.descriptor for file in self._files if file.buffer is self.database.buffer), None)

    @property
    def file_size(self) -> int:
        """The size of the database file, including any SHA-256 trailer."""
        return len(self.database.buffer)

    @functools.cached_property
    def trailer(self) -> bytes | None:
        """The SHA-256 trailer at the end of the file, or None if there is none."""
        return trailer_of(self.database.buffer)

    @property
    def content_size(self) -> int:
        """The size of the data covered by the SHA-256, which is the file size without the trailer."""
        return self.file_size - (TRAILER_SIZE if self.trailer is not None else 0)

    @property
    def revision(self) -> Revision:
        """The current revision, which is the higher of the latest record's revision and the compact revision."""
        if self.tail is not None:
            return self.tail.revision
        last = self._records_bucket().last_key()
        newest = mvcc.decode_revision(last).main if last is not None else 0
        return Revision(max(newest, self.compact_revision, 1))

    @functools.cached_property
    def compact_revision(self) -> Revision:
        """The higher of the scheduled and finished compaction revisions, or `NO_COMPACTION` if neither is set."""
        if self.tail is not None:
            return self.tail.compact_revision
        markers = [self.item(schema.META, name) for name in (schema.SCHEDULED_COMPACT, schema.FINISHED_COMPACT)]
        return Revision(
            max((mvcc.decode_revision(marker).main for marker in markers if marker is not None), default=NO_COMPACTION)
        )

    @property
    def version(self) -> str:
        """The storage version, such as `3.6.0`. It is empty for databases written before etcd 3.6."""
        return (self.item(schema.META, schema.STORAGE_VERSION) or b"").decode("utf-8", "replace")

    @property
    def cluster_version(self) -> str:
        """The cluster version, such as `3.5.0`, or an empty string if none is stored."""
        return (self.item(schema.CLUSTER, schema.CLUSTER_VERSION) or b"").decode("utf-8", "replace")

    def item(self, bucket: bytes, key: bytes) -> bytes | None:
        """Return the value of `key` in `bucket`, or None if the bucket or key does not exist."""
        if self.tail is not None and bucket != schema.KEY:
            return dict(self.tail.bucket_items(bucket)).get(key)
        found = self.database.bucket(bucket)
        return found.get(key) if found is not None else None

    def bucket_names(self) -> list[bytes]:
        """Return the sorted names of all top-level buckets."""
        names = set(self.database.buckets())
        return sorted(names | set(schema.BUCKETS) if self.tail is not None else names)

    def bucket_items(self, name: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yield the (key, value) pairs of a bucket other than `key`, in order. A missing bucket is treated as empty."""
        if self.tail is not None and name != schema.KEY:
            yield from self.tail.bucket_items(name)
            return
        bucket = self.database.bucket(name)
        if bucket is not None:
            yield from bucket.items()

    def pages(self, start: Revision = _FROM_THE_START) -> Iterator[RecordPage]:
        """Yield all records in revision order, grouped into pages for `hashkv`. Pages built from the WAL come last.

        `start` skips the database pages that contain only older records. Individual records are not filtered, so the
        first page and the pages from the WAL may still include older ones.
        """
        yield from self._base_pages(mvcc.encode_revision(mvcc.RevisionKey(start, 0)) if start else b"")
        yield from self.tail_pages()

    def records(self, start: Revision = _FROM_THE_START) -> Iterator[Record]:
        """Yield the records from revision `start` onwards, in order."""
        first = mvcc.encode_revision(mvcc.RevisionKey(start, 0))
        for data, spans in self._base_pages(first):
            for _, key, value, end in spans:
                found = data[key:value]
                if found >= first:
                    yield mvcc.decode_record(found, data[value:end])
        for record in self.tail_records():
            if record.revision.main >= start:
                yield record

    def elements(self, start: int = 0) -> Iterable[tuple[bytes, bytes]]:
        """Return the raw key-value pairs of the `key` bucket from revision `start` onwards. If `start` is 0, they are
        returned in a form that `bbolt.build` can copy without decoding.
        """
        return self._elements_from(start) if start else self.all_elements()

    def all_elements(self) -> Grown:
        """Return all elements of the `key` bucket, first from the database and then from the WAL."""
        return Grown(self.database, self._records_bucket(), map(mvcc.encode_record, self.tail_records()))

    def _elements_from(self, start: int) -> Iterator[tuple[bytes, bytes]]:
        first = start.to_bytes(8, "big")
        for data, spans in self.pages(Revision(start)):
            for _, key, value, end in spans:
                if data[key : key + 8] >= first:
                    yield data[key:value], data[value:end]

    def entries(self) -> Iterator[tuple[bytes, bytes, bytes]]:
        """Yield (bucket, key, value) for all buckets except `key`, in order. Each bucket starts with a marker whose key
        is empty.
        """
        for name in self.bucket_names():
            if name != schema.KEY:
                yield name, b"", b""
                for key, value in self.bucket_items(name):
                    yield name, key, value

    def tail_records(self) -> Iterator[Record]:
        """Yield the records that exist only in the WAL, in order."""
        if self.tail is not None:
            yield from self.tail.records()

    def tail_pages(self) -> Iterator[RecordPage]:
        """Yield pages of the records that exist only in the WAL, encoded as they would be in the database."""
        parts: list[bytes] = []
        spans: list[Span] = []
        size = 0
        for record in self.tail_records():
            key, value = mvcc.encode_record(record)
            value_start = size + len(key)
            spans.append((0, size, value_start, value_start + len(value)))
            parts += (key, value)
            size = value_start + len(value)
            if size >= _TAIL_PAGE_BYTES:
                yield RecordPage(b"".join(parts), spans)
                parts, spans, size = [], [], 0
        if parts:
            yield RecordPage(b"".join(parts), spans)

    def describe(self) -> str:
        """Return a one-line description with the source's type, path and size."""
        if file_status.is_dir(self.path):
            tail = f"; records only in the WAL: {self.tail.record_count}" if self.tail is not None else ""
            return f"data directory {self.path} (database {size_text(self.file_size)}{tail})"
        kind = "snapshot" if self.trailer is not None else "database file"
        return f"{kind} {shown(self.path)} ({size_text(self.file_size)})"

    def leaf_numbers(self) -> Iterator[int]:
        """Yield the page numbers of the `key` bucket's leaf pages in order. Most leaves are not read, and mapped pages
        are released periodically.

        In a very small database, the bucket is stored inline and has no leaf pages, so nothing is yielded. Use `pages`
        to read its records.
        """
        per_release = _RELEASE_AFTER_BYTES // self.database.page_size
        for count, (_, number) in enumerate(self._records_bucket().leaf_pages(), 1):
            yield number
            if count % per_release == 0:
                self.release()

    def _base_pages(self, first: bytes) -> Iterator[RecordPage]:
        walked = 0
        for leaf in self._records_bucket().leaves(start=first):
            data, spans, _ = leaf.load()
            yield RecordPage(data, spans)
            walked += len(data)
            if walked >= _RELEASE_AFTER_BYTES:
                self.release()
                walked = 0

    def release(self) -> None:
        """Release the mapped pages. The kernel maps them again when they are needed."""
        for file in self._files:
            file.release()

    def _records_bucket(self) -> Bucket:
        bucket = self.database.bucket(schema.KEY)
        if bucket is None:
            names = [bucket_name.decode("utf-8", "backslashreplace") for bucket_name in self.database.buckets()]
            raise OtherDatabase(names[:_MOST_NAMED], where=shown(self.path))
        return bucket
