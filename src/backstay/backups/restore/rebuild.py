"""Build the canonical database file of a backup and compare it with the hashes recorded at backup time.

`restore` passes a sink that writes the file, while `verify` discards the output. All key-value records are read,
decrypted, merged and sorted by revision. The SHA-256 of the resulting pages, etcd's HASH and HashKV must match the
recorded values.

If retention has dropped the backup's revision history, the file is built as if etcd had been compacted at the backup's
revision. The records and the other buckets are verified by their digests. The recorded hashes are not compared because
they describe a file that includes the history.

To build an older revision, or a newer one from the change archive, the records are verified and those up to that
revision are used. The other buckets are taken from the backup because no history is stored for them. Leases that have
expired since that revision are recreated, because keys attached to a missing lease would never expire.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Set
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from backstay import errors
from backstay.crypto.object_encryption import ObjectClass
from backstay.durable import DurableFile
from backstay.repository.records import BucketElement, StoredRecord
from backstay.repository.repository import Entropy
from backstay.snapshot.canonical import CanonicalFile, Element, SnapshotFile, build_canonical
from backstay.telemetry import Progress, SilentProgress
from backstay.text.values import LeaseId, Revision
lazy from backstay.durable.writeback import Flushing
lazy from backstay.formats import mvcc, schema
lazy from backstay.formats.hashkv import CURRENT_RULE, HashFeed
lazy from backstay.repository.external_sort import RecordSorter, by_revision
lazy from backstay.repository.points.merge import compacted_entries
lazy from backstay.repository.points.native_records import sorted_point
lazy from backstay.repository.points.reader import PointReader, VerifyingReader
lazy from backstay.runtime import native
lazy from backstay.snapshot.restore.leases import MISSING_LEASE_SECONDS

_BATCH = 256


@dataclass(frozen=True, slots=True)
class Rebuilt:
    """The rebuilt database file, with its HashKV and record counts."""

    file: CanonicalFile
    hash_kv: int
    records: int
    keys: int
    missing_revisions: int
    """The number of main revisions above the compact revision that have no record. This is 0 for an intact database."""


def rebuild(
    point: PointReader,
    *,
    spill: Path,
    entropy: Entropy,
    progress: Progress,
    sink: Callable[[list[bytes]], None] | None = None,
    revision: int | None = None,
    is_read_back: bool = False,
) -> Rebuilt:
    """Build the database file of a backup, optionally at a specific `revision`.

    If `is_read_back` is set, the caller must read the written file back and compare its SHA-256 with the recorded one.
    Raise `PointNotFound` if the backup does not contain the revision, or `PointUnproven` on any mismatch. Read errors
    are propagated.
    """
    point.require_revision(revision)
    facts = point.facts
    at = facts.revision if revision is None else revision
    is_promised = at == facts.revision and not point.manifest.is_state_only
    is_verification = isinstance(point, VerifyingReader)
    read = (run.size for run in point.manifest.runs if run.kind is not ObjectClass.COMPANIONS)
    progress.begin("reading backup data", sum(read))
    with ExitStack() as stack:
        with point.watched(progress.advance):
            found = None
            if native.absent is None:
                # Skip the record digests if the whole file will be compared with its recorded SHA-256, because that
                # hash covers the records too. An explicit verification still checks both.
                is_digested = point.has_digest and (not is_promised or is_verification)
                found = sorted_point(point, at, spill, entropy, SilentProgress(), stack, is_digested=is_digested)
            records, leases = found or _sorted(point, at, spill, entropy, stack)
        progress.begin("building the database file", facts.file.size)
        built = build_canonical(
            _entries_at(point, at, leases),
            records,
            page_size=facts.file.page_size,
            sink=_counted(sink, progress),
            promised=facts.file.pages_sha256 if is_promised and is_read_back else "",
        )
        if is_promised:
            _compare(point, built, records.hash_kv)
        if is_verification:
            point.require_revisions(records.recent)
        floor = max(facts.compact_revision, 1)
        return Rebuilt(built, records.hash_kv, records.count, records.keys, max(0, at - floor) - records.recent)


@contextmanager
def rebuilt_into(
    file: DurableFile,
    point: PointReader,
    *,
    spill: Path,
    entropy: Entropy,
    progress: Progress,
    revision: int | None,
    is_scratch: bool = False,
) -> Iterator[tuple[Rebuilt, SnapshotFile]]:
    """Rebuild the database like `rebuild` and write its pages to `file`. The result is not verified until the caller
    has read the `SnapshotFile` back.
    """
    snapshot = SnapshotFile(file, point.facts.file.page_size)
    has_recorded_size = revision in (None, point.facts.revision) and not point.manifest.is_state_only
    with snapshot.follow(point.facts.file.size) as read_back:
        with Flushing(file, is_scratch=is_scratch) as flushing:

            def write(pages: list[bytes]) -> None:
                flushing.write(pages)
                if has_recorded_size:
                    read_back.advance(file.size)

            rebuilt = rebuild(
                point, spill=spill, entropy=entropy, progress=progress, sink=write, revision=revision, is_read_back=True
            )
        yield rebuilt, snapshot


class _Records(Protocol):
    """The elements of the `key` bucket. They can be iterated only once, and `hash_kv` and `recent` are valid afterwards."""

    def __iter__(self) -> Iterator[Element]: ...
    @property
    def count(self) -> int: ...
    @property
    def keys(self) -> int: ...
    @property
    def hash_kv(self) -> int: ...
    @property
    def recent(self) -> int: ...


def _sorted(point: PointReader, at: int, spill: Path, entropy: Entropy, stack: ExitStack) -> tuple[_Records, set[int]]:
    """Sort the backup's records by revision. This is the pure-Python fallback for `sorted_point`."""
    leases: set[int] = set()
    compact_revision = point.facts.compact_revision
    survivors, records = _Survivors(compact_revision), stack.enter_context(RecordSorter(by_revision, spill, entropy))
    for record in _up_to(at, point.everything(), leases if at != point.facts.revision else None):
        survivors.see(record)
        records.add(record)
    return _Sorted(records, survivors, HashFeed(Revision(at), Revision(compact_revision), None, CURRENT_RULE)), leases


def _entries_at(point: PointReader, at: int, leases: Set[int]) -> Iterable[BucketElement]:
    """Return the elements of all buckets other than `key` for the database at revision `at`."""
    if point.manifest.is_state_only:
        return compacted_entries(point.entries(), at)
    return point.entries() if at == point.facts.revision else _with_leases(point.entries(), leases, point.granted)


def _compare(point: PointReader, built: CanonicalFile, hash_kv: int) -> None:
    """Raise `PointUnproven` unless the file matches the size and hashes recorded in the backup."""
    facts = point.facts
    for what, got, wanted in (
        ("SHA-256 of the pages", built.pages_sha256, facts.file.pages_sha256),
        ("size", built.size, facts.file.size),
        ("HASH", built.hash, facts.file.hash),
        ("HashKV", hash_kv, facts.hash_kv.hash),
    ):
        if got != wanted:
            raise errors.PointUnproven(
                f"the file restored from backup {point.manifest.id} differs from the original",
                where=point.manifest.where,
                why=f"its {what} is {got} instead of {wanted}",
            )


def _up_to(at: int, records: Iterable[StoredRecord], leases: set[int] | None) -> Iterator[StoredRecord]:
    """Yield the records up to revision `at`. If `leases` is not None, add to it the leases that are attached to keys at
    that revision.
    """
    newest: StoredRecord | None = None
    for record in records:
        if record.main > at:
            continue
        if leases is not None and newest is not None and newest.key != record.key:
            leases.add(_lease_of(newest))
        newest = record
        yield record
    if leases is not None and newest is not None:
        leases.add(_lease_of(newest))


def _lease_of(record: StoredRecord) -> int:
    return 0 if record.tombstone else mvcc.decode_key_value(record.value).lease


def _with_leases(
    entries: Iterable[BucketElement], attached: Set[int], granted: Mapping[int, int]
) -> Iterator[BucketElement]:
    """Return the elements of all buckets other than `key`. `attached` contains the IDs of the leases that keys are
    attached to, and any of these that are missing are added to the lease bucket.

    `granted` maps lease IDs to their TTL in seconds, where known.
    """
    found = {(entry.bucket, entry.key): entry for entry in entries}
    found.setdefault((schema.LEASE, b""), BucketElement(schema.LEASE, b"", b""))
    for lease in attached - {0}:
        seconds = granted.get(lease, MISSING_LEASE_SECONDS)
        key, value = schema.encode_lease(schema.Lease(LeaseId(lease), seconds))
        found.setdefault((schema.LEASE, key), BucketElement(schema.LEASE, key, value))
    return (found[name] for name in sorted(found))


class _Survivors:
    """Determines which records etcd's HashKV excludes. Before calling `counts`, pass all records to `see` in key order.

    Among the records at or below the compact revision, HashKV includes only the newest record of each key, and only if
    it is a put. As an exception, it includes every record if the database has no live keys (see `formats.hashkv`).
    """

    def __init__(self, compact_revision: int) -> None:
        self._compact = compact_revision
        self._previous: StoredRecord | None = None
        self._superseded: set[tuple[int, int]] = set()
        self._mains: set[int] = set()
        self.live = 0
        """The number of live keys."""

    def see(self, record: StoredRecord) -> None:
        previous = self._previous
        if previous is not None and previous.key == record.key:
            self.live -= not previous.tombstone
            if previous.main <= self._compact:
                self._superseded.add((previous.main, previous.sub))
        self.live += not record.tombstone
        if record.main > max(self._compact, 1):
            self._mains.add(record.main)
        self._previous = record

    def counts(self, record: StoredRecord) -> bool:
        if record.main > self._compact or not self.live:
            return True
        return not record.tombstone and (record.main, record.sub) not in self._superseded

    @property
    def recent(self) -> int:
        """The number of distinct revisions after the compact revision for which there is at least one record.
        Sub-revisions are not counted separately.
        """
        return len(self._mains)


class _Sorted:
    """The sorted elements of the `key` bucket. HashKV is computed during iteration."""

    def __init__(self, records: RecordSorter, survivors: _Survivors, feed: HashFeed) -> None:
        self._records, self._survivors, self._feed = records, survivors, feed
        self.count, self.keys = records.count, survivors.live

    @property
    def hash_kv(self) -> int:
        return self._feed.result().hash

    @property
    def recent(self) -> int:
        return self._survivors.recent

    def __iter__(self) -> Iterator[Element]:
        parts: list[bytes] = []
        spans: list[tuple[int, int, int, int]] = []
        at = 0
        for record in self._records:
            element = record.element
            if self._survivors.counts(record):
                key_size = len(element[0])
                end = at + key_size + len(element[1])
                spans.append((0, at, at + key_size, end))
                parts += element
                at = end
                if len(spans) == _BATCH:
                    self._feed.feed(b"".join(parts), spans)
                    parts, spans, at = [], [], 0
            yield element
        self._feed.feed(b"".join(parts), spans)


def _counted(sink: Callable[[list[bytes]], None] | None, progress: Progress) -> Callable[[list[bytes]], None]:
    def take(pages: list[bytes]) -> None:
        if sink is not None:
            sink(pages)
        progress.advance(sum(map(len, pages)))

    return take
