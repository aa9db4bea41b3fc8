"""Python implementation of the database scan behind `inspect`. It reads as much as possible and reports all corruption
that it finds.

`native_walk` is faster for files that have no anomalies.
"""

import mmap
from collections.abc import Iterator

from backstay.errors.findings import Severity
from backstay.formats import hashkv, schema
from backstay.formats.bbolt import Database, Elements, StructureCheck, layout
from backstay.formats.crc32c import extend
from backstay.formats.hashkv import HashKV, HashRule, RecordPage
from backstay.formats.record_scan import KeyspaceSurvey
from backstay.snapshot.contents import Contents, contents_with_log, readable_compact_revision
from backstay.snapshot.inspection import Inspection, Trailer
from backstay.snapshot.opened import OpenedStore
from backstay.telemetry import Progress
from backstay.text.values import Revision

_ADVANCE_BYTES = 1 << 20
_RELEASE_BYTES = 64 << 20
_BATCH_PAGES = 32
"""The number of record pages that the keyspace scan processes at a time."""


def read(store: OpenedStore, rule: HashRule | None, progress: Progress) -> Inspection:
    """Scan the database of `store` and then its WAL. If `rule` is given and no corruption is found, also compute the HashKV."""
    walk = _Walk(store, progress)
    walk.run()
    if store.tail is not None:
        walk.add_log()
    return walk.inspection(rule)


class _Walk:
    """A scan that reads every reachable database page and collects the results."""

    def __init__(self, store: OpenedStore, progress: Progress) -> None:
        self._store = store
        self._database = store.database
        self._progress = progress
        self._check = StructureCheck(store.database)
        self._compact = readable_compact_revision(store)
        self._tail: list[RecordPage] = []
        self._survey = KeyspaceSurvey(self._compact)
        self._contents = Contents()
        self._hash = 0
        self._element_bytes = 0
        self._buckets: dict[bytes, int] = {}
        self._nested: list[bytes] = []

    def run(self) -> None:
        """Scan the entire database file."""
        self._progress.begin("checking", self._database.data_size)
        # Use local variables, which are faster than attributes. The loop runs once per page, and a page often holds
        # only one record.
        take = self._contents.take
        batch: list[RecordPage] = []
        checksum = element_count = element_bytes = unreported = walked = 0
        name = b""
        is_records = False
        for path, elements in self._check.walk():
            if elements is None:
                if len(path) > 1:
                    self._nested.append(b"/".join(path))
                    continue
                self._count(name, element_count)
                element_count = 0
                name = path[0]
                is_records = name == schema.KEY
                checksum = extend(checksum, name)
                continue
            if len(path) > 1:
                continue
            data, spans, has_buckets = elements
            element_count += len(spans)
            element_bytes += len(data) + len(spans) * layout.ELEMENT_SIZE
            checksum = _extend_without_headers(checksum, elements) if has_buckets else extend(checksum, data)
            if is_records:
                batch.append(RecordPage(data, spans))
                if len(batch) == _BATCH_PAGES:
                    self._survey.feed_pages(batch)
                    batch = []
            else:
                for _, key, value, end in spans:
                    take(name, data[key:value], data[value:end])
            unreported += len(data)
            if unreported >= _ADVANCE_BYTES:
                self._progress.advance(unreported)
                walked += unreported
                unreported = 0
                if walked >= _RELEASE_BYTES:
                    release(self._database)
                    walked = 0
        self._survey.feed_pages(batch)
        self._count(name, element_count)
        self._hash = checksum
        self._element_bytes = element_bytes
        self._progress.advance(unreported)

    def add_log(self) -> None:
        """Add the records that exist only in the WAL, and apply the WAL's changes to the other buckets."""
        self._tail = list(self._store.tail_pages())
        self._survey.feed_pages(self._tail)
        self._contents = contents_with_log(self._store, self._contents)

    def _count(self, name: bytes, element_count: int) -> None:
        if name:
            self._buckets[name] = self._buckets.get(name, 0) + element_count

    def inspection(self, rule: HashRule | None) -> Inspection:
        """Return the results of the scan. Must be called after `run`."""
        database, check = self._database, self._check
        self._survey.finish()
        intact = not any(finding.severity is Severity.ERROR for finding in (*check.findings, *self._survey.findings))
        return Inspection(
            file_size=len(database.buffer),
            content_size=len(database.buffer),
            data_size=database.data_size,
            page_size=database.page_size,
            page_count=database.meta.high_water,
            reachable_pages=check.reachable_pages,
            hash=self._hash,
            element_count=sum(self._buckets.values()),
            element_bytes=self._element_bytes,
            buckets=self._buckets,
            root_strays=tuple(check.top_level_strays),
            nested_buckets=tuple(self._nested),
            records=self._survey.totals,
            contents=self._contents,
            attached_leases=frozenset(self._survey.live_leases()),
            trailer=Trailer.NOT_COMPARED,
            hash_kv=self._hash_kv(rule) if rule is not None and intact else None,
            structure_findings=tuple(check.findings),
            record_findings=tuple(self._survey.findings),
        )

    def _hash_kv(self, rule: HashRule) -> HashKV:
        current = Revision(max(self._survey.totals.last_revision, self._compact, 1))
        self._progress.begin("hashing", self._database.data_size)
        feed = hashkv.HashFeed(current, self._compact, self._survey.kept, rule)
        walked = 0
        for elements in _leaves(self._database):
            feed.feed(elements.data, elements.spans)
            walked += len(elements.data)
            if walked >= _ADVANCE_BYTES:
                self._progress.advance(walked)
                walked = 0
        for page in self._tail:
            feed.feed(*page)
        self._progress.advance(walked)
        return feed.result()


def _leaves(database: Database) -> Iterator[Elements]:
    bucket = database.bucket(schema.KEY)
    if bucket is not None:
        for leaf in bucket.leaves():
            yield leaf.load()


def _extend_without_headers(checksum: int, elements: Elements) -> int:
    """Update the checksum, treating a nested bucket as a key without a value, as etcd's HASH does. etcd itself never
    creates nested buckets.
    """
    data = elements.data
    for flags, key, value, end in elements.spans:
        checksum = extend(checksum, data[key : value if flags & layout.ELEMENT_IS_BUCKET else end])
    return checksum


def release(database: Database) -> None:
    """Release the memory-mapped pages to the kernel so that the process's memory usage does not grow to the size of the file."""
    if isinstance(database.buffer, mmap.mmap) and hasattr(mmap, "MADV_DONTNEED"):
        database.buffer.madvise(mmap.MADV_DONTNEED)
