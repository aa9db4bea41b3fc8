"""With --hosts, worker threads print warnings and draw progress, which takes other paths on a terminal than in a pipe."""

from pathlib import Path

import pytest

from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import ControlPlane
from tests.support.hosts.laptop import Laptop
from tests.support.hosts.three_hosts import Hosts
from tests.support.incidents.recoveries import break_database, fill


@pytest.mark.extended
def test_doctor_and_recover_work_on_a_terminal(tmp_path: Path, newest_peer: Peer) -> None:
    laptop = Laptop(tmp_path, "cp1")
    with ControlPlane(tmp_path / "cp1", newest_peer) as plane:
        plane.wait_ready()
        fill(plane, 20)
        assert "ACCEPTED: this host: no backup" in laptop.on_a_terminal(
            "doctor", "--only=backups", "--skip=no-backup", "-v"
        )
        break_database(plane)
        plane.kubelet.go_on()
        assert "backstay recover --hosts cp1" in laptop.on_a_terminal("doctor", "--skip=clock,space", status=4)
        laptop.on_a_terminal("recover", "--yes")
        plane.wait_ready()


@pytest.mark.extended
def test_doctor_checks_an_upgrade_and_finds_a_missing_timer_on_all_hosts(tmp_path: Path, newest_peer: Peer) -> None:
    laptop = Laptop(tmp_path, "cp1,cp2")
    with Hosts(tmp_path, newest_peer, 2) as hosts:
        hosts.wait_ready()
        refused = laptop.json("doctor", "--before-upgrade", "3.4", status=4)
        assert all(host["findings"] for host in refused["hosts"])
        hosts["cp1"].path("/etc/backstay").mkdir(parents=True)
        hosts["cp1"].path("/etc/backstay/backstay.toml").touch()
        screen = laptop.on_a_terminal("doctor", "--only=backups", "--skip=no-backup", status=3)
    assert "NEXT:  backstay deploy systemd --hosts cp1,cp2 --start" in screen
    assert "snapshot save" not in screen
