"""A test host that runs the change archive's batch writer, spool and uploader against a model cluster instead of a real etcd."""

import time
from collections.abc import Callable
from pathlib import Path

from backstay.backups.archive.batch_writer import Cutter, Tail
from backstay.backups.archive.root_backup import archive_directory, put_root
from backstay.backups.archive.spool import Spool
from backstay.backups.archive.uploader import Sender
from backstay.durable import LocalDisk
from backstay.repository.archive.moments import open_chosen
from backstay.repository.points.selection import choose
from backstay.repository.records import StoredRecord, record_of
from backstay.runtime.closeable import Closing
from tests.support.backups.followed_cluster import CLUSTER, REACH_SECONDS, state_of
from tests.support.backups.sample_repository import Cluster, SampleRepository, small_history


class Host(Closing):
    """A host that archives the changes of the model `cluster`. An archive batch fills up after about ten changes."""

    def __init__(self, directory: Path) -> None:
        self.place, self.cluster = SampleRepository(spill=directory), small_history()
        self.state = state_of(self.place, directory / "state")
        self.directory = archive_directory(self.state.directory, CLUSTER)
        self.directory.mkdir()
        self.back_up(self.cluster)
        self.start()

    def start(self) -> None:
        """Initialise the spool, uploader and batch writer as a newly started process would."""
        repository = self.place.repository()
        self.spool = Spool(self.directory, repository)
        self.sender = Sender(repository, self.spool, retry_seconds=0.02, check_seconds=0.02)
        self.cutter = Cutter(
            repository, self.state, CLUSTER, self.spool, self.sender,
            clock=self.place.clock, entropy=self.place.entropy, spill=self.place.spill, cut_bytes=400,
        )  # fmt: skip
        tail = self.cutter.last()
        assert tail is not None
        self.tail: Tail = tail

    def close(self) -> None:
        """Stop the uploader. Subsequent batches stay in the spool until `start` is called."""
        self.sender.close()

    def back_up(self, cluster: Cluster, *keys: str) -> None:
        """Take a backup from which the change archive can continue. `keys` lists the names of the database's encryption keys."""
        made, revision = self.place.back_up(cluster).manifest, cluster.revision
        put_root(LocalDisk(), self.directory, made.lineage, made.sequence, revision, above(cluster, revision - 1), keys)
        self.backed_up = revision

    def read(self, changes: int) -> None:
        """Apply `changes` writes to the model cluster and add them to the pending archive batch."""
        for _ in range(changes):
            self.cluster.put(b"key", b"%d" % self.cluster.revision)
        note = (int(self.place.now.timestamp()), self.cluster.revision)
        self.tail.add(above(self.cluster, self.tail.end.revision), [note], lambda _: {})

    def follow(self, changes: int) -> None:
        """Write `changes` changes to the cluster and read them as the archiver would. Then rebase the change archive on
        the latest backup.
        """
        self.read(changes)
        self.tail = self.cutter.rebased(self.tail)

    def cut(self) -> None:
        """Write an archive batch and wait until all batches have been uploaded to the repository."""
        self.cutter.cut(self.tail)
        self.until(lambda: not self.sender.waiting())

    def until(self, is_reached: Callable[[], bool]) -> None:
        """Wait for the uploader until `is_reached` returns true, and fail on timeout."""
        deadline = time.monotonic() + REACH_SECONDS
        while not is_reached():
            assert time.monotonic() < deadline, self.sender.problem
            self.cutter.follow_trust(self.tail)
            time.sleep(0.005)

    def lost(self) -> list[int]:
        """Return the revisions since the last backup that are missing from a restore to the latest revision."""
        repository, newest = self.place.repository(), self.cluster.revision
        chosen = choose(repository, self.place.catalogue().points, str(newest))
        there = {record.main for record in open_chosen(repository, chosen).everything()}
        return sorted({*range(self.backed_up + 1, newest + 1)} - there)


def above(cluster: Cluster, revision: int) -> list[StoredRecord]:
    """Return the cluster's key-value records that are newer than `revision`."""
    return [record for record in (record_of(*element) for element in cluster.elements()) if record.main > revision]
