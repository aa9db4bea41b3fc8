"""Five members: all are lost, three are lost, two are broken."""

import shutil
import time
from pathlib import Path

from backstay.recover import parse_survivor
from tests.support.harness.peers import Peer
from tests.support.hosts.three_hosts import Hosts, accepts, recover, refused
from tests.support.server.member_soak import Report

HOSTS = 5


def test_all_data_is_gone(hosts: Hosts, peer: Peer, backup: Path, tell: Report) -> None:
    hosts.power_cut()
    hosts.wipe()
    hosts.power_on("cp1")
    others = [plane.name for plane in hosts][1:]
    begun = time.monotonic()
    founded = recover(hosts["cp1"], "--from", backup, *gone(others), etcd=peer.etcd)
    first = time.monotonic() - begun
    rest = hosts.join_all(founded, *others)
    tell("1 everything lost, five hosts", f"API ready after {first:.1f} s, five voters after {first + rest:.1f} s")


def test_three_of_five_are_lost(hosts: Hosts, tell: Report) -> None:
    """Of the two that are left one was down earlier, and has less."""
    hosts["cp2"].kubelet.pause()
    hosts["cp2"].kubelet.kill_all()
    with hosts["cp1"].client() as client:  # who was killed may have led
        hosts["cp1"].wait_for(lambda: accepts(client, b"acknowledged"), "nobody is elected")
    hosts.power_cut()
    hosts.wipe("cp3", "cp4", "cp5")
    hosts.power_on("cp1", "cp2")
    seen = {name: recover(hosts[name], "--stand-by")["survivor"] for name in ("cp1", "cp2")}
    assert parse_survivor(seen["cp1"]).log.last > parse_survivor(seen["cp2"]).log.last
    lost = gone(["cp3", "cp4", "cp5"])
    assert "is newer than the recovery source" in refused(
        hosts["cp2"], "--from", hosts["cp2"].data, *lost, "--seen", seen["cp1"]
    )
    founded = recover(hosts["cp1"], "--from", hosts["cp1"].data, *lost, "--seen", seen["cp2"])
    seconds = hosts.join_all(founded, "cp2", "cp3", "cp4", "cp5")
    with hosts["cp5"].client() as client:
        assert client.kv.get(b"acknowledged") is not None
    tell("4 three of five lost", f"the better of two directories is taken, four joins in {seconds:.1f} s")


def test_two_of_five_are_broken(hosts: Hosts, tell: Report) -> None:
    """etcd adds nobody while a voter is down, so one of the two leaves before the other joins."""
    living, broken = hosts["cp1"], [hosts["cp4"], hosts["cp5"]]
    for plane in broken:
        plane.kubelet.pause()
        plane.kubelet.kill_all()
        shutil.rmtree(plane.data)
        plane.kubelet.go_on()
    begun = time.monotonic()
    assert "--leave cp5" in refused(broken[0], "--join", living.endpoint)
    recover(living, "--leave", "cp5")
    for plane in broken:
        recover(plane, "--join", living.endpoint)
    hosts.wait_ready()
    assert hosts.voters() == sorted(hosts.planes)
    hosts.same_everywhere()
    tell("5 two of five broken", f"five voters again after {time.monotonic() - begun:.1f} s")


def gone(names: list[str]) -> list[str]:
    """The words that give these hosts up."""
    return [word for name in names for word in ("--gone", name)]
