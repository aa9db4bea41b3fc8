"""A control plane with a broken etcd, for testing recoveries that are killed or run concurrently."""

import contextlib
import random
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from backstay.errors import BackstayError
from backstay.host import LocalHost
from backstay.recover import RecoverOptions
from tests.support.harness import peers
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import ControlPlane
from tests.support.incidents.recoveries import break_database, fill, plan_on, recovery_on, save

REPOSITORY = Path(__file__).resolve().parents[3]
KEYS = 40
REFUSED = 9
COPIES = 9


class BrokenControlPlane(NamedTuple):
    """A control plane with a broken etcd, a snapshot from before the failure, and a copy of the host's files in the
    broken state.
    """

    plane: ControlPlane
    snapshot: Path
    peer: Peer
    original: Path


@pytest.fixture(scope="module")
def broken(tmp_path_factory: pytest.TempPathFactory) -> Iterator[BrokenControlPlane]:
    place = tmp_path_factory.mktemp("killed")
    peer = peers.newest()
    with ControlPlane(place / "host", peer) as plane:
        plane.wait_ready()
        fill(plane, KEYS)
        snapshot = save(plane, place / "etcd.db")
        break_database(plane)
        for spare in (plane.data / "member/wal").glob("*.tmp"):
            spare.unlink()  # Avoid copying this preallocated 64 MiB file for every test case.
        yield BrokenControlPlane(plane, snapshot, peer, copy(plane.root, place / "original"))


def stop(plane: ControlPlane) -> None:
    plane.kubelet.pause()
    plane.kubelet.kill_all()


def bring(plane: ControlPlane, state: Path) -> None:
    """Replace the host's files with a copy of the directory `state`. The host must be stopped."""
    shutil.rmtree(plane.root)
    copy(state, plane.root)


def copy(source: Path, target: Path) -> Path:
    """Copy a directory tree, retrying on failure because running processes may delete or rename files during the copy."""
    for _ in range(COPIES):
        done = subprocess.run(
            ["cp", "-a", "--sparse=always", source, target], capture_output=True, text=True, check=False
        )
        if done.returncode == 0:
            return target
        shutil.rmtree(target)
    raise AssertionError(done.stderr)


def contend(broken: BrokenControlPlane, chance: random.Random, *, pairs: int = 0, kills: int = 0) -> None:
    """Stress-test recovery on one host, and assert that every case restores all keys.

    `pairs` is the number of cases in which two recoveries run concurrently. `kills` is the number of cases in which a
    recovery is killed at a random time and then completed.
    """
    plane, host = broken.plane, LocalHost(broken.plane.root)
    for number in range(pairs + kills):
        bring(plane, broken.original)
        plane.kubelet.go_on()
        if number < pairs:
            statuses = [each.wait() for each in [recovering(broken, chance.uniform(0, 3)), recovering(broken, 0)]]
            assert sorted(statuses) == [0, REFUSED], statuses
        else:
            killed = recovering(broken, 0)
            with contextlib.suppress(subprocess.TimeoutExpired):
                killed.wait(chance.uniform(0, 12))
            killed.kill()
            if killed.wait() != 0:
                with contextlib.suppress(BackstayError):  # The killed recovery may not have started.
                    recovery_on(host).refuse_unfinished()
                    recovery_on(host).begin(plan_on(host, RecoverOptions(broken.snapshot)))
                with contextlib.suppress(BackstayError):  # The recovery may already have finished.
                    recovery_on(host).resume()
        plane.wait_ready()
        with plane.client() as client:
            assert client.kv.range(b"/registry/", range_end=b"/registry0", count_only=True).count == KEYS
        stop(plane)


def recovering(broken: BrokenControlPlane, late_seconds: float) -> subprocess.Popen[bytes]:
    """Start a recovery in a subprocess that creates its plan immediately and executes it after `late_seconds`."""
    words = [broken.plane.root, broken.snapshot, broken.peer.etcd, broken.peer.version, 0, late_seconds]
    return subprocess.Popen([sys.executable, "-m", "tests.recovery.recover_then_die", *map(str, words)], cwd=REPOSITORY)
