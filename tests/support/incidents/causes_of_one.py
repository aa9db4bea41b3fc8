"""The reasons why one member of a running cluster fails to start or to serve requests. Each scenario breaks cp3 while
cp1 and cp2 stay healthy.
"""

import shutil
import subprocess
from collections.abc import Callable
from typing import NamedTuple

from backstay.errors import BackstayError
from backstay.text.values import MemberId
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import ControlPlane
from tests.support.hosts.three_hosts import Hosts
from tests.support.incidents.recoveries import save

Act = Callable[[Hosts], None]
REGISTRY = b"/registry/"


class OneOfThree(NamedTuple):
    """A scenario in which one of three members (cp3) fails.

    * `breaks` injects the fault while cp3 is stopped.
    * `cause` is the diagnosis that `doctor` must report on cp3 after the restart.
    * `in_log` is the text expected in etcd's log, if any.

    The command that `doctor` suggests must repair the member, unless the operator has to make a choice (`is_a_choice`).
    """

    number: int
    title: str
    breaks: Act
    cause: str
    in_log: str
    without_log: bool = True
    is_a_choice: bool = False
    """Whether the operator must choose which member's data is correct. If so, the suggested next command is read-only."""

    def __str__(self) -> str:
        return f"{self.number}-{self.title.replace(' ', '-')}"


def stop(plane: ControlPlane) -> None:
    plane.kubelet.pause()
    plane.kubelet.stop_all()


def count(plane: ControlPlane) -> int:
    """Return the number of keys that the member serves under /registry/, or -1 if the request fails."""
    try:
        with plane.client() as client:
            return client.kv.range(REGISTRY, range_end=b"/registry0", count_only=True).count
    except BackstayError:
        return -1


def write(hosts: Hosts, name: str, keys: int = 30) -> None:
    with hosts["cp1"].client() as client:
        for number in range(keys):
            client.kv.put(f"/registry/{name}/{number:03}".encode(), b"x" * 50)


def add_learner(hosts: Hosts, plane: ControlPlane) -> MemberId:
    """Add a learner, retrying because etcd rejects membership changes until its members have been connected for a few seconds."""
    added: list[MemberId] = []

    def is_added() -> bool:
        with hosts["cp1"].client() as client:
            try:
                added.append(client.cluster.add((plane.peer_url,), is_learner=True).member.member_id)
            except BackstayError:
                return False
        return True

    plane.wait_for(is_added, "no member can be added")
    return added[0]


def empty(plane: ControlPlane) -> None:
    shutil.rmtree(plane.data)
    plane.data.mkdir(mode=0o700)


def go_back(hosts: Hosts) -> None:
    """Roll cp3's disk back to before 30 acknowledged writes, as if a virtual machine snapshot had been restored."""
    cp3 = hosts["cp3"]
    old = cp3.root / "old"
    shutil.copytree(cp3.data, old)
    cp3.kubelet.go_on()
    cp3.wait_for(lambda: count(cp3) >= 0, "cp3 does not serve")
    write(hosts, "later")
    cp3.wait_for(lambda: count(cp3) == count(hosts["cp1"]), "cp3 does not catch up")
    stop(cp3)
    shutil.rmtree(cp3.data)
    old.rename(cp3.data)


def lose_disk(hosts: Hosts) -> None:
    """Wipe cp3's data and write the manifest that a kubeadm upgrade produces, which lists all members and bootstraps a
    new cluster.
    """
    cp3 = hosts["cp3"]
    empty(cp3)
    everybody = ",".join(f"{plane.name}={plane.peer_url}" for plane in hosts)
    cp3.write_manifest("etcd", cp3.etcd_command(initial_cluster=everybody))


def lose_disk_and_members(hosts: Hosts) -> None:
    """Wipe cp3's data and write a manifest that lists only two members, as kubeadm does for the second host."""
    cp3 = hosts["cp3"]
    empty(cp3)
    two = f"cp1={hosts['cp1'].peer_url},cp3={cp3.peer_url}"
    cp3.write_manifest("etcd", cp3.etcd_command("--initial-cluster-state=existing", initial_cluster=two))


def remove(hosts: Hosts) -> None:
    with hosts["cp1"].client() as client:
        member = next(each for each in client.cluster.members().members if each.name == "cp3")
        client.cluster.remove(member.member_id)


def restore_alone(hosts: Hosts) -> None:
    """Restore only cp3 with `etcdutl`, as a single-host guide would instruct."""
    cp3 = hosts["cp3"]
    snapshot = save(hosts["cp1"], cp3.root / "snapshot.db")
    shutil.rmtree(cp3.data)
    tool = cp3.peer.etcdutl
    assert tool is not None
    everybody = ",".join(f"{plane.name}={plane.peer_url}" for plane in hosts)
    words = ["--name=cp3", f"--initial-cluster={everybody}", f"--initial-advertise-peer-urls={cp3.peer_url}"]
    words.append("--initial-cluster-token=restored")
    subprocess.run(
        [tool, "snapshot", "restore", snapshot, f"--data-dir={cp3.data}", *words], check=True, capture_output=True
    )


def change_a_value(hosts: Hosts) -> None:
    """Simulate silent disk corruption by changing values in cp3's database while leaving every page structurally valid."""
    database = hosts["cp3"].data / "member/snap/db"
    content = bytearray(database.read_bytes())
    place = 0
    while (place := content.find(b"x" * 50, place)) >= 0:
        content[place : place + 50] = b"y" * 50
        place += 50
    database.write_bytes(content)


def join_as_learner(hosts: Hosts) -> None:
    """Rejoin cp3 as a learner without promoting it, as if an operator had skipped the last step of the procedure."""
    cp3 = hosts["cp3"]
    remove(hosts)
    add_learner(hosts, cp3)
    empty(cp3)
    everybody = ",".join(f"{plane.name}={plane.peer_url}" for plane in hosts)
    cp3.write_manifest("etcd", cp3.etcd_command("--initial-cluster-state=existing", initial_cluster=everybody))


def grow(hosts: Hosts, name: str) -> None:
    """Add a host with no data as a learner, then promote it."""
    plane, first = hosts[name], hosts["cp1"]
    added = add_learner(hosts, plane)
    with first.client() as client:
        members = [(each.name or name, each.peer_urls[0]) for each in client.cluster.members().members]
        everybody = ",".join(f"{each}={url}" for each, url in members)
        plane.write_manifest("etcd", plane.etcd_command("--initial-cluster-state=existing", initial_cluster=everybody))

        def is_promoted() -> bool:
            try:
                client.cluster.promote(added)
            except BackstayError:
                return False
            return True

        plane.wait_for(is_promoted, "it is not promoted")
    plane.wait_for(lambda: count(plane) >= 0, "it does not serve")


def use(plane: ControlPlane, peer: Peer) -> None:
    """Restart the host's member with another etcd release, without changing the cluster membership."""
    stop(plane)
    plane.peer = peer
    program = plane.root / "usr/local/bin/etcd"
    program.unlink()
    program.symlink_to(peer.etcd)
    plane.write_manifest("etcd", plane.etcd_command())
    plane.kubelet.go_on()


CAUSES = (
    # This case must come first because it depends on cp3's original member ID. The other cases can make cp3 rejoin with
    # a new ID, after which etcd would start successfully on the emptied disk and log a different message.
    OneOfThree(30, "emptied in a running cluster", lose_disk, "database-damaged", "has already been bootstrapped"),
    OneOfThree(29, "disk went back", go_back, "data-apart", "out of range", without_log=False),
    OneOfThree(31, "emptied and other members named", lose_disk_and_members, "database-damaged", "validating peerURLs"),
    OneOfThree(34, "removed", remove, "member-removed", "removed"),
    OneOfThree(35, "restored alone", restore_alone, "data-apart", "cluster ID mismatch"),
    OneOfThree(
        36,
        "data differs",
        change_a_value,
        "data-apart",
        "data inconsistency with peers",
        without_log=False,
        is_a_choice=True,
    ),
    OneOfThree(38, "learner", join_as_learner, "learner-waits", "ready to serve client requests"),
)
