"""Builds the canonical file of a point, and compares it with the facts that the backup recorded.

`restore` passes a sink that writes the file; `verify` passes none. All records are read, decrypted, merged, checked by digests and
sorted by revision. The SHA-256 of the built pages, etcd's HASH and HashKV must then be the recorded ones.

If retention has dropped the history of a point, the file is built from its state, as if the source had been compacted at the
revision of the point. The digests prove its records and the other buckets. The recorded hashes are not compared, because they
belong to a file with the history.

An older revision is built from the records up to it, after the digest of all records was checked. A newer revision from the
archive is built in the same way. The other buckets are those of the point, because nothing stores a history of them. If a lease has
expired since that revision, it is created again: keys that are attached to a missing lease would never expire.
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
    """The file, and HashKV of its records."""

    file: CanonicalFile
    hash_kv: int
    records: int
    keys: int
    missing_revisions: int
    """Main revisions above the compact revision without a record; 0 in a sound store."""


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
    """Build the file of `point`, at a `revision` of its history if one is given.

    With `is_read_back`, the caller reads the written file back and compares its SHA-256 with the recorded one.
    Raises `PointNotFound` for another revision, `PointUnproven` for any difference, and the errors of reading.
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
                # The SHA-256 of a promised file proves the records. Only a verification also tests the recorded digests.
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
    """Like `rebuild`, and write the pages to `file`. Nothing is proven until the caller has read the `SnapshotFile` back."""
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
    """The elements of bucket `key`. They can be iterated once; `hash_kv` and `recent` are valid after that."""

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
    """Does the same as `sorted_point`, without the Rust extension."""
    leases: set[int] = set()
    compact_revision = point.facts.compact_revision
    survivors, records = _Survivors(compact_revision), stack.enter_context(RecordSorter(by_revision, spill, entropy))
    for record in _up_to(at, point.everything(), leases if at != point.facts.revision else None):
        survivors.see(record)
        records.add(record)
    return _Sorted(records, survivors, HashFeed(Revision(at), Revision(compact_revision), None, CURRENT_RULE)), leases


def _entries_at(point: PointReader, at: int, leases: Set[int]) -> Iterable[BucketElement]:
    """The elements of all buckets except `key`."""
    if point.manifest.is_state_only:
        return compacted_entries(point.entries(), at)
    return point.entries() if at == point.facts.revision else _with_leases(point.entries(), leases, point.granted)


def _compare(point: PointReader, built: CanonicalFile, hash_kv: int) -> None:
    """Raise `PointUnproven` unless the file matches the recorded facts."""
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
    """The records up to revision `at`. Adds the leases that keys have at this revision to `leases`, unless `leases` is None."""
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
    """The elements of the other buckets, and a lease for each of `attached` that is not among them.

    `granted` are the seconds that leases were granted for, as far as they are known.
    """
    found = {(entry.bucket, entry.key): entry for entry in entries}
    found.setdefault((schema.LEASE, b""), BucketElement(schema.LEASE, b"", b""))
    for lease in attached - {0}:
        seconds = granted.get(lease, MISSING_LEASE_SECONDS)
        key, value = schema.encode_lease(schema.Lease(LeaseId(lease), seconds))
        found.setdefault((schema.LEASE, key), BucketElement(schema.LEASE, key, value))
    return (found[name] for name in sorted(found))


class _Survivors:
    """Finds the records that HashKV leaves out. Pass all records to `see`, sorted by key, before you call `counts`.

    At or below the compact revision, a record counts only if it is the newest of its key and a put. If no key exists at all,
    every record counts (formats.hashkv).
    """

    def __init__(self, compact_revision: int) -> None:
        self._compact = compact_revision
        self._previous: StoredRecord | None = None
        self._superseded: set[tuple[int, int]] = set()
        self._mains: set[int] = set()
        self.live = 0
        """How many keys exist."""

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
        """How many main revisions above the compact revision have a record."""
        return len(self._mains)


class _Sorted:
    """The elements of bucket `key`. Iterating also computes HashKV from the records that count."""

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
