"""An in-memory model of an etcd cluster and a sample repository, for testing what backups store and restore.

    cluster = Cluster(); cluster.put(b"a", b"1"); cluster.compact(2)
    repo = SampleRepository(); point = repo.back_up(cluster)
    repo.elements(point.manifest) == list(cluster.elements())

`Cluster` is based only on etcd's semantics and is independent of the repository format. It implements `RecordSource`.
"""

import copy
import random
from collections.abc import Callable, Iterator, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path

from backstay.blobs.interface import BlobStore
from backstay.crypto.key_slots import identity_of
from backstay.crypto.object_encryption import EpochKey
from backstay.crypto.signatures import SigningKey
from backstay.formats import mvcc, schema
from backstay.formats.bbolt import build
from backstay.formats.hashkv import RecordPage, hash_kv
from backstay.formats.mvcc import KeyValue, RevisionKey
from backstay.repository.archive.history import Archived
from backstay.repository.description import Encryption
from backstay.repository.external_sort import RecordSorter, by_revision
from backstay.repository.lineage.catalogue import Catalogue, read_catalogue
from backstay.repository.lineage.manifest import FileFacts, HashFacts, Manifest
from backstay.repository.lineage.public_facts import NO_FACTS
from backstay.repository.points.draft import BackupDraft, CommittedPoint, Writer
from backstay.repository.points.incremental import BaseRule
from backstay.repository.points.reader import PointReader
from backstay.repository.points.source import classify
from backstay.repository.points.writer import back_up
from backstay.repository.points.writer_state import WriterMemory, decode_memory, encode_memory
from backstay.repository.repository import Founding, Repository, create, new_epoch, open_repository
from backstay.repository.trust.documents import TrustedRecipient, TrustedWriter
from backstay.runtime.clock import SystemClock
from backstay.snapshot.canonical import build_canonical
from backstay.telemetry import SilentProgress
from backstay.text.values import LeaseId, Revision
from tests.support.services.memory_store import MemoryStore

Element = tuple[bytes, bytes]
BEGIN = datetime(2026, 11, 25, tzinfo=UTC)
CANARY = b"canary-0f7c4b-never-in-clear"
PAGE_SIZE = 4096


def entropy_of(seed: int) -> Callable[[int], bytes]:
    """Return a deterministic random byte generator for `seed`."""
    return random.Random(seed).randbytes


class Cluster:
    """An in-memory model of etcd's keyspace. `compact_revision` is -1 until the first compaction."""

    def __init__(self) -> None:
        self.revision = 1
        self.compact_revision = -1
        self.leases: dict[int, int] = {}
        """The TTL in seconds of each lease, by lease ID."""
        self._records: dict[tuple[int, int], tuple[bool, KeyValue]] = {}
        self._newest: dict[bytes, KeyValue] = {}

    def copy(self) -> Cluster:
        """Return an independent copy of the cluster, as if restored from a snapshot."""
        return copy.deepcopy(self)

    def put(self, key: bytes, value: bytes, lease: int = 0) -> None:
        """Write one key in a new revision."""
        self.write([(key, value)], lease)

    def delete(self, *keys: bytes) -> None:
        """Delete the given keys in one revision. The revision does not change if none of them exists."""
        self.write([(key, None) for key in keys if key in self._newest])

    def write(self, changes: Sequence[tuple[bytes, bytes | None]], lease: int = 0) -> None:
        """Apply `changes` in one transaction. Each change is a (key, value) pair, where a value of `None` deletes the key."""
        if not changes:
            return
        self.revision += 1
        for sub, (key, value) in enumerate(changes):
            before = self._newest.get(key)
            if value is None:
                self._newest.pop(key, None)
                self._records[self.revision, sub] = (True, KeyValue(key))
                continue
            create = before.create_revision if before is not None else self.revision
            version = before.version + 1 if before is not None else 1
            item = KeyValue(key, create, self.revision, version, value, lease)
            self._newest[key] = item
            self._records[self.revision, sub] = (False, item)

    def compact(self, revision: int, *, keeps_tombstones: bool = True, share: float = 1.0) -> None:
        """Compact at `revision`. A `share` below 1 simulates an unfinished compaction by removing only that fraction of
        the obsolete records, oldest first.
        """
        self.compact_revision = revision
        newest: dict[bytes, tuple[int, int]] = {}
        for at, (_, item) in self._records.items():
            if at[0] <= revision:
                newest[item.key] = at
        going = [
            at
            for at, (tombstone, item) in self._records.items()
            if at[0] <= revision
            and (newest[item.key] != at or (tombstone and not (keeps_tombstones and at[0] == revision)))
        ]
        for at in going[: round(share * len(going))]:
            del self._records[at]

    def require_unchanged(self) -> None:
        """Do nothing, because the in-memory cluster is changed only by the test."""

    def elements(self, start: int = 0) -> Iterator[Element]:
        """Yield the contents of the `key` bucket, starting at revision `start`."""
        for (main, sub), (tombstone, item) in self._records.items():
            if main >= start:
                yield mvcc.encode_revision(RevisionKey(main, sub, tombstone)), mvcc.encode_key_value(item)

    def live(self) -> dict[bytes, bytes]:
        """Return the current value of every existing key."""
        return {key: item.value for key, item in self._newest.items()}

    def entries(self) -> Iterator[tuple[bytes, bytes, bytes]]:
        """Yield (bucket, key, value) tuples for all buckets other than `key`. Each bucket starts with a tuple whose key
        and value are empty.
        """
        contents: dict[bytes, list[Element]] = {name: [] for name in schema.BUCKETS if name != schema.KEY}
        contents[schema.META].append((schema.CONSISTENT_INDEX, schema.encode_u64(self.revision + 10)))
        if self.compact_revision >= 0:
            marker = mvcc.encode_revision(RevisionKey(self.compact_revision, 0))
            contents[schema.META] += [(schema.SCHEDULED_COMPACT, marker), (schema.FINISHED_COMPACT, marker)]
        for lease, ttl in self.leases.items():
            contents[schema.LEASE].append(schema.encode_lease(schema.Lease(LeaseId(lease), ttl)))
        for name in sorted(contents):
            yield name, b"", b""
            for key, value in sorted(contents[name]):
                yield name, key, value

    def hash_kv(self) -> int:
        """Return the HashKV at the latest revision."""

        def pages() -> Iterator[RecordPage]:
            for key, value in self.elements():
                yield RecordPage(key + value, [(0, 0, len(key), len(key) + len(value))])

        return hash_kv(pages, Revision(self.revision), Revision(self.compact_revision)).hash

    def file(self, path: Path) -> Path:
        """Write the cluster to a bbolt database file at `path` and return the path."""
        groups: dict[bytes, list[Element]] = {schema.KEY: list(self.elements())}
        for name, key, value in self.entries():
            group = groups.setdefault(name, [])
            if key:
                group.append((key, value))
        pages: list[bytes] = []
        built = build(sorted(groups.items()), pages.extend, page_size=PAGE_SIZE)
        path.write_bytes(built.meta_pages + b"".join(pages))
        return path


class SetClock(SystemClock):
    """A clock whose time is set manually."""

    time = BEGIN

    def now(self) -> datetime:
        return self.time


class SampleRepository:
    """A test repository with its operator, recovery, signing and root keys. It has a simulated clock, shared with the
    default blob store, that advances with each backup.
    """

    def __init__(
        self,
        store: BlobStore | None = None,
        *,
        seed: int = 1,
        plaintext: bool = False,
        spill: Path | None = None,
    ) -> None:
        self.clock = SetClock()
        self.store = store if store is not None else MemoryStore(self.clock)
        self.entropy = entropy_of(seed)
        self.operator, self.recovery = identity_of(self.entropy(32)), identity_of(self.entropy(32))
        self.writer, self.root = SigningKey(self.entropy(32)), SigningKey(self.entropy(32))
        self.spill = spill if spill is not None else Path("/tmp")
        recipients = (
            TrustedRecipient(self.operator.public, "operator"),
            TrustedRecipient(self.recovery.public, "recovery", offline=True),
        )
        create(
            self.store,
            Founding(
                Encryption.PLAINTEXT if plaintext else Encryption.SEALED,
                () if plaintext else recipients,
                (TrustedWriter(self.writer.public, "host"),),
                self.root,
            ),
            now=self.now,
            entropy=self.entropy,
        )
        self.epoch: EpochKey | None = None if plaintext else new_epoch(self.now, self.entropy)
        self.memory: WriterMemory | None = None
        self.described = {"kind": "test"}
        self.cluster = "prod"
        self.public = NO_FACTS
        self.tags: tuple[str, ...] = ()
        self.archived: Callable[[WriterMemory, int], Archived | None] = lambda memory, revision: None
        """A callback that returns the archive batches written since the host's last backup."""

    @property
    def now(self) -> datetime:
        """The current simulated time."""
        return self.clock.time

    @now.setter
    def now(self, time: datetime) -> None:
        self.clock.time = time

    def repository(self, *, readable: bool = True) -> Repository:
        """Open a new handle to the repository."""
        return open_repository(self.store, (self.operator,) if readable else ())

    def begin_day(self) -> None:
        """Replace the host's daily key with a new one."""
        self.epoch = new_epoch(self.now, self.entropy)

    def of_host(self) -> Repository:
        """Open the repository with only the daily key, as the backup host would."""
        assert self.epoch is not None
        repository = self.repository(readable=False)
        repository.add_key(self.epoch)
        return repository

    def catalogue(self) -> Catalogue:
        """Read and validate the catalogue of backups."""
        return read_catalogue(self.repository()).require_intact()

    def commit(
        self, cluster: Cluster, *, rule: BaseRule | None = None, store: BlobStore | None = None, seed: int | None = None
    ) -> CommittedPoint:
        """Take a backup without a private key, as a backup host would. The writer's local state is not updated."""
        repository = open_repository(store if store is not None else self.store, ())
        classification = classify(cluster)
        built = build_canonical(
            cluster.entries(), (element for _, element in classification.kept(cluster)), page_size=PAGE_SIZE
        )
        return back_up(
            repository,
            cluster,
            classification,
            BackupDraft(
                self.cluster,
                FileFacts(built.pages_sha256, built.size, built.page_size, built.hash),
                HashFacts(cluster.hash_kv(), cluster.revision, cluster.compact_revision),
                self.described,
                tags=self.tags,
                public=self.public,
                archived=self.archived,
            ),
            self.memory,
            Writer(
                self.writer,
                self.epoch,
                self.now,
                self.entropy if seed is None else entropy_of(seed),
                self.spill,
                SilentProgress(),
                rule or BaseRule(),
            ),
        )

    def back_up(self, cluster: Cluster, *, rule: BaseRule | None = None) -> CommittedPoint:
        """Take a backup and advance the clock by 15 minutes. The writer's local state is encoded and decoded again, as
        if it had been saved to disk.
        """
        committed = self.commit(cluster, rule=rule)
        self.memory = decode_memory(b"".join(encode_memory(committed.memory)), "memory")
        self.now += timedelta(minutes=15)
        return committed

    def reader(self, manifest: Manifest) -> PointReader:
        """Open a backup for reading with the operator's private key."""
        return PointReader(self.repository(), manifest)

    def elements(self, manifest: Manifest) -> list[Element]:
        """Return the contents of a backup's `key` bucket in revision order."""
        with RecordSorter(by_revision, self.spill, self.entropy, part_bytes=20_000) as records:
            for record in self.reader(manifest).everything():
                records.add(record)
            return [record.element for record in records]

    def live(self, manifest: Manifest) -> dict[bytes, bytes]:
        """Return the keys that exist in a backup, with their values."""
        return {
            record.key: mvcc.decode_key_value(record.value).value
            for record in self.reader(manifest).state()
            if not record.tombstone
        }


def normalised(cluster: Cluster) -> list[Element]:
    """Return the contents that the cluster's `key` bucket will have once any compaction in progress has finished."""
    finished = cluster.copy()
    if finished.compact_revision >= 0:
        keeps = any(
            len(key) == mvcc.TOMBSTONE_KEY_SIZE and int.from_bytes(key[:8], "big") == finished.compact_revision
            for key, _ in finished.elements()
        )
        finished.compact(finished.compact_revision, keeps_tombstones=keeps)
    return list(finished.elements())


def small_history(seed: int = 5) -> Cluster:
    """Return a cluster with about two dozen revisions that cover sub-revisions, tombstones, leases, binary keys and
    empty values.
    """
    source, cluster = random.Random(seed), Cluster()
    cluster.put(b"/registry/secrets/default/one", CANARY)
    cluster.leases[0x1234] = 60
    cluster.put(b"/leased", b"x", 0x1234)
    cluster.write([(b"a", b"1"), (b"a/b", b""), (b"\0\xff", bytes(range(256))), (b"gone", b"y")])
    for number in range(12):
        cluster.put(b"a", source.randbytes(40) + CANARY)
        if number % 4 == 3:
            cluster.delete(b"gone")
            cluster.put(b"gone", b"again")
    cluster.delete(b"gone")
    cluster.compact(8)
    return cluster
