"""The hosts of the pages about clusters of several members: cp1, cp2 and cp3, each below a directory of its own."""

import shutil
from collections.abc import Iterator
from itertools import count
from pathlib import Path

import pytest

from backstay.durable import LocalDisk
from backstay.snapshot import restore as restoring
from backstay.snapshot.restore import Changes, Target
from backstay.telemetry import SilentProgress
from tests.support.harness import peers
from tests.support.hosts.three_hosts import Hosts
from tests.support.incidents.recoveries import fill, save
from tests.support.samples import golden

VALUE = b"x" * 50
BACKUP = "backup/etcd.db"


def three_hosts_lost(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """All lost power; cp1 and cp3 have lost their disks too, and cp3 has not come back. cp1 has the backup."""
    peer = peers.newest()
    patch.setenv("PATH", str(peer.etcd.parent))
    with Hosts(root, peer) as hosts:
        hosts.wait_ready()
        fill(hosts["cp1"], 300)
        (root / "cp1/backup").mkdir()
        save(hosts["cp1"], root / "cp1" / BACKUP)
        hosts.power_cut()
        hosts.seal()
        hosts.wipe("cp1", "cp3")
        hosts.power_on()
        yield


def one_member_differs(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """All serve, and one value on cp2 is another than on cp1 and cp3. With kubeadm's check at the start etcd would not start so."""
    with Hosts(root, peers.newest()) as hosts:
        hosts.wait_ready()
        fill(hosts["cp1"], 300)
        hosts.same_everywhere()
        plane = hosts["cp2"]
        plane.kubelet.pause()
        plane.kubelet.stop_all()
        database = plane.data / "member/snap/db"
        content = database.read_bytes()
        assert VALUE in content
        database.write_bytes(content.replace(VALUE, b"y" + VALUE[1:]))
        manifest = plane.manifests / "etcd.yaml"
        manifest.write_text(manifest.read_text().replace("InitialCorruptCheck=true", "InitialCorruptCheck=false"))
        plane.kubelet.go_on()
        hosts.wait_ready()
        yield


def two_hosts_gone(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """Nothing runs; cp1 and cp2 have their data, and cp3 burnt."""
    hosts_with_equal_data(root)
    shutil.rmtree(root / "cp3")
    yield


def hosts_with_equal_data(root: Path) -> Hosts:
    """Three hosts of one cluster; cp1 has the lowest member id. Nothing runs there."""
    hosts = Hosts(root, peers.newest())
    snapshot = root / "etcd.db"
    snapshot.write_bytes(golden.snapshot("3.6.16"))
    everybody = ",".join(f"{plane.name}={plane.peer_url}" for plane in hosts)
    made = (restoring.new_cluster(everybody, f"token-{number}") for number in count())
    cluster = next(each for each in made if min(each.members, key=lambda member: member.id).name == "cp1")
    targets = tuple(Target(plane.name, root / "made" / plane.name) for plane in hosts)
    with restoring.open_source(snapshot, skip_hash_check=False) as store:
        facts = restoring.examine(store, skip_hash_check=False, progress=SilentProgress())
        plan = restoring.make_plan(facts, Changes(keep_revision=True, clear_alarms=True), cluster, targets)
        disk, progress = LocalDisk(), SilentProgress()
        restoring.restore(store, plan, cluster, targets, disk=disk, progress=progress, parent=root / "made")
    for plane in hosts:
        plane.data.rmdir()
        shutil.move(root / "made" / plane.name, plane.data)
    return hosts
