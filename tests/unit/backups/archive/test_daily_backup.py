"""The backup that the archive makes if nobody else does: the follower goes on beside it."""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path

import pytest

from backstay.backups.archive import service
from backstay.backups.archive.follower import Intervals
from backstay.backups.create.settings import BackupSettings
from backstay.etcd.connection_options import ConnectionOptions
from backstay.runtime.clock import SystemClock
from tests.support.backups.followed_cluster import CLUSTER, state_of
from tests.support.backups.sample_repository import SampleRepository

SECONDS = 30.0


def test_the_archive_is_not_opened_again_while_its_daily_backup_is_made(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    repo = SampleRepository(spill=tmp_path)
    repository, state = repo.repository(), state_of(repo, tmp_path / "state")
    begun, ended, followed = threading.Event(), threading.Event(), list[bool]()

    class Follower:
        def wants_backup(self) -> bool:
            return True

        def run(self, is_over: Callable[[], bool], _: object) -> None:
            assert begun.wait(SECONDS)
            followed.append(not is_over())
            ended.set()

    @contextmanager
    def opened_follower(*_: object, **__: object) -> Iterator[Follower]:
        yield Follower()

    def make_backup(*_: object, **__: object) -> None:
        begun.set()
        ended.wait(SECONDS)

    monkeypatch.setattr(service, "_RENEWED_AFTER", 0.0)
    monkeypatch.setattr(service, "opened_follower", opened_follower)
    monkeypatch.setattr(service._Backups, "make_beside", make_backup)
    job = service.ArchiveJob(
        BackupSettings(CLUSTER),
        lambda: nullcontext(repository),
        lambda _: state,
        ConnectionOptions.of(["localhost:2379"]),
        tmp_path,
        Intervals(poll=0.01),
    )
    service.keep_archive(
        job, ended.is_set, clock=SystemClock(), entropy=repo.entropy, report=lambda _: None, backed_up=lambda _: None
    )
    assert followed == [True]
