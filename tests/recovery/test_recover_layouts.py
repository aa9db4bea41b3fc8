"""Recovering where things are not as kubeadm leaves them: a systemd unit, a log elsewhere, a data directory that is a mount."""

import shutil
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from backstay import errors
from backstay.errors import BackstayError
from backstay.host import DiskSpace, LocalHost, UnitState
from backstay.recover import RecoverOptions, gather_host, plan_stand_by
from backstay.runtime.clock import SystemClock
from tests.support.etcd.etcd_process import EtcdProcess, free_ports
from tests.support.harness.peers import Peer
from tests.support.hosts import three_hosts
from tests.support.hosts.kubelet import DATA, PKI, ControlPlane
from tests.support.hosts.service_manager import UNIT, Units
from tests.support.incidents.recoveries import break_database, fill, plan_on, recover, recovery_on, save
from tests.support.samples import golden


class MountedHost(LocalHost):
    """A host whose data directory is a file system of its own."""

    def disk(self, path: Path) -> DiskSpace | None:
        found = super().disk(path)
        return replace(found, mount_point=str(self.path(DATA))) if found is not None else None


@pytest.mark.integration
def test_a_systemd_etcd_is_stopped_restored_sealed_and_started(newest_peer: Peer, tmp_path: Path) -> None:
    """Its environment file names another member, which is gone."""
    root = tmp_path / "host"
    data = root / "var/lib/etcd"
    data.mkdir(parents=True, mode=0o750)
    client, between, elsewhere = free_ports(3)
    unit, settings = root / UNIT.lstrip("/"), root / "etc/default/etcd"
    for each in (unit, settings):
        each.parent.mkdir(parents=True)
    unit.write_text(f"[Service]\nEnvironmentFile=/etc/default/etcd\nExecStart=/usr/bin/etcd --data-dir={DATA}\n")
    settings.write_text(
        "ETCD_NAME=lonely\n"
        f"ETCD_LISTEN_CLIENT_URLS=http://127.0.0.1:{client}\n"
        f"ETCD_ADVERTISE_CLIENT_URLS=http://127.0.0.1:{client}\n"
        f"ETCD_LISTEN_PEER_URLS=http://127.0.0.1:{between}\n"
        f"ETCD_INITIAL_ADVERTISE_PEER_URLS=http://127.0.0.1:{between}\n"
        f"ETCD_INITIAL_CLUSTER=lonely=http://127.0.0.1:{between},other=http://127.0.0.1:{elsewhere}\n"
    )
    snapshot = tmp_path / "etcd.db"
    with EtcdProcess(newest_peer, tmp_path / "source") as source:
        source.etcdctl("put", "/registry/pods/default/one", "1")
        source.etcdctl("snapshot", "save", str(snapshot))
    manager = Units(root, newest_peer.etcd)
    host = LocalHost(root, units=manager)
    try:
        plan = plan_on(host, RecoverOptions(snapshot, gone=("other",)))
        assert any("no API server is running on this host" in notice for notice in plan.notices)
        report = recovery_on(host).begin(plan)
        assert manager.calls == ["reload", "stop etcd.service", "reload", "start etcd.service"]
        assert report.keys == 1
        assert [each.agrees for each in report.comparisons] == [True] * len(report.comparisons)
        assert data.stat().st_mode & 0o777 == 0o750

        manager.close()
        shutil.rmtree(data / "member")
        manager.start("etcd.service")  # with an empty disk: it founds nothing
        wait_for(lambda: "cannot fetch cluster info" in (root / "etcd.log").read_text())

        with pytest.raises(errors.RollbackRefused, match="no old data"):
            recovery_on(host).rollback()
        assert "ETCD_INITIAL_CLUSTER_STATE=existing" in settings.read_text()
    finally:
        manager.close()


def test_the_unit_of_a_host_that_stands_by_does_not_start_when_the_host_boots(
    newest_peer: Peer, tmp_path: Path
) -> None:
    """It may have voted for the founder of the recovered cluster, and the old one would go on beside that."""
    root = tmp_path / "host"
    unit, data = root / UNIT.lstrip("/"), root / DATA.lstrip("/")
    data.mkdir(parents=True, mode=0o700)
    unit.parent.mkdir(parents=True)
    client, between = free_ports(2)
    unit.write_text(
        f"[Service]\nExecStart=/usr/bin/etcd --name=cp1 --data-dir={DATA} --listen-client-urls=http://127.0.0.1:{client} "
        f"--advertise-client-urls=http://127.0.0.1:{client} --listen-peer-urls=http://127.0.0.1:{between} "
        f"--initial-advertise-peer-urls=http://127.0.0.1:{between} --initial-cluster=cp1=http://127.0.0.1:{between}\n"
    )
    manager = Units(root, newest_peer.etcd)
    host, clock = LocalHost(root, units=manager), SystemClock()
    try:
        manager.start("etcd.service")
        wait_for(lambda: "ready to serve client requests" in (root / "etcd.log").read_text())
        recovery = recovery_on(host)
        facts = gather_host(None, host, clock, recovery.stopped(), shall_start=False)
        recovery.stand_by(plan_stand_by(facts, recovery.moment(), root, None))
        manager.reload()  # as a boot does
        with pytest.raises(BackstayError, match="systemctl start"):
            manager.start("etcd.service")
        recovery.rollback()
        assert manager.state("etcd.service") is UnitState.ACTIVE
        assert not list((root / f"{UNIT}.d".lstrip("/")).iterdir())
    finally:
        manager.close()


def wait_for(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 60.0
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def test_a_log_on_another_path_is_exchanged_too(newest_peer: Peer, tmp_path: Path) -> None:
    log = "/var/lib/etcd-log/wal"
    with ControlPlane(tmp_path / "host", newest_peer, starts=False) as plane:
        plane.path(log).parent.mkdir(parents=True)
        mounts = {DATA: DATA, PKI: PKI, "/var/lib/etcd-log": "/var/lib/etcd-log"}
        plane.write_manifest("etcd", plane.etcd_command(f"--wal-dir={log}"), mounts=mounts)
        plane.kubelet.go_on()
        plane.wait_ready()
        fill(plane, 20)
        snapshot = save(plane, tmp_path / "etcd.db")
        with plane.client() as client:
            client.kv.put(b"/registry/pods/default/late", b"1")
        break_database(plane)
        plane.kubelet.go_on()
        report = recover(plane.root, snapshot, newest_peer)
        plane.wait_ready()
        assert report.proof == "quarantine"
        assert len(report.kept) == 2
        assert report.keys == 20
        assert not (plane.data / "member/wal").exists()
        assert sorted(each.name for each in plane.path(log).parent.iterdir()) == ["wal", Path(report.kept[1]).name]


def test_a_log_on_a_disk_inside_the_data_directory_is_exchanged_on_that_disk(newest_peer: Peer, tmp_path: Path) -> None:
    class HostWithLogDisk(LocalHost):
        def disk(self, path: Path) -> DiskSpace | None:
            found = super().disk(path)
            return replace(found, mount_point=str(disk)) if found and path.is_relative_to(disk) else found

    snapshot = tmp_path / "etcd.db"
    snapshot.write_bytes(golden.snapshot("3.6.16"))
    with ControlPlane(tmp_path / "host", newest_peer, starts=False) as plane:
        disk = plane.data / "fast"
        (disk / "wal").mkdir(parents=True)
        plane.write_manifest("etcd", plane.etcd_command(f"--wal-dir={DATA}/fast/wal"), mounts={DATA: DATA, PKI: PKI})
        member, log = plan_on(HostWithLogDisk(plane.root), RecoverOptions(snapshot)).renames
        assert (member.live, log.live) == (plane.data / "member", disk / "wal")
        assert {log.restored.parent, log.kept.parent, log.rejected.parent} == {disk}


def test_a_data_directory_that_is_a_mount_point_stays_mounted(newest_peer: Peer, tmp_path: Path) -> None:
    snapshot = tmp_path / "etcd.db"
    snapshot.write_bytes(golden.snapshot("3.6.16"))
    with ControlPlane(tmp_path / "host", newest_peer, starts=False) as plane:
        (plane.data / "lost+found").mkdir()
        (plane.data / "member/snap").mkdir(parents=True)
        (plane.data / "member/snap/db").write_bytes(b"damaged")
        inode = plane.data.stat().st_ino
        host = MountedHost(plane.root)
        plan = plan_on(host, RecoverOptions(snapshot))
        recovery = recovery_on(host)
        with pytest.MonkeyPatch.context() as patch:
            # No pod runs here: what is looked at is where the files are.
            patch.setattr("backstay.recover.bootstrap.verify.wait_until_serving", _stop_here)
            with pytest.raises(StopHere):
                recovery.begin(plan)
        kept = f"member.before-recover-{plan.id}"
        assert sorted(each.name for each in plane.data.iterdir()) == ["lost+found", "member", kept]
        assert (plane.data / kept / "snap/db").read_bytes() == b"damaged"
        recovery.rollback()
        assert plane.data.stat().st_ino == inode
        assert (plane.data / "member/snap/db").read_bytes() == b"damaged"
        left = f"member.recovered-{plan.id}"
        assert sorted(each.name for each in plane.data.iterdir()) == ["lost+found", "member", left]


class StopHere(Exception):
    pass


def _stop_here(*arguments: object) -> None:
    raise StopHere


def test_other_files_in_the_data_directory_stay_through_a_recovery_and_its_rollback(
    newest_peer: Peer, tmp_path: Path
) -> None:
    with ControlPlane(tmp_path / "host", newest_peer) as plane:
        plane.wait_ready()
        fill(plane, 5)
        (plane.data / "backups").mkdir()
        snapshot = save(plane, plane.data / "backups/etcd.db")
        break_database(plane)
        plane.kubelet.go_on()
        (kept,) = three_hosts.recover(plane, snapshot)["kept"]
        assert ([path.name for path in Path(kept).iterdir()], snapshot.exists()) == (["member"], True)
        later = save(plane, plane.data / "later.db")
        three_hosts.recover(plane, "--rollback")
        assert (snapshot.exists(), later.exists(), Path(kept).exists()) == (True, True, False)
