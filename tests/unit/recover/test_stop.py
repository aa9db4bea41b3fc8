"""A component that does not end is helped once, then named; nothing was exchanged by then, and going on works."""

import fcntl
from pathlib import Path

import pytest

from backstay import errors
from backstay.durable import LocalDisk
from backstay.errors import BackstayError
from backstay.host import Container, LocalHost, Process
from backstay.recover import RecoverOptions, Recovery, RecoveryTools, journal
from backstay.telemetry import SilentProgress
from tests.support.harness.peers import Peer
from tests.support.harness.running_clock import RunningClock
from tests.support.hosts.kubelet import ControlPlane
from tests.support.incidents.recoveries import plan_on, recovery_on
from tests.support.samples import golden


class Containers:
    """A runtime in which one container runs until it is stopped."""

    def __init__(self, name: str = "kube-scheduler") -> None:
        self._name = name
        self.stopped: list[str] = []

    def list(self, name: str) -> tuple[Container, ...]:
        if name != self._name or self.stopped:
            return ()
        return (Container("c1", name, f"{name}-node", "CONTAINER_RUNNING"),)

    def stop(self, container: Container, timeout_seconds: int) -> None:
        self.stopped.append(container.name)


class HostWithUnstoppableProcess(LocalHost):
    """A host on which a program runs that nobody ends."""

    def processes(self) -> tuple[Process, ...]:
        return (Process(4711, "etcd", ("etcd", f"--data-dir={self.path('/var/lib/etcd')}"), 0),)


class CrashLoopHost(LocalHost):
    """A host whose etcd crashes again and again. It is gone when its manifest is, and starts once more."""

    def __init__(self, root: Path, clock: RunningClock) -> None:
        super().__init__(root)
        self._clock = clock

    def processes(self) -> tuple[Process, ...]:
        is_back = 1 <= self._clock.seconds < 5
        return (Process(4711, "etcd", ("etcd", f"--data-dir={self.path('/var/lib/etcd')}"), 0),) if is_back else ()


@pytest.fixture
def node(newest_peer: Peer, tmp_path: Path) -> ControlPlane:
    (tmp_path / "etcd.db").write_bytes(golden.snapshot("3.6.16"))
    return ControlPlane(tmp_path / "host", newest_peer)


def recovery(host: LocalHost, clock: RunningClock) -> Recovery:
    return Recovery(RecoveryTools(host, LocalDisk(), clock, SilentProgress()))


def test_a_process_that_stays_is_named_and_nothing_is_exchanged(node: ControlPlane, tmp_path: Path) -> None:
    host, clock = HostWithUnstoppableProcess(node.root), RunningClock()
    plan = plan_on(host, RecoverOptions(tmp_path / "etcd.db"))
    with pytest.raises(BackstayError) as refused:
        recovery(host, clock).begin(plan)
    assert isinstance(refused.value, errors.ComponentStuck)
    assert "process 4711" in refused.value.where
    assert "--resume" in refused.value.next_step
    assert not plan.exchanges[0].kept.exists()
    recovery_on(LocalHost(node.root)).rollback()
    assert len(list(node.manifests.iterdir())) == 4


@pytest.mark.slow
def test_a_container_that_the_kubelet_leaves_is_stopped_through_the_runtime(node: ControlPlane, tmp_path: Path) -> None:
    containers, clock = Containers(), RunningClock()
    host = LocalHost(node.root, containers=containers)
    plan = plan_on(host, RecoverOptions(tmp_path / "etcd.db"))
    with pytest.MonkeyPatch.context() as patch:
        # No kubelet is here to start etcd again, and a clock of ours is none for gRPC.
        patch.setattr("backstay.recover.bootstrap.verify.wait_until_serving", _stop_here)
        with pytest.raises(StopHere):
            recovery(host, clock).begin(plan)
    assert containers.stopped == ["kube-scheduler"]
    assert plan.exchanges[0].is_done


class StopHere(Exception):
    pass


def _stop_here(*arguments: object) -> None:
    raise StopHere


def test_an_etcd_that_crashes_again_and_again_is_gone_only_when_it_stays_away(
    node: ControlPlane, tmp_path: Path
) -> None:
    """Else it starts on a directory that is exchanged at this moment."""
    clock = RunningClock()
    host = CrashLoopHost(node.root, clock)
    plan = plan_on(host, RecoverOptions(tmp_path / "etcd.db"))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("backstay.recover.bootstrap.verify.wait_until_serving", _stop_here)
        with pytest.raises(StopHere):
            recovery(host, clock).begin(plan)
    found = journal.newest(node.path(journal.DIRECTORY), LocalDisk(), clock)
    assert found is not None
    assert found.seconds()["stop"] >= 5


def test_an_unresponsive_api_server_is_not_waited_for(node: ControlPlane, tmp_path: Path) -> None:
    """Without etcd it takes its whole grace period to end."""
    containers, clock = Containers("kube-apiserver"), RunningClock()
    host = LocalHost(node.root, containers=containers)
    plan = plan_on(host, RecoverOptions(tmp_path / "etcd.db"))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("backstay.recover.bootstrap.verify.wait_until_serving", _stop_here)
        with pytest.raises(StopHere):
            recovery(host, clock).begin(plan)
    assert containers.stopped == ["kube-apiserver"]
    assert clock.seconds < 10


def test_a_process_that_still_holds_the_data_for_a_moment_is_waited_for(node: ControlPlane, tmp_path: Path) -> None:
    """Killed while it waits for a slow disk, it is in no list any more."""
    database = node.data / "member/snap/db"
    database.parent.mkdir(parents=True)
    plan = plan_on(LocalHost(node.root), RecoverOptions(tmp_path / "etcd.db"))
    with database.open("wb") as held, pytest.MonkeyPatch.context() as patch:

        class LettingGo(RunningClock):
            def sleep(self, seconds: float) -> None:
                super().sleep(seconds)
                if self.seconds > 10:
                    fcntl.flock(held, fcntl.LOCK_UN)

        fcntl.flock(held, fcntl.LOCK_EX)
        patch.setattr("backstay.recover.bootstrap.verify.wait_until_serving", _stop_here)
        with pytest.raises(StopHere):
            recovery(LocalHost(node.root), LettingGo()).begin(plan)
