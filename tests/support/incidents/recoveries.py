"""Helpers that break a simulated control plane and recover it by calling the library directly instead of the CLI."""

from collections.abc import Callable
from datetime import datetime
from pathlib import Path

from backstay.cluster.etcd_binary import EtcdProgram
from backstay.durable import LocalDisk
from backstay.formats.wal import SEGMENT_SIZE
from backstay.host import Host, LocalHost
from backstay.recover import (
    RecoverOptions,
    RecoverPlan,
    RecoverReport,
    Recovery,
    RecoveryTools,
    gather_facts,
    make_plan,
    refuse_unasked,
)
from backstay.runtime.clock import SystemClock
from backstay.telemetry import SilentProgress
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import ControlPlane


def recovery_on(host: Host, after_line: Callable[[str, str], None] = lambda kind, step: None) -> Recovery:
    """Return a `Recovery` for `host`."""
    return Recovery(RecoveryTools(host, LocalDisk(), SystemClock(), SilentProgress(), after_line=after_line))


def plan_on(host: Host, options: RecoverOptions, *, typed: str = "", began: datetime | None = None) -> RecoverPlan:
    """Run the pre-recovery safety checks and return the recovery plan."""
    clock = SystemClock()
    began = began or clock.now()
    facts = gather_facts(options, host, clock, SilentProgress(), recovery_on(host).stopped())
    refuse_unasked(facts, typed, options.gone)
    return make_plan(facts, options, began, host.root)


def recover(root: Path, snapshot: Path, prover: Peer | None = None, *, typed: str = "") -> RecoverReport:
    """Recover the host at `root` from `snapshot`. `prover` is the etcd release used to verify the restored data."""
    host = LocalHost(root)
    program = EtcdProgram(prover.etcd, prover.version) if prover is not None else None
    return recovery_on(host).begin(plan_on(host, RecoverOptions(snapshot, program=program), typed=typed))


def fill(plane: ControlPlane, count: int) -> int:
    """Write `count` keys with Kubernetes-style names and return the last revision."""
    with plane.client() as client:
        for number in range(count):
            resource = "services/specs" if number % 4 == 0 else "pods"
            last = client.kv.put(f"/registry/{resource}/default/{number:05}".encode(), b"x" * 50)
    return last.header.revision


def save(plane: ControlPlane, path: Path) -> Path:
    """Save a snapshot of the running etcd to `path`."""
    with plane.client() as client, path.open("wb") as file:
        for chunk in client.maintenance.snapshot():
            file.write(chunk.blob)
    return path


def outgrow_the_first_segment(plane: ControlPlane) -> None:
    """Fill the WAL with no-op requests and delete its first segment, so that the WAL no longer goes back to the
    cluster's first start.
    """
    log = plane.data / "member/wal"
    (first,) = log.glob("*.wal")
    with plane.client() as client:
        for _ in range(SEGMENT_SIZE // 1_000_000 + 2):
            client.kv.delete_range(b"x" * 1_000_000)
    assert len(list(log.glob("*.wal"))) == 2
    first.unlink()


def break_log(plane: ControlPlane) -> None:
    """Corrupt the start of the WAL, so that etcd fails to start although its database is intact."""
    _stop_pods(plane)
    log = next((plane.data / "member/wal").glob("*.wal"))
    with log.open("r+b") as file:
        file.seek(20)
        file.write(b"\xff" * 40)


def break_database(plane: ControlPlane) -> None:
    """Stop the pods and overwrite the start of the database file to simulate disk corruption."""
    _stop_pods(plane)
    with (plane.data / "member/snap/db").open("r+b") as file:
        file.write(b"\xff" * 16384)


def _stop_pods(plane: ControlPlane) -> None:
    plane.kubelet.pause()
    plane.kubelet.stop_all()
