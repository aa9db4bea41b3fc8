"""The reasons why one member of a running cluster does not start: ways to break cp3 while cp1 and cp2 serve."""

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
    """`breaks` does it to cp3, which is stopped before and started afterwards. doctor says `cause` there, and its next command
    repairs it; `in_log` are etcd's words where it writes any.
    """

    number: int
    title: str
    breaks: Act
    cause: str
    in_log: str
    without_log: bool = True
    is_a_choice: bool = False
    """Whether a person must say which data is right. The next command then only looks."""

    def __str__(self) -> str:
        return f"{self.number}-{self.title.replace(' ', '-')}"


def stop(plane: ControlPlane) -> None:
    plane.kubelet.pause()
    plane.kubelet.stop_all()


def count(plane: ControlPlane) -> int:
    """The keys that this member serves, -1 where it serves none."""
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
    """Add a learner. etcd refuses every change until its members have been connected for some seconds."""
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
    """The disk as it was before the member acknowledged thirty more writes, as after a virtual machine's snapshot."""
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
    """With the manifest that kubeadm writes at an upgrade, which names everybody and a new cluster."""
    cp3 = hosts["cp3"]
    empty(cp3)
    everybody = ",".join(f"{plane.name}={plane.peer_url}" for plane in hosts)
    cp3.write_manifest("etcd", cp3.etcd_command(initial_cluster=everybody))


def lose_disk_and_members(hosts: Hosts) -> None:
    """kubeadm's manifest of the second host does not name the third."""
    cp3 = hosts["cp3"]
    empty(cp3)
    two = f"cp1={hosts['cp1'].peer_url},cp3={cp3.peer_url}"
    cp3.write_manifest("etcd", cp3.etcd_command("--initial-cluster-state=existing", initial_cluster=two))


def remove(hosts: Hosts) -> None:
    with hosts["cp1"].client() as client:
        member = next(each for each in client.cluster.members().members if each.name == "cp3")
        client.cluster.remove(member.member_id)


def restore_alone(hosts: Hosts) -> None:
    """With etcd's own tool, as a guide for a single host says."""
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
    """A disk that lies: one value differs, and every page looks right."""
    database = hosts["cp3"].data / "member/snap/db"
    content = bytearray(database.read_bytes())
    place = 0
    while (place := content.find(b"x" * 50, place)) >= 0:
        content[place : place + 50] = b"y" * 50
        place += 50
    database.write_bytes(content)


def join_as_learner(hosts: Hosts) -> None:
    """Somebody has followed a guide up to the last step."""
    cp3 = hosts["cp3"]
    remove(hosts)
    add_learner(hosts, cp3)
    empty(cp3)
    everybody = ",".join(f"{plane.name}={plane.peer_url}" for plane in hosts)
    cp3.write_manifest("etcd", cp3.etcd_command("--initial-cluster-state=existing", initial_cluster=everybody))


def grow(hosts: Hosts, name: str) -> None:
    """Let a host without data join as a learner, and promote it."""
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
    """Let another release start on this host, with the same members."""
    stop(plane)
    plane.peer = peer
    program = plane.root / "usr/local/bin/etcd"
    program.unlink()
    program.symlink_to(peer.etcd)
    plane.write_manifest("etcd", plane.etcd_command())
    plane.kubelet.go_on()


CAUSES = (
    # First, because a member that has joined anew has another id: etcd then starts on the empty disk, and says other words.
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
