"""Killed after any line of its journal, a recovery is finished by --resume and taken back byte for byte by --rollback."""

import hashlib
import random
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from backstay import errors
from backstay.errors import BackstayError
from backstay.host import LocalHost
from backstay.recover import RecoverOptions
from tests.support.faults.faulty_disk import DEAD
from tests.support.harness.sampling import also_in_integration
from tests.support.incidents.broken_control_plane import (
    KEYS,
    REPOSITORY,
    BrokenControlPlane,
    bring,
    broken,
    contend,
    copy,
    stop,
)
from tests.support.incidents.recoveries import fill, plan_on, recovery_on

__all__ = ["broken"]

DONE_LINES = sorted(range(1, 18, 2), key=lambda line: line % 8)
"""The plan, then two lines for each of eight steps: these are where a step is done. The first, a middle and the last come first."""
RESTORED = 5


@pytest.mark.parametrize("line", also_in_integration(DONE_LINES, 3))
def test_a_recovery_killed_after_a_step_can_be_finished_and_taken_back(
    broken: BrokenControlPlane, line: int, tmp_path: Path
) -> None:
    plane = broken.plane
    bring(plane, broken.original)
    plane.kubelet.go_on()
    die(broken, line)
    stop(plane)
    killed = copy(plane.root, tmp_path / "killed")
    host = LocalHost(plane.root)

    plane.kubelet.go_on()
    with pytest.raises(BackstayError) as refused:
        recovery_on(host).refuse_unfinished()
    assert isinstance(refused.value, errors.RecoveryUnfinished)
    report = recovery_on(host).resume()
    plane.wait_ready()
    with plane.client() as client:
        assert client.kv.range(b"/registry/", range_end=b"/registry0", count_only=True).count == KEYS
    assert report.keys == KEYS
    assert len(report.seconds) == 8
    assert files(Path(report.kept[0])) == files(broken.original / "var/lib/etcd")
    stop(plane)

    bring(plane, killed)
    recovery_on(host).rollback()
    assert_as_before(broken)


def test_a_recovery_killed_before_a_step_is_done_can_be_taken_back(broken: BrokenControlPlane, tmp_path: Path) -> None:
    """Every state in the middle: the files are copied at each line while a whole recovery runs; a kill leaves just these."""
    plane = broken.plane
    bring(plane, broken.original)
    host = LocalHost(plane.root)
    states: list[Path] = []

    def keep(kind: str, step: str) -> None:
        states.append(copy(plane.root, tmp_path / f"{len(states):02}-{kind}-{step}"))

    plane.kubelet.go_on()
    recovery_on(host, keep).begin(plan_on(host, RecoverOptions(broken.snapshot)))
    stop(plane)
    assert [state.name.split("-")[1] for state in states] == ["plan", *["began", "done"] * 8, "finished"]
    for state in states:
        bring(plane, state)
        recovery_on(host).rollback()
        assert_as_before(broken)
        with pytest.raises(BackstayError) as refused:
            recovery_on(host).rollback()
        assert isinstance(refused.value, errors.RecoveryAbsent)


def restart_without_data(broken: BrokenControlPlane) -> None:
    """A recovery is killed before it stops anything. Then somebody removes the damaged data, and etcd starts."""
    plane = broken.plane
    bring(plane, broken.original)
    die(broken, RESTORED)
    shutil.rmtree(plane.data / "member")
    plane.kubelet.go_on()
    plane.wait_ready()


def test_resume_neither_stops_nor_replaces_an_etcd_that_is_in_use_again(broken: BrokenControlPlane) -> None:
    plane, recovery = broken.plane, recovery_on(LocalHost(broken.plane.root))
    restart_without_data(broken)
    fill(plane, 3)
    with plane.client() as client:
        client.maintenance.defragment()  # puts the writes into the database
    etcd = plane.kubelet.process("etcd")
    with pytest.raises(errors.RecoveryOvertaken):
        recovery.resume()
    recovery.rollback()
    assert plane.kubelet.process("etcd") == etcd
    with plane.client() as client:
        assert client.kv.range(b"/registry/", range_end=b"/registry0", count_only=True).count == 3
    stop(plane)


def test_resume_replaces_a_cluster_that_has_only_what_an_api_server_writes(broken: BrokenControlPlane) -> None:
    restart_without_data(broken)
    with broken.plane.client() as client:
        client.kv.put(b"/registry/namespaces/kube-system", b"new")
    assert recovery_on(LocalHost(broken.plane.root)).resume().keys == KEYS
    stop(broken.plane)


def die(broken: BrokenControlPlane, line: int) -> None:
    words = [broken.plane.root, broken.snapshot, broken.peer.etcd, broken.peer.version, line]
    done = subprocess.run(
        [sys.executable, "-m", "tests.recovery.recover_then_die", *map(str, words)],
        cwd=REPOSITORY,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert done.returncode == DEAD, done.stderr


def assert_as_before(broken: BrokenControlPlane) -> None:
    root, original = broken.plane.root, broken.original
    for place in ("etc/kubernetes", "var/lib/etcd"):
        assert files(root / place) == files(original / place)
    assert sorted(each.name for each in (root / "etc/kubernetes").iterdir()) == ["manifests", "pki"]


def files(directory: Path) -> dict[str, tuple[int, int, str]]:
    """Mode, owner and content of everything below a directory, except `.touch`.

    etcd creates and removes that file at each start, so it stays if etcd is stopped in between.
    """
    found = {}
    for path in {directory, *directory.rglob("*")} - {*directory.rglob(".touch")}:
        status = path.stat()
        content = hashlib.blake2b(path.read_bytes()).hexdigest() if path.is_file() else ""
        found[str(path.relative_to(directory))] = (status.st_mode, status.st_uid, content)
    return found


def test_only_one_of_two_concurrently_planned_recoveries_runs(broken: BrokenControlPlane) -> None:
    contend(broken, random.Random(1), pairs=1)
