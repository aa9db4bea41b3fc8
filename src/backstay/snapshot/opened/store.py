"""An opened store on disk: its revisions, records, pages and buckets, including newer entries in the log (the tail).

Opening succeeds if the database has one valid meta page. The content is not verified; reading raises `FormatError` at the first
damage.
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
"""After reading this many bytes, release the mapped pages. They stay in the kernel's cache."""

_TAIL_PAGE_BYTES = 1 << 20
_MOST_NAMED = 5


class OpenedStore(Closing):
    """A store on disk. Use it as a context manager. Everything that it returns is a copy, and stays valid after closing."""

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
        """While this store is open, this path opens the same content again, even if `path` is compressed or was replaced."""
        self.database = database
        """The database on disk, without the tail. If the directory has no database, this is an empty database in memory."""
        self.tail = tail
        """The state after the newer entries of the log; None if there are none. Its index has only the keys of these entries."""
        self.findings = list(findings)
        """The problems that were found when the store was opened. Opening a store does not check its content."""
        self._files = list(files)

    def require_unchanged(self) -> None:
        """Raise `SourceChanged` if any file has changed since it was opened.

        Call this before publishing a file that was made from the store.
        """
        for file in self._files:
            file.require_unchanged()

    @property
    def state(self) -> tuple[tuple[int, ...], ...]:
        """Identifies the content. If a file of the store is changed and the store is opened again, `state` has another value."""
        return tuple(file.state for file in self._files)

    def close(self) -> None:
        """Close every file. Raises the errors of `MappedFile.close`."""
        with ExitStack() as files:
            for file in self._files:
                files.callback(file.close)
            self._files = []

    @property
    def is_cached(self) -> bool:
        """Whether all files are probably in the kernel's cache."""
        return all(file.is_cached for file in self._files)

    @property
    def descriptor(self) -> int | None:
        """The descriptor of the database file; None if there is no file.

        Reading the whole file through the descriptor is faster than through the mapping.
        """
        return next((file.descriptor for file in self._files if file.buffer is self.database.buffer), None)

    @property
    def file_size(self) -> int:
        """The size of the database file, including the trailer."""
        return len(self.database.buffer)

    @functools.cached_property
    def trailer(self) -> bytes | None:
        """The SHA-256 at the end of the file; None if there is none."""
        return trailer_of(self.database.buffer)

    @property
    def content_size(self) -> int:
        """The size of the file without the trailer. The SHA-256 covers this part."""
        return self.file_size - (TRAILER_SIZE if self.trailer is not None else 0)

    @property
    def revision(self) -> Revision:
        """The current revision: the revision of the newest record, or the compact revision if this is higher."""
        if self.tail is not None:
            return self.tail.revision
        last = self._records_bucket().last_key()
        newest = mvcc.decode_revision(last).main if last is not None else 0
        return Revision(max(newest, self.compact_revision, 1))

    @functools.cached_property
    def compact_revision(self) -> Revision:
        """The higher of the two compaction markers; `NO_COMPACTION` if there is none."""
        if self.tail is not None:
            return self.tail.compact_revision
        markers = [self.item(schema.META, name) for name in (schema.SCHEDULED_COMPACT, schema.FINISHED_COMPACT)]
        return Revision(
            max((mvcc.decode_revision(marker).main for marker in markers if marker is not None), default=NO_COMPACTION)
        )

    @property
    def version(self) -> str:
        """The storage version as text (`3.6.0`); empty before etcd 3.6."""
        return (self.item(schema.META, schema.STORAGE_VERSION) or b"").decode("utf-8", "replace")

    @property
    def cluster_version(self) -> str:
        """The cluster version as text (`3.5.0`); empty if none is stored."""
        return (self.item(schema.CLUSTER, schema.CLUSTER_VERSION) or b"").decode("utf-8", "replace")

    def item(self, bucket: bytes, key: bytes) -> bytes | None:
        """The value of `key` in `bucket`; None if the bucket or the key does not exist."""
        if self.tail is not None and bucket != schema.KEY:
            return dict(self.tail.bucket_items(bucket)).get(key)
        found = self.database.bucket(bucket)
        return found.get(key) if found is not None else None

    def bucket_names(self) -> list[bytes]:
        """Names of all top-level buckets, in order."""
        names = set(self.database.buckets())
        return sorted(names | set(schema.BUCKETS) if self.tail is not None else names)

    def bucket_items(self, name: bytes) -> Iterator[tuple[bytes, bytes]]:
        """(key, value) for every element of a bucket other than `key`, in order; empty if the bucket does not exist."""
        if self.tail is not None and name != schema.KEY:
            yield from self.tail.bucket_items(name)
            return
        bucket = self.database.bucket(name)
        if bucket is not None:
            yield from bucket.items()

    def pages(self, start: Revision = _FROM_THE_START) -> Iterator[RecordPage]:
        """All records in order, as pages for `hashkv`. The pages of the tail come last.

        With `start`, pages that have only older records are skipped. The first page may also have some older records.
        """
        yield from self._base_pages(mvcc.encode_revision(mvcc.RevisionKey(start, 0)) if start else b"")
        yield from self.tail_pages()

    def records(self, start: Revision = _FROM_THE_START) -> Iterator[Record]:
        """The records from revision `start` on, in order."""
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
        """The elements of bucket `key` from revision `start` on. With 0, `bbolt.build` can copy them without decoding."""
        return self._elements_from(start) if start else self.all_elements()

    def all_elements(self) -> Grown:
        """All elements of bucket `key`: those of the database, then those of the log."""
        return Grown(self.database, self._records_bucket(), map(mvcc.encode_record, self.tail_records()))

    def _elements_from(self, start: int) -> Iterator[tuple[bytes, bytes]]:
        first = start.to_bytes(8, "big")
        for data, spans in self.pages(Revision(start)):
            for _, key, value, end in spans:
                if data[key : key + 8] >= first:
                    yield data[key:value], data[value:end]

    def entries(self) -> Iterator[tuple[bytes, bytes, bytes]]:
        """(bucket, key, value) of all buckets except `key`, in order; each bucket begins with an element with an empty key."""
        for name in self.bucket_names():
            if name != schema.KEY:
                yield name, b"", b""
                for key, value in self.bucket_items(name):
                    yield name, key, value

    def tail_records(self) -> Iterator[Record]:
        """The records that are in the log only, in order."""
        if self.tail is not None:
            yield from self.tail.records()

    def tail_pages(self) -> Iterator[RecordPage]:
        """The records that are in the log only, encoded as in the database."""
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
        """One line for messages, with the kind, the path and the size."""
        if file_status.is_dir(self.path):
            tail = f"; records only in the WAL: {self.tail.record_count}" if self.tail is not None else ""
            return f"data directory {self.path} (database {size_text(self.file_size)}{tail})"
        kind = "snapshot" if self.trailer is not None else "database file"
        return f"{kind} {shown(self.path)} ({size_text(self.file_size)})"

    def leaf_numbers(self) -> Iterator[int]:
        """The numbers of the database's leaf pages with records, in order. Reads only the branch pages.

        There are no such pages if the database is so small that its records are inline in another page. `pages` returns these
        records too. Mapped pages are released from time to time.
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
        """Hand the mapped pages back to the kernel, which reads them again when they are needed."""
        for file in self._files:
            file.release()

    def _records_bucket(self) -> Bucket:
        bucket = self.database.bucket(schema.KEY)
        if bucket is None:
            names = [bucket_name.decode("utf-8", "backslashreplace") for bucket_name in self.database.buckets()]
            raise OtherDatabase(names[:_MOST_NAMED], where=shown(self.path))
        return bucket
