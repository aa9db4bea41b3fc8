"""Scheduled backups get their room first: before the archive and extra backups, also those of another cluster on the disk."""

import os
import shutil
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from backstay import errors
from backstay.backups.archive.follower import FollowerStatus
from backstay.backups.archive.service import ArchiveJob, keep_archive
from backstay.backups.create.settings import BackupSettings
from backstay.backups.room.spare_room import backup_folders_near, require_spare_room_for_file
from backstay.etcd import Client, ConnectionOptions
from backstay.policy.plain_retention import Retention
from backstay.policy.retention.policy import DAY
from backstay.resolve.repositories import Access, opened_repository, state_of
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import wait_until
from backstay.telemetry import SilentReporter
from tests.support.backups.followed_cluster import QUICK
from tests.support.backups.timer_hosts import TimerHosts, timer_hosts
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers

MIB = 1 << 20
SetFree = Callable[[Path, int], None]


@pytest.fixture
def set_free(monkeypatch: pytest.MonkeyPatch) -> SetFree:
    free: dict[Path, int] = {}
    monkeypatch.setattr("backstay.durable.free_space.free_bytes", lambda path: free.get(path, 1 << 40))
    return free.__setitem__


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[tuple[TimerHosts, Client]]:
    """The hosts are so deep that the repositories of other tests are not near."""
    monkeypatch.setattr("backstay.cluster.etcd_binary.USUAL_PLACES", ())
    (tmp_path / "share").mkdir()
    with (
        EtcdProcess(peers.newest(), tmp_path / "etcd") as etcd,
        Client(ConnectionOptions.of([etcd.endpoint])) as client,
        timer_hosts(tmp_path / "share/hosts") as hosts,
    ):
        client.kv.put(b"/key", b"value")
        hosts.set_up(["--endpoints", etcd.endpoint])
        yield hosts, client


def add_backup(folder: Path, name: str, size: int) -> None:
    (folder / name).parent.mkdir(parents=True, exist_ok=True)
    (folder / name).touch()
    os.truncate(folder / name, size)


def add_other_cluster(repository: Path) -> None:
    add_backup(repository, f"runs/{'0' * 16}/base/2027/01/01/{'0' * 16}-{'0' * 64}", 100 * MIB)
    if not (repository / "backstay.json").exists():
        (repository / "backstay.json").touch()


@pytest.mark.extended(after=2)
@pytest.mark.parametrize("where", ["near", "beside", "../other/repository", "plain"])
def test_the_archive_leaves_room_for_another_cluster(
    site: tuple[TimerHosts, Client], set_free: SetFree, where: str
) -> None:
    hosts, client = site
    set_free(hosts.root / "near", 200 * MIB)
    client.kv.put(b"/key", b"first")
    hosts.timer()
    assert "Paused" not in hosts.must("status")
    if where == "plain":
        add_backup(hosts.root / where, f"etcd-backup-{hosts.now():%Y%m%d-%H%M%S}.db", 100 * MIB)
    else:
        add_other_cluster(hosts.root / where)
    client.kv.put(b"/key", b"second")
    hosts.timer()
    assert "the upcoming scheduled backups" in hosts.type("status").out


def test_the_service_keeps_its_batches_back_until_there_is_room(
    site: tuple[TimerHosts, Client], set_free: SetFree
) -> None:
    hosts, client = site
    access = Access.from_arguments((), hosts.environment())
    job = ArchiveJob(
        settings=BackupSettings("etcd"),
        opened=lambda: opened_repository(str(hosts.root / "near"), access, SilentReporter()),
        state_of=lambda repository: state_of(access, repository),
        options=client.options,
        scratch=hosts.root,
        intervals=QUICK,
    )
    add_other_cluster(hosts.root / "beside")
    set_free(hosts.root / "near", 200 * MIB)
    revision = client.kv.put(b"/key", b"later").header.revision
    statuses: list[FollowerStatus] = []
    is_over = threading.Event()
    tools = {"clock": SystemClock(), "entropy": os.urandom, "report": statuses.append, "backed_up": print}
    service = threading.Thread(target=keep_archive, args=(job, is_over.is_set), kwargs=tools)
    service.start()
    try:
        assert wait_until(lambda: any(one.problem for one in statuses), SystemClock(), timeout=60)
        assert all(isinstance(one.problem, errors.TargetFull | None) and one.stored < revision for one in statuses)
        shutil.rmtree(hosts.root / "beside")
        assert wait_until(lambda: statuses[-1].stored >= revision, SystemClock(), timeout=60)
    finally:
        is_over.set()
        service.join()


def test_a_configured_repository_counts_wherever_it_is_on_the_disk(tmp_path: Path) -> None:
    own, far = tmp_path / "a/b/c/own", tmp_path / "x/y/z/far"
    for repository in (own, far):
        add_other_cluster(repository)
    (tmp_path / "link").symlink_to(far)
    assert backup_folders_near(own, ["s3://bucket/prefix", str(tmp_path / "link"), "/proc"]) == [own]
    assert backup_folders_near(own, [str(own), str(far)]) == [own, far]


@pytest.mark.parametrize(("free_mib", "fits"), [(9, False), (10, True)])
def test_an_extra_plain_file_leaves_room_for_the_days_to_come(
    tmp_path: Path, set_free: SetFree, free_mib: int, *, fits: bool
) -> None:
    """One of seven daily files exists: six more, three that wait for their deletion, and the extra one itself."""
    folder = tmp_path / "a/b/plain"
    extra = "etcd-backup-20270102-120000.db"
    for name in ("etcd-backup-20270101-020000.db", extra):
        add_backup(folder, name, MIB)
    set_free(folder, free_mib * MIB)
    try:
        require_spare_room_for_file(folder, MIB, Retention(7 * DAY), extra={extra}, configured=())
    except errors.TargetFull:
        assert not fits
    else:
        assert fits
