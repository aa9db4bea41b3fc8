"""`run` watches a real etcd: the alert begins, is shown everywhere, and ends, and the backups are not affected."""

import contextlib
import os
import re
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from unittest import mock

import pytest

from backstay import errors
from backstay.durable import Disk, rewrite
from backstay.host import LocalHost
from backstay.recover.peers import accepts
from tests.support.backups.protected_host import ProtectedHost
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import ControlPlane
from tests.unit.doctor.healthy import DISK

GATHER = "backstay.doctor.probes.watch.gather_for_watch"


@pytest.fixture
def host(tmp_path: Path, etcd_peer: Peer, capsys: pytest.CaptureFixture[str]) -> Iterator[ProtectedHost]:
    """It has a quota of 2 MB, and a disk with room. Its alerts go into a file."""
    plane = ControlPlane(tmp_path / "root", etcd_peer)
    plane.write_manifest("etcd", plane.etcd_command("--quota-backend-bytes=2000000"))
    with plane, mock.patch.object(LocalHost, "disk", return_value=DISK):
        plane.wait_ready()
        host = ProtectedHost(plane, tmp_path / "backups", capsys)
        host.configure(archives=False)
        host.config.write_text(f'{host.config.read_text()}companions = ["kubeadm"]\n')
        host.environment["BACKSTAY_ALERT"] = f"/bin/sh -c '/bin/cat >> {host.place}/alerts'"
        alerts_of_run(host)
        yield host


def alerts_of_run(host: ProtectedHost, option: str = "--now") -> str:
    (host.place / "alerts").write_text("")
    assert host.run("run", option, "--metrics-file", host.place / "metrics") == 0, host.out + host.err
    return (host.place / "alerts").read_text()


def with_little_room() -> contextlib.AbstractContextManager[object]:
    return mock.patch.object(LocalHost, "disk", return_value=replace(DISK, available=DISK.total // 20))


@pytest.mark.extended
def test_an_alarm_is_told_once_is_shown_everywhere_and_ends_with_its_repair(host: ProtectedHost) -> None:
    before = host.run("status")
    with host.plane.client() as client, pytest.raises(errors.BackstayError):
        for _ in range(500):
            client.kv.put(b"/large", os.urandom(100_000))
    assert "[alarm-nospace]" in alerts_of_run(host)
    assert 'backstay_etcd_trouble{cluster="payments",code="alarm-nospace"} 1' in (host.place / "metrics").read_text()
    assert alerts_of_run(host) == ""
    assert host.run("status") == before
    assert "ETCD: etcd is rejecting new data" in host.out
    host.run("doctor", "--only", "quota,alarms", "--fix", "--yes")
    assert "no longer reports" in alerts_of_run(host)
    assert "backstay_etcd_trouble" not in (host.place / "metrics").read_text()


def test_a_run_without_work_looks_only_when_it_is_time_and_adds_nothing_to_etcds_log(host: ProtectedHost) -> None:
    with host.plane.client() as client, with_little_room():
        index = client.maintenance.status().raft_index
        assert alerts_of_run(host, "--once") == ""
        (host.place / "state/clusters/payments/etcd-alert").unlink()
        assert "[disk-low]" in alerts_of_run(host, "--once")
        assert client.maintenance.status().raft_index == index


@pytest.mark.extended
def test_neither_a_defect_of_the_watch_nor_its_unsent_alert_fails_the_run(host: ProtectedHost) -> None:
    with mock.patch(GATHER, side_effect=ZeroDivisionError):
        assert alerts_of_run(host) == ""
    host.run("status")
    assert "ETCD: the etcd health check could not be completed" in host.out
    host.environment["BACKSTAY_ALERT"] = "/bin/false"
    with with_little_room():
        alerts_of_run(host)
    assert "the alert could not be sent" in host.err


@pytest.mark.extended
def test_a_full_state_directory_does_not_repeat_the_alert_with_each_run(host: ProtectedHost) -> None:
    def refuse_state(disk: Disk, path: Path, data: bytes, *, mode: int) -> None:
        if path.is_relative_to(host.place / "state"):
            raise errors.TargetFull("no space left on device")
        rewrite(disk, path, data, mode=mode)

    with with_little_room(), mock.patch("backstay.durable.notes.rewrite", refuse_state):
        assert ["[disk-low]" in alerts_of_run(host) for _ in range(2)] == [True, False]


@pytest.mark.extended
def test_one_setting_ends_the_watch_and_its_alert(host: ProtectedHost) -> None:
    with with_little_room():
        assert "[disk-low]" in alerts_of_run(host)
    host.config.write_text(host.config.read_text() + "watch = false\n")
    with mock.patch(GATHER) as gather:
        assert "no longer reports" in alerts_of_run(host)
    gather.assert_not_called()
    assert "backstay_etcd" not in (host.place / "metrics").read_text()


def test_status_begins_with_a_dead_etcd_before_its_alert_is_due(host: ProtectedHost) -> None:
    before = host.run("status")
    (host.plane.manifests / "etcd.yaml").unlink()
    host.plane.wait_for(lambda: not accepts(host.plane.endpoint), "etcd does not stop")
    (host.place / "state/clusters/payments/etcd-alert").unlink()
    assert alerts_of_run(host, "--once") == ""
    assert "backstay_etcd_trouble" not in (host.place / "metrics").read_text()
    assert host.run("status") == before
    assert host.out.startswith("ETCD: An etcd member is not responding")


@pytest.mark.extended
def test_status_shows_an_undelivered_alert_until_a_message_arrives(host: ProtectedHost) -> None:
    before = host.run("status")
    host.environment["BACKSTAY_ALERT"] = f"/bin/ls {host.place}/works"
    with with_little_room():
        alerts_of_run(host)
    alerts_of_run(host)
    assert host.run("status") == before
    assert "ALERTS FAIL" in host.out
    assert not host.out.startswith("OK")
    (host.place / "works").touch()
    assert host.run("config", "check", "--test-alert") == 0
    host.run("status")
    assert "ALERTS FAIL" not in host.out


@pytest.mark.extended
def test_two_looks_that_miss_their_deadline_send_an_alert(host: ProtectedHost) -> None:
    with mock.patch(GATHER, side_effect=errors.CopyLate("no answer")):
        assert ["[checks-unfinished]" in alerts_of_run(host) for _ in range(3)] == [False, True, False]
    assert "no longer reports" in alerts_of_run(host)


@pytest.mark.extended
def test_an_accepted_warning_ends_for_doctor_and_the_watch_but_an_error_does_not(host: ProtectedHost) -> None:
    doctor = ("doctor", "--only", "space")
    with with_little_room():
        assert "[disk-low]" in alerts_of_run(host)
        assert (host.run(*doctor), host.run(*doctor, "--skip", "disk-low")) == (3, 0)
        host.config.write_text(f'{host.config.read_text()}accept_warnings = ["disk-low", "disk-full", "quota-lwo"]\n')
        assert "no longer reports" in alerts_of_run(host)
        assert host.run(*doctor, "-v") == 0
        assert re.search(r"ACCEPTED: .*\[disk-low\]", host.out)
        assert "disk-full cannot be skipped or suppressed" in host.err
    with mock.patch.object(LocalHost, "disk", return_value=replace(DISK, available=0)):
        assert "[disk-full]" in alerts_of_run(host)
        assert host.run(*doctor) == 4
    assert host.run("config", "check") == 2
    assert "because it is an error" in host.out and 'write "quota-low"' in host.out
