"""A repository keeps its promises on every kind of store: found, filled, continued, verified, and given back."""

import random
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from datetime import timedelta
from pathlib import Path

import pytest

from backstay import errors
from backstay.backups.copy.transfer import copy_repository
from backstay.backups.restore.verify import verify
from backstay.backups.retention.object_lock import extend_locks, lock_point
from backstay.blobs import BlobStore, object_store, open_store
from backstay.blobs.interface import Content
from backstay.blobs.local import LocalStore
from backstay.blobs.wrappers.retry import RetryingStore
from backstay.errors import BackstayError
from backstay.policy.retention.policy import Policy, Rule
from backstay.repository.repository import open_repository
from backstay.runtime.clock import SystemClock
from backstay.snapshot.verification_level import Level
from backstay.telemetry import SilentProgress
from tests.support.backups.maintained_repository import MaintainedRepository
from tests.support.backups.sample_repository import SampleRepository, small_history
from tests.support.harness import peers
from tests.support.services.blob_servers import AzureServer, LockingS3Server, S3Server, SftpServer
from tests.support.services.google_stand_in import GoogleStandIn
from tests.support.services.memory_store import MemoryStore
from tests.support.services.metered_store import MeteredStore


@contextmanager
def memory(directory: Path) -> Iterator[BlobStore]:
    yield MemoryStore()


@contextmanager
def local(directory: Path) -> Iterator[BlobStore]:
    (directory / "place").mkdir()
    yield LocalStore(directory / "place")


@contextmanager
def wrapped(directory: Path) -> Iterator[BlobStore]:
    yield MeteredStore(RetryingStore(MemoryStore(), SystemClock(), random.Random(1)), SystemClock())


@contextmanager
def s3(directory: Path) -> Iterator[BlobStore]:
    with (
        S3Server(peers.tool("versitygw"), directory) as server,
        closing(open_store(server.location("repository"), server.environment)) as store,
    ):
        yield store


@contextmanager
def azure(directory: Path) -> Iterator[BlobStore]:
    with (
        AzureServer(peers.tool("azurite"), directory) as server,
        closing(open_store(server.location("repository"), server.environment)) as store,
    ):
        yield store


@contextmanager
def gcs(directory: Path) -> Iterator[BlobStore]:
    with (
        GoogleStandIn() as stand_in,
        closing(open_store(stand_in.location("repository"), stand_in.environment)) as store,
    ):
        yield store


@contextmanager
def sftp(directory: Path) -> Iterator[BlobStore]:
    with SftpServer(peers.tool("sshd"), directory) as server:
        location = server.location(server.directory("repository"))
        with closing(open_store(location, server.environment)) as store:
            yield store


@pytest.mark.extended
@pytest.mark.parametrize("opened", [memory, local, wrapped, s3, azure, gcs, sftp], ids=lambda opened: opened.__name__)
def test_backups_round_trip_through_every_store(
    opened: Callable[[Path], object], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """S3, Azure and Google offer conditional writes only for single requests, so large data files are written without one."""
    # As a large cluster's: its runs do not fit into one request.
    monkeypatch.setattr(object_store, "SINGLE_REQUEST_BYTES", 50_000)
    with opened(tmp_path) as store:  # type: ignore[attr-defined]
        repo, cluster = SampleRepository(store, spill=tmp_path), small_history()
        wanted = []
        for number in range(3):
            cluster.put(b"/registry/pods/%d" % number, random.Random(number).randbytes(100_000))
            repo.back_up(cluster)
            wanted.append(list(cluster.elements()))
        catalogue = repo.catalogue()
        assert [repo.elements(point) for point in catalogue.points] == wanted
        verified = verify(
            repo.repository(), catalogue, catalogue.points, Level.REBUILT,
            spill=tmp_path, entropy=repo.entropy, progress=SilentProgress(),
        )  # fmt: skip
        assert [each.reached for each in verified.points] == [Level.REBUILT] * 3
        assert verified.all_findings == ()
        near = MemoryStore()
        copy_repository(repo.repository(readable=False), near, progress=SilentProgress())
        # The place is lost, and comes back from its copy, although it goes away once more meanwhile.
        for blob in store.list():
            store.delete(blob.name)
        source = open_repository(near, ())
        with pytest.raises(BackstayError):
            copy_repository(source, Interrupted(store, puts=7), progress=SilentProgress())
        copy_repository(source, store, progress=SilentProgress())
        assert [repo.elements(point) for point in repo.catalogue().points] == wanted


@pytest.mark.extended
@pytest.mark.parametrize("opened", [memory, local, wrapped, s3, azure, gcs, sftp], ids=lambda opened: opened.__name__)
def test_points_are_marked_merged_and_swept_in_any_store(opened: Callable[[Path], object], tmp_path: Path) -> None:
    with opened(tmp_path) as store:  # type: ignore[attr-defined]
        repo, cluster = MaintainedRepository(store=store, spill=tmp_path), small_history()
        repo.now = SystemClock().now() - timedelta(hours=3)
        for number in range(5):
            cluster.put(b"/registry/pods/%d" % number, random.Random(number).randbytes(10_000))
            repo.back_up(cluster)
        points = repo.catalogue().points
        repo.expire([points[1], points[2]])
        assert repo.merge().rows == 1
        assert repo.sweep().removed == 0
        repo.now = SystemClock().now() + timedelta(seconds=2)
        swept = repo.sweep(grace=timedelta(0))
        assert swept.points == (points[1].id, points[2].id)
        assert swept.removed >= 5
        assert repo.run_names() == {run.name for point in repo.catalogue().points for run in point.runs}
        assert repo.assert_all_restore() == 3


class Interrupted(MeteredStore):
    """A store that is gone after so many puts."""

    def __init__(self, inner: BlobStore, *, puts: int) -> None:
        super().__init__(inner, SystemClock())
        self._puts = puts

    def put(self, name: str, content: Content, *, create_only: bool = True) -> int:
        if self.usage()["put"].calls == self._puts:
            raise errors.StorageUnreachable("gone")
        return super().put(name, content, create_only=create_only)


def test_object_lock_protects_objects_from_a_sweep(tmp_path: Path) -> None:
    policy = Policy((Rule.parse("1d:30d"),), timedelta(days=3), 1)
    with (
        LockingS3Server(peers.tool("versitygw"), tmp_path) as server,
        closing(open_store(server.location("repository", server.LOCKED), server.environment)) as store,
    ):
        repo, cluster = MaintainedRepository(spill=tmp_path, store=store), small_history()
        repo.now = SystemClock().now() - timedelta(hours=3)
        first = repo.back_up(cluster)
        done = lock_point(repo.repository(), first.manifest, policy, first.new_runs)
        assert done.is_supported
        assert (
            done.count == len(first.new_runs) + len(first.manifest.slots) + 3
        )  # the manifest, the description, the trust
        cluster.put(b"a", b"2")
        repo.memory = None
        repo.back_up(cluster)
        repo.expire(repo.catalogue().points[:1])
        repo.now = SystemClock().now() + timedelta(seconds=2)
        swept = repo.sweep(grace=timedelta(0))
        assert set(swept.locked) >= first.new_runs
        assert first.new_runs <= repo.run_names()
        assert repo.assert_all_restore() == 1
        assert extend_locks(repo.repository(), repo.catalogue().points, policy, now=repo.now).is_supported
