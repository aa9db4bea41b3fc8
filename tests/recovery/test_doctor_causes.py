"""Every reason for which a real etcd does not start: doctor names it, and its next command repairs it without losing a write.

A repair of `doctor --fix` is also undone, and must give the same bytes back. Where a person has to act, the test does that.
"""

import json
import os
import re
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.harness import peers
from tests.support.harness.peers import Peer
from tests.support.harness.sampling import also_in_integration
from tests.support.hosts.three_hosts import Hosts, command
from tests.support.hosts.ways_in import commands_in
from tests.support.incidents import causes_of_one
from tests.support.incidents.busy_machine import judged, timed_reads
from tests.support.incidents.causes import CAUSES, Cause
from tests.support.incidents.causes_of_one import OneOfThree, count, stop, write
from tests.support.incidents.recoveries import save
from tests.support.incidents.refusing_etcd import LOGS, SKIPPED, Scene, type_on

WORDS_SECONDS = 30.0


@pytest.fixture
def place() -> Iterator[Path]:
    """A directory that every user may enter, for etcds that do not run as root. Each pytest closes its own to others."""
    with tempfile.TemporaryDirectory(prefix="backstay-causes-") as name:
        Path(name).chmod(0o755)
        yield Path(name)


@pytest.mark.parametrize("cause", also_in_integration(CAUSES, 2), ids=str)
def test_a_cause_is_named_and_its_next_command_loses_nothing(cause: Cause, place: Path) -> None:
    """A raft snapshot does not mean that the log is incomplete, and etcd creates an empty database at each failed start."""
    if cause.needs_root and os.geteuid() != 0:
        pytest.skip("only root can start an etcd as another user")
    with Scene(place, peers.peer(cause.version), flags=cause.flags) as scene:
        cause.breaks(scene)
        scene.start()
        said = scene.doctor()
        assert said["cause"] == cause.cause, said
        scene.plane.kubelet.pause()
        if cause.without_log:
            scene.log.unlink(missing_ok=True)
            assert scene.doctor()["cause"] == cause.cause
        scene.plane.kubelet.go_on()
        assert (said["repair"] is not None, said["decision"] is not None) == (
            cause.is_repaired,
            cause.mends is not None,
        ), said
        broken = scene.files()
        if cause.mends is not None:
            cause.mends(scene)
        elif cause.is_repaired:
            fixed = scene.fix(*said["next_command"].removeprefix("sudo backstay doctor --fix").split())
            assert (fixed["outcome"]["state"], fixed["cause"]) == ("repaired", "none"), fixed
            assert "did not change" in fixed["outcome"]["proof"]
        else:
            done = scene.type(said["next_command"])
            assert done.returncode in (0, 3), done.stderr
        scene.wait_serving()
        assert scene.count() == cause.keys
        scene.stop()  # what was changed must also hold at the next boot
        scene.start(0.1)
        scene.wait_serving()
        assert scene.count() == cause.keys
        if cause.is_repaired:
            scene.stop()
            has_compacted = cause.cause == "quota-exceeded"
            undo = scene.doctor("--undo", "--yes")["outcome"]
            assert undo["state"] == ("not-undone" if has_compacted else "undone")
            assert ("cannot be undone" in undo["proof"]) == has_compacted
            assert scene.files() == broken


def test_thirty_causes_are_named_without_the_log_of_etcd() -> None:
    """Each row is tried with and without the log."""
    rows = (*CAUSES, *causes_of_one.CAUSES)
    assert len({each.number for each in rows if each.without_log}) >= 30


@pytest.fixture(scope="module")
def hosts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Hosts]:
    """Three members with some keys; each test leaves them in health."""
    with _only_etcd(Hosts(tmp_path_factory.mktemp("hosts"), peers.newest(), 3, are_apart=True)) as found:
        _wait_serving(found)
        write(found, "first")
        yield found


@pytest.mark.parametrize("cause", causes_of_one.CAUSES, ids=str)
def test_one_broken_member_of_three_is_advised_to_join_and_not_to_restore(cause: OneOfThree, hosts: Hosts) -> None:
    broken = hosts["cp3"]
    stop(broken)
    log = broken.root / "etcd.log"
    place = broken.path(LOGS)
    place.mkdir(parents=True, exist_ok=True)
    (place / "0.log").unlink(missing_ok=True)
    (place / "0.log").symlink_to(log)
    cause.breaks(hosts)
    log.unlink(missing_ok=True)
    broken.kubelet.go_on()
    broken.wait_for(lambda: log.exists() and cause.in_log in log.read_text(), "etcd does not say why")
    deadline = time.monotonic() + WORDS_SECONDS
    while (said := _doctor(broken))["cause"] != cause.cause and time.monotonic() < deadline:
        time.sleep(0.5)
    assert said["cause"] == cause.cause, said
    if cause.without_log:
        broken.kubelet.pause()
        (place / "0.log").unlink()
        assert _doctor(broken)["cause"] == cause.cause
        broken.kubelet.go_on()
    before = count(hosts["cp1"])
    done = type_on(broken, said["next_command"])
    assert done.returncode in (0, 3), done.stderr
    assert bool(said["decision"]) is cause.is_a_choice
    if cause.is_a_choice:
        for_all_hosts, join, *_ = commands_in(said["decision"])
        assert "--hosts" in for_all_hosts
        done = type_on(broken, join)
        assert done.returncode == 0, done.stderr
    broken.wait_for(lambda: count(broken) == before, f"writes are missing after {said['next_command']}")
    assert before == count(hosts["cp1"])


def test_a_lost_quorum_comes_back_by_starting_the_hosts_that_are_named(hosts: Hosts) -> None:
    """Cause 37. Nothing is restored, and no write is lost."""
    cp1, cp2, cp3 = hosts
    before = count(cp1)
    stop(cp2)
    stop(cp3)
    deadline = time.monotonic() + WORDS_SECONDS
    while (said := _doctor(cp1))["cause"] != "quorum-lost" and time.monotonic() < deadline:
        time.sleep(0.5)
    assert "cp2 (127.0.0.2) and cp3 (127.0.0.3) are not responding" in said["sentence"], said
    assert said["next_command"] == "sudo backstay doctor   # on 127.0.0.2"
    assert _doctor(cp2)["next_command"] == "sudo systemctl start kubelet"
    cp2.kubelet.go_on()
    cp1.wait_for(lambda: count(cp1) == before, "writes are missing")
    cp3.kubelet.go_on()
    cp3.wait_for(lambda: count(cp3) == before, "writes are missing")


def test_learners_that_stayed_on_disk_are_corrected_by_the_release_that_is_named(tmp_path: Path) -> None:
    """Cause 23: 3.5.1 leaves promoted members as learners on disk, and 3.6 refuses two of them."""
    old, corrected, new = (peers.peer(version) for version in ("3.5.1", "3.5.35", "3.6.16"))
    grown = Hosts(tmp_path, old, 3)
    for plane in grown:
        for manifest in plane.manifests.iterdir():
            manifest.unlink()
    cp1, _, cp3 = grown
    cp1.write_manifest("etcd", cp1.etcd_command())
    with grown:
        cp1.wait_for(lambda: count(cp1) >= 0, "etcd does not serve")
        write(grown, "first")
        causes_of_one.grow(grown, "cp2")
        causes_of_one.grow(grown, "cp3")
        before = count(cp1)
        causes_of_one.use(cp3, new)
        log = cp3.root / "etcd.log"
        cp3.wait_for(lambda: "too many learner members" in log.read_text(), "etcd does not say why")
        place = cp3.path(LOGS)
        place.mkdir(parents=True)
        (place / "0.log").symlink_to(log)
        said = _doctor(cp3)
        assert said["cause"] == "wrong-release", said
        assert "etcd 3.5.24 or later" in said["decision"]
        for release in (corrected, new):
            for plane in reversed(list(grown)):
                causes_of_one.use(plane, release)
                plane.wait_for(lambda plane=plane: count(plane) == before, "writes are missing")


@pytest.mark.parametrize("later_keys", [0, 30])
def test_hosts_that_each_restored_a_backup_become_one_cluster_again(later_keys: int, tmp_path: Path) -> None:
    """Without --initial-cluster, etcd's tool gives every host the same cluster id and the same member id."""
    with _only_etcd(Hosts(tmp_path, peers.newest(), 3, are_apart=True)) as apart:
        cp1, cp2, cp3 = apart
        _wait_serving(apart)
        write(apart, "first")
        backup = save(cp1, tmp_path / "backup.db")
        apart.power_cut()
        apart.wipe()
        for plane in apart:
            restoring = [str(plane.peer.etcdutl), "snapshot", "restore", str(backup), f"--data-dir={plane.data}"]
            subprocess.run(restoring, check=True, capture_output=True)
        apart.power_on()
        _wait_serving(apart)
        write(apart, "later", later_keys)
        assert _doctor(cp1, "--endpoints", ",".join(each.endpoint for each in apart))["cause"] == "two-clusters"
        refusal = type_on(cp2, f"backstay recover --join {cp1.endpoint} --cluster-name cp2").stderr
        (correction,) = re.findall(r"on the host that runs cp1, run `(.*?)`", refusal)
        type_on(cp1, correction)
        assert "peer-url-default" not in {each["code"] for each in _doctor(cp1)["findings"]}
        with timed_reads(*(plane.client for plane in apart)):
            for plane in (cp2, cp3):
                assert _doctor(cp1)["cause"] == "two-clusters"
                said = _doctor(plane)
                assert said["cause"] == "two-clusters", said
                assert "backstay recover --join" in said["decision"]
                done = type_on(plane, f"backstay recover --join {cp1.endpoint} --cluster-name {plane.name}")
                assert done.returncode == 0, done.stderr
            assert [judged(_doctor(plane))["cause"] for plane in apart] == ["none"] * 3
        assert apart.voters() == ["cp1", "cp2", "cp3"]
        assert [count(plane) for plane in apart] == [30 + later_keys] * 3


def _only_etcd(hosts: Hosts) -> Hosts:
    for plane in hosts:
        for name in ("kube-apiserver", "kube-controller-manager", "kube-scheduler"):
            (plane.manifests / f"{name}.yaml").unlink()
    return hosts


def _wait_serving(hosts: Hosts) -> None:
    for plane in hosts:
        plane.wait_for(lambda plane=plane: count(plane) >= 0, "etcd does not serve")


def _doctor(plane: object, *words: str) -> dict[str, Any]:
    _, out, _ = command(plane, "doctor", "--quiet", "-o", "json", "--skip", SKIPPED, *words)  # type: ignore[arg-type]
    said: dict[str, Any] = json.loads(out)
    return said


def test_the_next_release_is_asked_before_the_upgrade(place: Path) -> None:
    peer: Peer = peers.peer("3.5.35")
    with Scene(place, peer, flags=("--enable-v2=true",)) as scene:
        scene.start(0.1)
        scene.wait_serving()
        said = scene.doctor("--before-upgrade", "3.6")
        assert said["cause"] == "upgrade-refused"
        assert "enable-v2" in said["sentence"]
        assert "remove this flag" in said["decision"]
        scene.tell()
        scene.stop()
        scene.start(0.1)
        scene.wait_serving()
        with timed_reads(scene.plane.client):
            assert judged(scene.doctor("--before-upgrade", "3.6"))["cause"] == "none"
        assert "minor-skipped" in scene.doctor("--before-upgrade", "3.7")["explains"]
