"""Every disk is lost, or only the state is bad. And the way back to before the recovery."""

import re
import shutil
import time
from pathlib import Path
from typing import Any

from backstay.errors import BackstayError
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import ControlPlane
from tests.support.hosts.three_hosts import Hosts, accepts, joining, quickly, recover, refused, removals
from tests.support.server.member_soak import VALUES, Report

OLD = b"written-after-the-backup"


def test_all_data_is_gone(hosts: Hosts, peer: Peer, backup: Path, tell: Report) -> None:
    hosts.power_cut()
    hosts.wipe()
    hosts.power_on("cp1")
    begun = time.monotonic()
    founded = recover(hosts["cp1"], "--from", backup, "--gone", "cp2", "--gone", "cp3", etcd=peer.etcd)
    first = time.monotonic() - begun
    rest = hosts.join_all(founded, "cp2", "cp3")
    tell("1 everything lost, three hosts", f"API ready after {first:.1f} s, three voters after {first + rest:.1f} s")
    assert founded["keys"] >= VALUES
    assert founded["proof"] == "quarantine"


def test_the_first_host_had_bootstrapped_an_empty_store(hosts: Hosts, backup: Path) -> None:
    """As kubeadm's first host does when it boots with an empty disk, and nobody types a command in time."""
    first = hosts["cp1"]
    hosts.power_cut()
    hosts.wipe()
    first.write_manifest("etcd", first.etcd_command())
    hosts.power_on("cp1")
    first.wait_ready()
    lost = ("--from", backup, "--gone", "cp2", "--gone", "cp3")
    assert "etcd created this cluster after the disk was wiped" in refused(first, *lost)
    founded = recover(first, *lost, "--cluster-name", "cp1")
    assert founded["next_hosts"] == []  # they are not expected, but may still join
    hosts.join_all(founded, "cp2", "cp3")


def test_members_that_still_run_end_and_serve_no_old_data(hosts: Hosts, backup: Path, tell: Report) -> None:
    """cp2 and cp3 have a majority, and go on while cp1 is taken back to the backup."""
    with hosts["cp2"].client() as client:
        client.kv.put(OLD, b"1")
    assert "cluster is still available on" in refused(hosts["cp1"], "--from", backup)
    before = {name: removals(hosts[name]) for name in ("cp2", "cp3")}
    founded = recover(hosts["cp1"], "--from", backup, "--cluster-name", "cp1")
    served = time.monotonic()
    for name, count in before.items():
        plane = hosts[name]
        plane.wait_for(lambda plane=plane, count=count: removals(plane) > count, f"{name} goes on")
    ended = time.monotonic() - served
    found = sum(reads_old(plane) for _ in range(34) for plane in hosts)
    tell(
        "2 old members that still run",
        f"ended {ended:.1f} s after the first host was ready; {found} of 102 reads found old data",
    )
    assert found == 0
    hosts.join_all(founded, "cp2", "cp3")


def reads_old(plane: ControlPlane) -> bool:
    with quickly(plane) as client:
        try:
            return client.kv.get(OLD) is not None
        except BackstayError:
            return False


def go_back(plane: ControlPlane) -> dict[str, Any]:
    """To before the recovery by which this host is a member; it stands by, so that has to be said."""
    found = re.search(r"--before (\w+)", refused(plane, "--rollback"))
    assert found is not None
    return recover(plane, "--rollback", "--before", found[1])


def test_all_hosts_roll_back_to_before_the_recovery(hosts: Hosts, backup: Path) -> None:
    with hosts["cp1"].client() as client:
        client.kv.put(OLD, b"2")
    for plane in hosts:
        recover(plane, "--stand-by")
    founded = recover(hosts["cp1"], "--from", backup, "--gone", "cp2", "--gone", "cp3")
    hosts.join_all(founded, "cp2", "cp3")
    assert not reads_old(hosts["cp1"])
    assert "the recovered cluster is running on another host" in refused(hosts["cp2"], "--rollback")
    for plane in hosts:
        recover(plane, "--stand-by")
    for plane in hosts:
        go_back(plane)
    hosts.wait_ready()
    assert reads_old(hosts["cp1"])
    hosts.same_everywhere()


def test_a_host_that_had_lost_its_disk_goes_back_with_the_others(hosts: Hosts, backup: Path) -> None:
    """Its manifest is that of kubeadm's first host, which founds an empty cluster on an empty disk."""
    first, others = hosts["cp1"], [hosts["cp2"], hosts["cp3"]]
    recover(others[1], "--join", first.endpoint, "--cluster-name", "cp3")
    with first.client() as client:
        client.kv.put(OLD, b"3")
    first.write_manifest("etcd", first.etcd_command())
    recover(first, "--stand-by", "--for", "cp1")
    votes = [recover(plane, "--stand-by", "--for", "cp1")["survivor"] for plane in others]
    lines = [word for vote in votes for word in ("--seen", vote)]
    shutil.rmtree(first.data)
    founded = recover(first, "--from", backup, "--cluster-name", "cp1", *lines)
    recover(others[0], *joining(founded))
    for plane in (
        first,
        others[0],
    ):  # cp3 still stands by. If it did so again, it would vote again, after the answer of cp1
        recover(plane, "--stand-by")
    back = go_back(first)
    go_back(others[0])
    assert "`backstay recover --resume`" in refused(others[1], "--rollback"), "that would undo its earlier join"
    assert "this host must wait for cp1" in refused(others[1], "--resume")
    answer = recover(first, "--look")["survivor"]
    recover(others[1], "--resume", "--seen", answer)  # it has not joined since: its data is from before
    for plane in others:
        plane.wait_ready()
    assert "etcd cannot start on it yet" in back["notes"][0]
    with quickly(first) as client:
        assert not accepts(client, b"into an empty cluster")
    recover(first, "--join", others[0].endpoint)
    hosts.wait_ready()
    assert reads_old(first)
    hosts.same_everywhere()
