"""Helpers for archiving a cluster's changes while a test writes to it, and for checking point-in-time restores.

Example:

    with followed(repository, state, etcd.endpoint, tmp_path) as following:
        client.kv.put(b"a", b"1")
        following.reach(client)  # Wait until all changes are in the repository.
"""

import os
import random
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from backstay.backups.archive.follower import Follower, FollowerStatus, Intervals
from backstay.backups.archive.service import opened_follower
from backstay.backups.archive.spool import MOST_BYTES
from backstay.backups.create.create import BackupReport, BackupTarget, create_backup
from backstay.backups.create.host_state import WriterState
from backstay.backups.create.live_snapshot import read_cluster
from backstay.backups.create.settings import BackupOptions, BackupSettings
from backstay.backups.restore.temporary_snapshot import open_private
from backstay.blobs.local import LocalStore
from backstay.crypto.object_encryption import SALT_SIZE
from backstay.crypto.signatures import SigningKey
from backstay.durable import LocalDisk
from backstay.etcd import Client, ConnectionOptions
from backstay.formats.hashkv import rule_of
from backstay.repository import object_names
from backstay.repository.archive.batches import Sealing, open_batch, write_batch
from backstay.repository.archive.history import Archived
from backstay.repository.archive.moments import open_chosen
from backstay.repository.archive.notes import Notes
from backstay.repository.archive.timeline import Timeline
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.points.draft import CommittedPoint
from backstay.repository.points.selection import choose
from backstay.repository.points.writer_state import WriterMemory
from backstay.repository.records import record_of
from backstay.repository.repository import Repository
from backstay.repository.trust.documents import TrustedWriter
from backstay.repository.trust.update import put_trust
from backstay.runtime.clock import SystemClock
from backstay.snapshot.hash import hash_kv_at
from backstay.telemetry import SilentProgress
from backstay.text.values import Revision
from tests.support.backups.sample_repository import Cluster, SampleRepository

CLUSTER = "prod"
QUICK = Intervals(poll=0.1, watch_overdue=0.1, batch=0.4, retry=0.1, between_backups=0.0)
REACH_SECONDS = 60.0


def local_place(directory: Path) -> SampleRepository:
    """Create a test repository on the local disk. Its objects get their modification times from the system clock, which
    the archiver also uses.
    """
    (directory / "place").mkdir()
    return SampleRepository(LocalStore(directory / "place"), spill=directory)


def state_of(repo: SampleRepository, directory: Path, key: SigningKey | None = None) -> WriterState:
    """Create the state directory of a host that is allowed to write to `repo`. If `key` is given, the host uses it as
    its own signing key.
    """
    if key is not None:
        writers = (*repo.repository().trust.writers, TrustedWriter(key.public, directory.name))
        put_trust(repo.repository(), repo.root, now=repo.now, writers=writers)
    state = WriterState(directory, repo.repository().id, LocalDisk())
    state.found(key or repo.writer, (repo.root.public,))
    return state


class FollowerThread:
    """Runs a change archive `Follower` in a background thread."""

    def __init__(self, follower: Follower, state: WriterState) -> None:
        self.follower, self.state = follower, state
        self.is_over = threading.Event()
        self.statuses: list[FollowerStatus] = []
        self._thread = threading.Thread(target=self._run, name="following", daemon=True)
        self._failure: BaseException | None = None
        self._thread.start()

    def reach(self, client: Client, *, more: int = 0) -> int:
        """Wait until all changes up to the current revision plus `more` are stored in the repository, and return that revision."""
        wanted = int(client.kv.range(b"nobody").header.revision) + more
        self.until(lambda status: status.stored >= wanted)
        return wanted

    def until(self, is_reached: Callable[[FollowerStatus], bool]) -> FollowerStatus:
        """Wait until the archiver reports a status that satisfies `is_reached`, and return that status."""
        deadline = time.monotonic() + REACH_SECONDS
        seen = len(self.statuses)
        while time.monotonic() < deadline:
            if self._failure is not None:
                raise self._failure
            for status in self.statuses[seen:]:
                seen += 1
                if is_reached(status):
                    return status
            time.sleep(0.02)
        raise AssertionError(f"the follower did not get there: {self.statuses[-1:]}")

    def stop(self) -> None:
        """Stop the archiver gracefully and re-raise any exception from its thread."""
        self.is_over.set()
        self._thread.join()
        if self._failure is not None:
            raise self._failure

    def _run(self) -> None:
        try:
            self.follower.run(self.is_over.is_set, self.statuses.append)
        except BaseException as problem:
            self._failure = problem


@contextmanager
def followed(
    repository: Repository,
    state: WriterState,
    endpoints: str,
    spill: Path,
    *,
    most_bytes: int = MOST_BYTES,
    intervals: Intervals = QUICK,
) -> Iterator[FollowerThread]:
    """Archive the changes of the etcd at `endpoints` for the duration of the block."""
    options, clock = ConnectionOptions.of(endpoints.split(",")), SystemClock()

    def back_up(differs: str) -> None:
        back_up_live(repository, state, options, spill, clock, differs=differs, waits_for_archive=False)

    with opened_follower(
        repository,
        state,
        CLUSTER,
        options,
        back_up,
        clock=clock,
        entropy=os.urandom,
        spill=spill,
        intervals=intervals,
        most_bytes=most_bytes,
    ) as follower:
        following = FollowerThread(follower, state)
        try:
            yield following
        finally:
            following.stop()


def hash_of(repository: Repository, at: str, revision: int, compact: int, version: str, spill: Path) -> int:
    """Return the HashKV of the restore point `at`, as etcd `version` would report it after compacting at revision `compact`."""
    chosen = choose(repository, read_catalogue(repository).points, at)
    opened = open_private(
        open_chosen(repository, chosen), spill, entropy=os.urandom, progress=SilentProgress(), revision=chosen.revision
    )
    with opened.store as store:
        assert store.revision == revision
        return hash_kv_at(store, Revision(revision), Revision(compact), rule_of(version)).hash


def archived(repository: Repository) -> int:
    """Return the latest revision that can be restored from the change archive, or 0 if there is none."""
    points = read_catalogue(repository).points
    return max((window.end for window in Timeline(repository, points).windows), default=0)


@contextmanager
def written(endpoint: str) -> Iterator[None]:
    """Write to etcd about 200 times per second in a background thread for the duration of the block."""
    is_over = threading.Event()

    def write() -> None:
        source = random.Random(1)
        with Client(ConnectionOptions.of([endpoint])) as client:
            while not is_over.wait(0.004):
                client.kv.put(b"/registry/pods/%d" % source.randrange(50), source.randbytes(100))

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()


class BatchWriter:
    """Writes archive batches for a model cluster in the same way as the archiver, without a real etcd."""

    def __init__(self, repo: SampleRepository, point: CommittedPoint) -> None:
        self._place, self._point = repo, point
        self.end, self.before = point.facts.revision, ""
        self.names: list[str] = []
        repo.archived = self._archived

    def cut(self, cluster: Cluster, *, key: SigningKey | None = None, seconds: Sequence[tuple[int, int]] = ()) -> str:
        """Store an archive batch with all changes since the previous batch, and return its name."""
        place, manifest = self._place, self._point.manifest
        records = sorted(
            each for each in map(record_of, *zip(*cluster.elements(), strict=True), strict=True) if each.main > self.end
        )
        notes = Notes(
            manifest.lineage,
            self.end,
            cluster.revision,
            self.before,
            manifest.sequence,
            len(records),
            tuple(seconds),
            {},
        )
        sealing = Sealing(place.repository().id, place.epoch, key or place.writer)
        salt = place.entropy(SALT_SIZE)
        with write_batch(records, notes, sealing, salt=salt, spill=place.spill) as written:
            name = notes.batch_name(len(self.names) + 1, written.sha256)
            place.store.put(name, written.content)
            self.end, self.before = cluster.revision, written.sha256
        self.names.append(name)
        return name

    def _archived(self, memory: WriterMemory, revision: int) -> Archived | None:
        if self.end < revision:
            return None
        repository = self._place.repository()
        sizes = {blob.name: blob.size for blob in self._place.store.list(object_names.RUNS)}
        batches = [open_batch(repository, name, sizes[name]) for name in self.names]
        return Archived(batches)


def back_up_live(
    repository: Repository, state: WriterState, etcd: ConnectionOptions, scratch: Path, clock, **options
) -> BackupReport:
    """Take one backup of a running etcd, passing `options` to `BackupOptions`."""
    target, taken = BackupTarget(repository, state, BackupSettings(CLUSTER), clock, os.urandom), clock.now()
    with read_cluster(etcd, scratch, state=None, clock=clock, progress=SilentProgress()) as source:
        return create_backup(target, source, BackupOptions(taken=taken, **options), SilentProgress())
