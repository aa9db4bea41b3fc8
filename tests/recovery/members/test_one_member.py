"""One member is broken, gone or elsewhere, and the others serve. And members that leave."""

import shutil
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from backstay.recover import parse_survivor
from tests.support.hosts.kubelet import ControlPlane, Ports
from tests.support.hosts.three_hosts import Hosts, accepts, command, lasting_ports, quickly, recover, refused, removals
from tests.support.server.member_soak import Report

NAMES = ("cp1", "cp2", "cp3")


def damage(plane: ControlPlane) -> None:
    """Overwrite two megabytes of its database."""
    with (plane.data / "member/snap/db").open("r+b") as database:
        database.seek(8192)
        database.write(b"\xde\xad" * (1 << 20))


def empty(plane: ControlPlane) -> None:
    """Lose its data."""
    shutil.rmtree(plane.data)


def move(plane: ControlPlane) -> None:
    """Give it another address, with the data that it has."""
    plane.move(Ports(*lasting_ports(4)))


def replace(plane: ControlPlane) -> None:
    """Another machine of that name, as kubeadm's first host is set up: its etcd founds a cluster of its own at once."""
    empty(plane)
    plane.data.mkdir(mode=0o700)
    plane.move(Ports(*lasting_ports(4)))
    plane.kubelet.go_on()
    plane.wait_ready()


@pytest.mark.parametrize("trouble", [damage, empty, move, replace])
def test_one_member_is_replaced_while_others_write(trouble: object, hosts: Hosts, tell: Report) -> None:
    assert callable(trouble)
    plane, living = hosts["cp2"], hosts["cp1"]
    plane.kubelet.pause()
    plane.kubelet.kill_all()
    trouble(plane)
    plane.kubelet.go_on()
    # A member that has moved connects to the others, and may serve again. Then the guard wants its name.
    more = {replace: ["--replaces", "cp2"], move: ["--cluster-name", "cp2"]}.get(trouble, [])
    with watched(living) as seen:
        joined = recover(plane, "--join", living.endpoint, *more)
    tell(
        f"5 one member: {trouble.__name__}",
        f"voter after {joined['seconds_to_voter']:.1f} s, API ready after {joined['seconds_to_ready']:.1f} s; longest wait of a "
        f"writer {seen['gap']:.2f} s, at least {seen['fewest']:.0f} living voters",
    )
    assert seen["fewest"] >= 2
    hosts.wait_ready()
    assert hosts.voters() == list(NAMES)
    hosts.same_everywhere()


@contextmanager
def watched(plane: ControlPlane) -> Iterator[dict[str, float]]:
    """How long a writer waited at most, and how many voters there were at least."""
    seen, is_over = {"gap": 0.0, "fewest": 9.0}, threading.Event()

    def write() -> None:
        with plane.client() as client:
            while not accepts(client, b"watched"):  # who was killed may have led, and the others elect
                pass
            written = time.monotonic()
            while not is_over.is_set():
                if accepts(client, b"watched"):
                    seen["gap"] = max(seen["gap"], time.monotonic() - written)
                    written = time.monotonic()

    def count() -> None:
        with plane.client() as client:
            while not is_over.wait(0.1):
                members = client.cluster.members(linearizable=False).members
                seen["fewest"] = min(
                    seen["fewest"], len([each for each in members if each.name and not each.is_learner])
                )

    threads = [threading.Thread(target=each) for each in (write, count)]
    for thread in threads:
        thread.start()
    try:
        yield seen
    finally:
        is_over.set()
        for thread in threads:
            thread.join()


def test_an_emptied_disk_bootstraps_no_cluster(hosts: Hosts, tell: Report) -> None:
    served = 0
    for name in NAMES:
        plane, other = hosts[name], next(hosts[other] for other in NAMES if other != name)
        if "--initial-cluster-state=existing" not in (plane.manifests / "etcd.yaml").read_text():
            recover(plane, "--join", other.endpoint, "--cluster-name", name)  # as kubeadm left it: recover seals it
        plane.kubelet.pause()
        plane.kubelet.kill_all()
        shutil.rmtree(plane.data)
        plane.data.mkdir(mode=0o700)
        plane.kubelet.go_on()
        plane.wait_for(lambda plane=plane: "cannot fetch cluster info" in plane.log("etcd"), f"{name} starts")
        with quickly(plane) as client:
            served += accepts(client, b"into an empty cluster")
        status, said, _ = command(plane, "doctor", "-o", "json", "--skip", "backups,space,clock")
        assert status != 0
        assert "recover --join" in said
        recover(plane, "--join", other.endpoint)
    hosts.wait_ready()
    tell("6 an emptied disk on each host in turn", f"{served} of 3 served a client")
    assert served == 0


def test_a_member_leaves_and_returns(hosts: Hosts) -> None:
    plane = hosts["cp2"]
    before = removals(plane)
    left = recover(hosts["cp1"], "--leave", "cp2")
    assert sorted(left["remaining"]) == ["cp1", "cp3"]
    plane.wait_for(lambda: removals(plane) > before, "it goes on")
    assert '"cause":"member-removed"' in command(plane, "doctor", "-o", "json", "--skip", "backups,space,clock")[1]
    recover(plane, "--join", hosts["cp3"].endpoint)
    left_here = recover(plane, "--leave", "cp2")
    assert "was permanently removed from its cluster" in refused(plane, "--resume")
    assert parse_survivor(left_here["survivor"]).is_whole
    recover(plane, "--join", hosts["cp3"].endpoint)
    hosts.wait_ready()
    hosts.same_everywhere()


def test_all_but_one_leave_and_return(hosts: Hosts) -> None:
    """The last two steps are asked for on the host that stays, and on the one that goes."""
    stays, others = hosts["cp2"], (hosts["cp1"], hosts["cp3"])
    assert recover(stays, "--leave", "cp1")["remaining"] != ["cp2"]
    others[1].kubelet.pause()
    others[1].kubelet.kill_all()
    assert "create a new cluster from this host's data" in refused(stays, "--leave", "cp3")
    others[1].kubelet.go_on()
    others[1].wait_ready()
    recover(others[1], "--leave", "cp3")
    with stays.client() as client:
        assert accepts(client, b"alone")
    assert "the last member" in refused(stays, "--leave", "cp2")
    for plane in others:
        recover(plane, "--join", stays.endpoint)
    hosts.wait_ready()
    hosts.same_everywhere()
