"""`backstay recover` without options, on a real etcd whose clients have noted every acknowledged write."""

import json
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from backstay import errors
from backstay.recover import parse_survivor
from tests.support.backups.protected_host import ProtectedHost
from tests.support.commands.repository_cli import forget_daily_keys
from tests.support.harness import peers
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import MEMBER_NAME, ControlPlane
from tests.support.hosts.three_hosts import Hosts, recover, refused
from tests.support.incidents.recoveries import break_database, fill, outgrow_the_first_segment, save

VERSIONS = [version for version in reversed(peers.VERSIONS) if version != "3.5.1"]


def write(plane: ControlPlane, name: str, count: int) -> dict[bytes, bytes]:
    """The writes that etcd has acknowledged."""
    written = {f"/registry/secrets/{name}/{number}".encode(): os.urandom(20) for number in range(count)}
    with plane.client() as client:
        for key, value in written.items():
            client.kv.put(key, value)
    return written


def served(plane: ControlPlane) -> dict[bytes, bytes]:
    with plane.client() as client:
        return {
            item.key: item.value
            for item in client.kv.range(b"/registry/secrets/", range_end=b"/registry/secrets0").items
        }


@pytest.mark.parametrize("version", peers.each_release(VERSIONS))
def test_no_acknowledged_write_is_lost_with_a_destroyed_database(
    version: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with ControlPlane(tmp_path / "host", peers.peer(version)) as plane:
        host = ProtectedHost(plane, tmp_path / "keys", capsys)
        host.configure()
        plane.wait_ready()
        acknowledged = write(plane, "early", 20)
        outgrow_the_first_segment(plane)
        acknowledged |= write(plane, "saved", 20)
        assert host.run("backup", "near") == 0, host.err
        assert host.run("recover", "--yes") == errors.ClusterHealthy.kind.exit_status
        assert "nothing to recover" in host.err
        acknowledged |= write(plane, "late", 300)
        plane.kubelet.pause()
        plane.kubelet.kill_all()
        break_database(plane)
        plane.kubelet.go_on()  # which starts etcd again and again, in vain

        assert host.run("recover", "--yes") == 0, host.err
        assert "in repository near, plus later writes from etcd's WAL" in host.out
        assert "Lost: nothing." in host.out
        assert "Now:" not in host.out, "nothing is lost, and the cluster is backed up"
        assert served(plane) == acknowledged
        assert len(list(plane.data.parent.iterdir())) == 3  # the data, the old data, and the journals

        host.key.unlink()
        acknowledged |= write(plane, "again", 5)
        plane.kubelet.pause()
        plane.kubelet.kill_all()
        break_database(plane)
        plane.kubelet.go_on()
        assert host.json("recover", "--yes")["lost_nothing"]
        assert served(plane) == acknowledged
        assert host.json("hold", "list", "near", "--ended") == []


def test_a_second_recovery_neither_undoes_the_first_nor_repeats_its_revisions(
    newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with ControlPlane(tmp_path / "host", newest_peer) as plane:
        host = ProtectedHost(plane, tmp_path / "keys", capsys)
        host.configure()
        plane.wait_ready()
        wanted = write(plane, "wanted", 10)
        plane.path("/backup").mkdir()
        yesterday = save(plane, plane.path("/backup/yesterday.db"))
        os.utime(yesterday, (time.time() - 60,) * 2)
        write(plane, "unwanted", 10)
        assert host.run("backup", "near") == 0, host.err
        assert host.run("recover", "--from", str(yesterday), "--yes", "--cluster-name", MEMBER_NAME) == 0, host.err
        with plane.client() as client:
            seen = client.kv.put(b"/registry/leases/kube-system/kube-scheduler", b"1").header.revision
        plane.kubelet.pause()
        plane.kubelet.kill_all()
        shutil.rmtree(plane.data / "member")

        problems = [row["problem"] for row in host.plan()["sources"]]
        assert sum("restored an earlier state" in problem for problem in problems) == 2, problems
        plane.kubelet.go_on()
        assert host.run("recover", "--yes", "--cluster-name", MEMBER_NAME) == 0, host.err
        assert served(plane) == wanted
        with plane.client() as client:
            assert client.maintenance.status().header.revision > seen


def test_the_empty_cluster_and_its_backup_are_replaced_by_the_directory_that_was_moved_aside(
    newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with ControlPlane(tmp_path / "host", newest_peer) as plane:
        host = ProtectedHost(plane, tmp_path / "keys", capsys)
        host.configure()
        plane.wait_ready()
        acknowledged = write(plane, "saved", 10)
        assert host.run("backup", "near") == 0, host.err
        acknowledged |= write(plane, "late", 10)
        break_database(plane)
        plane.data.rename(plane.data.with_name("etcd.broken"))
        plane.kubelet.go_on()
        plane.wait_ready()
        with plane.client() as client:
            for _ in range(50):
                client.kv.put(b"/registry/leases/kube-system/kube-scheduler", os.urandom(8))
        assert host.run("backup", "near") == 3, host.err

        report = host.json("recover", "--yes")  # a proven break has left nothing of users, so no name is needed
        assert served(plane) == acknowledged
        assert len(report["backups"]) == 1
        assert host.json("hold", "list", "near") == []
        assert not report["lost_nothing"]
        assert report["loss"]["why_unknown"]

        plane.path("/backup").mkdir()
        undone = save(plane, plane.path("/backup/undone.db"))
        assert host.run("recover", "--rollback", "--yes") == errors.RollbackRefused.kind.exit_status
        assert host.run("recover", "--rollback", "--yes", "--cluster-name", plane.name) == 0, host.err
        plane.wait_ready()
        assert served(plane) == {}
        assert {row["name"]: row["problem"] for row in host.plan()["sources"]}[str(undone)].endswith(
            "later rolled back"
        )


def test_an_etcd_that_refuses_writes_is_stopped_before_its_log_is_read(
    newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with ControlPlane(tmp_path / "host", newest_peer, starts=False) as plane:
        plane.write_manifest("etcd", plane.etcd_command("--quota-backend-bytes=2000000"))
        plane.kubelet.go_on()
        plane.wait_ready()
        acknowledged = write(plane, "before", 10)
        with plane.client() as client, pytest.raises(errors.BackstayError, match="space"):
            for _ in range(100):  # etcd sees its new size only after its next commit
                client.kv.put(b"/registry/events/default/large", b"x" * 1_000_000)
        host = ProtectedHost(plane, tmp_path / "keys", capsys)
        assert host.run("recover", "--yes") == errors.ClusterHealthy.kind.exit_status, "it is full, but still serves"
        assert "NOSPACE" in host.err
        report = host.json("recover", "--yes", "--cluster-name", MEMBER_NAME)
        assert report["lost_nothing"]
        assert served(plane) == acknowledged


def test_the_archive_has_what_a_lost_disk_had(
    newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with ControlPlane(tmp_path / "host", newest_peer) as plane:
        host = ProtectedHost(plane, tmp_path / "keys", capsys)
        host.configure()
        plane.wait_ready()
        outgrow_the_first_segment(plane)
        acknowledged = write(plane, "saved", 10)
        words = [
            sys.executable,
            "-m",
            "backstay",
            "archive",
            "--cluster=payments",
            "--scale=10",
            f"--config={host.config}",
        ]

        def archived() -> int:
            return max((span["last_revision"] for span in host.json("list", "near", "--archive")), default=0)

        with subprocess.Popen(words, stdout=subprocess.DEVNULL) as archive:
            try:
                plane.wait_for(archived, "the archive does not begin")
                acknowledged |= write(plane, "archived", 10)
                plane.wait_for(lambda: archived() == 21, "the archive does not follow")
            finally:
                archive.terminate()
        write(plane, "late", 5)
        assert host.plan("--from", "live")["revision_before"] == 26
        break_database(plane)
        rows = host.plan()["sources"]
        assert [(row["kind"], row["lost_revisions"]) for row in rows[:3]] == [
            ("backup and log", 0),
            ("archive", 5),
            ("backup", 15),
        ]
        assert "would add 5 revisions" in host.plan("--from", "near")["notices"][0]
        assert host.plan("--from", "near", "--roll-forward")["revision_before"] == 26

        shutil.rmtree(plane.data)
        host.key.unlink()
        forget_daily_keys(host.place / "state")
        assert host.run("recover", "--plan") == errors.KeyUnavailable.kind.exit_status
        plane.kubelet.go_on()
        plane.wait_ready()
        host.json("recover", "--yes", "--identity", host.kit, "--cluster-name", MEMBER_NAME)
        assert served(plane) == acknowledged


def test_the_member_with_the_longest_log_rolls_the_backup_forward(newest_peer: Peer, tmp_path: Path) -> None:
    with Hosts(tmp_path, newest_peer) as hosts:
        hosts.wait_ready()
        fill(hosts["cp1"], 20)
        acknowledged = write(hosts["cp1"], "saved", 10)
        snapshot = save(hosts["cp3"], tmp_path / "etcd.db")
        hosts.same_everywhere()
        break_database(hosts["cp1"])
        hosts["cp2"].wait_ready()
        acknowledged |= write(hosts["cp2"], "late", 10)
        hosts.power_cut()
        for plane in hosts:
            break_database(plane)
            plane.path("/backup").mkdir()
            shutil.copy(snapshot, plane.path("/backup"))
        hosts.power_on("cp1", "cp2")
        behind = recover(hosts["cp1"], "--look")["survivor"]
        ahead = recover(hosts["cp2"], "--look")["survivor"]
        assert parse_survivor(behind).log.last < parse_survivor(ahead).log.last
        assert "the data on cp2 is newer" in refused(hosts["cp1"], "--seen", ahead, "--gone", "cp3")
        vote = recover(hosts["cp1"], "--stand-by", "--for", "cp2")["survivor"]
        words = ("--from", snapshot, "--roll-forward", "--seen", vote)
        report = recover(hosts["cp2"], *words)
        # Two whole logs are a majority. But after an election, the log of cp1 does not prove that it belongs to this history.
        has_one_term = parse_survivor(behind).log.last.term == parse_survivor(ahead).log.last.term
        assert report["lost_nothing"] is has_one_term
        assert ("the Raft logs of only 1 of 3 members" in report["loss"]["why_unknown"]) is not has_one_term
        assert report["next_hosts"] == ["cp1", "cp3"]
        assert served(hosts["cp2"]) == acknowledged


def test_a_confirmed_recovery_outlives_its_terminal(
    newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with ControlPlane(tmp_path / "host", newest_peer) as plane:
        host = ProtectedHost(plane, tmp_path / "keys", capsys)
        plane.wait_ready()
        acknowledged = write(plane, "early", 5)
        plane.kubelet.pause()  # so the recovery cannot end
        plane.kubelet.kill_all()
        break_database(plane)
        command = [sys.executable, "-m", "backstay", "recover", "--yes", "--skip-preflight", "-o", "json"]
        with subprocess.Popen(
            command, env=host.environment, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE
        ) as first:
            assert any(b'"phase": "stopping' in line for line in first.stderr)
            first.stderr.close()
            first.send_signal(signal.SIGHUP)
            assert host.run("recover", "--yes") == errors.RecoveryUnfinished.kind.exit_status
            assert "is still running" in host.err
            pipe = subprocess.PIPE
            with subprocess.Popen([*command, "--resume"], env=host.environment, stdout=pipe, stderr=pipe) as second:
                assert any(b"step " in line for line in second.stderr)
                plane.kubelet.go_on()
                assert json.loads(second.communicate()[0])["lost_nothing"]
        assert (first.returncode, served(plane)) == (0, acknowledged)
        assert host.run("recover", "--rollback", "--dry-run", "--yes") == 0
        assert served(plane) == acknowledged


def test_the_state_before_a_deletion_survives_a_first_backup_and_a_second_accident(
    newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with ControlPlane(tmp_path / "host", newest_peer) as plane:
        host = ProtectedHost(plane, tmp_path / "keys", capsys)
        plane.wait_ready()
        acknowledged = write(plane, "stays", 1) | write(plane, "shop", 20)
        with plane.client() as client:
            deleted = client.kv.delete_range(b"/registry/secrets/shop/", range_end=b"/registry/secrets/shop0")
        host.configure()
        assert host.run("backup", "near") == 0
        assert host.run("recover", "--plan") == errors.SourceUnclear.kind.exit_status
        shutil.rmtree(host.place)
        del host.environment["BACKSTAY_CONFIG"]
        host.json(
            "recover", "--yes", "--from", plane.data, "--at", deleted.header.revision - 1, "--cluster-name", plane.name
        )
        plane.kubelet.pause()
        plane.kubelet.kill_all()
        shutil.rmtree(plane.data)
        assert host.plan()["sources"][0]["keys"] == len(acknowledged)


def test_a_rollback_brings_back_the_hold_that_its_recovery_has_released(
    newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with ControlPlane(tmp_path / "host", newest_peer) as plane:
        host = ProtectedHost(plane, tmp_path / "keys", capsys)
        host.configure()
        plane.wait_ready()
        write(plane, "early", 5)
        old = save(plane, tmp_path / "old.db")
        write(plane, "late", 20)
        good = host.json("backup", "near")["id"]
        with plane.client() as client:
            client.kv.delete_range(b"/", range_end=b"0")
        assert host.run("backup", "near") == 3
        host.json("recover", "--yes", "--from", old, "--cluster-name", plane.name)
        assert host.json("hold", "list", "near") == []
        recovered = host.json("list", "near")[-1]["id"]
        host.json("recover", "--rollback", "--yes", "--cluster-name", plane.name)
        plane.wait_ready()
        assert host.run("backup", "near") == 3
        assert [hold["points"] for hold in host.json("hold", "list", "near")] == [[recovered, good]]


def test_a_suspicion_stops_no_recovery_and_the_report_says_what_a_recovery_has_discarded(
    newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with ControlPlane(tmp_path / "host", newest_peer) as plane:
        host = ProtectedHost(plane, tmp_path / "keys", capsys)
        host.configure()
        plane.wait_ready()
        stays = write(plane, "stays", 1)
        write(plane, "shop", 20)
        good = host.json("backup", "near")["id"]
        with plane.client() as client:
            client.kv.delete_range(b"/registry/secrets/shop/", range_end=b"/registry/secrets/shop0")
        assert host.run("backup", "near") == 3
        plane.kubelet.pause()
        plane.kubelet.kill_all()
        (plane.data / "member/snap/db").write_bytes(b"\xff" * 32768)
        plane.kubelet.go_on()
        host.json("recover", "--yes")
        assert served(plane) == stays
        assert [hold["points"][0] for hold in host.json("hold", "list", "near")] == [good]

        host.json("recover", "--yes", "--from", "near", "--at", good, "--cluster-name", plane.name)
        assert host.json("hold", "list", "near") == []
        host.run("report", "-o", "json")
        recoveries = [event for event in json.loads(host.out)[0]["events"] if event["kind"] == "recovery"]
        assert [event["restored_time"] is not None for event in recoveries] == [False, True]


def test_the_copy_of_a_kubeadm_upgrade_is_a_source(
    newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with ControlPlane(tmp_path / "host", newest_peer) as plane:
        host = ProtectedHost(plane, tmp_path / "keys", capsys)
        plane.wait_ready()
        written = write(plane, "early", 20)
        plane.kubelet.pause()
        plane.kubelet.kill_all()
        backup = plane.root / "etc/kubernetes/tmp/kubeadm-backup-etcd-2027-01-02-10-00-00"
        backup.mkdir(parents=True)
        (plane.root / "var/lib/etcd").rename(backup / "etcd")
        plane.kubelet.go_on()
        plane.wait_ready()  # without data

        assert host.run("recover", "--yes") == 0, host.err
        assert backup.name in host.out
        assert served(plane) == written
