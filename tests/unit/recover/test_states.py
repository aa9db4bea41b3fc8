"""A recovery stops nothing that could not start again, and is taken back from every state in which it can stop.

Nothing runs here: what is looked at is the files. `tests/recovery/test_recover_killed.py` does it with a real control plane.
"""

import os
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.cli.app import run
from backstay.cluster import start_timeouts
from backstay.errors import BackstayError
from backstay.host import Listener, LocalHost, Process, UnitState
from backstay.recover import RecoverOptions, gather_host, plan_stand_by, tasks
from backstay.recover.bootstrap import steps, verify
from backstay.recover.bootstrap.verify import RecoveryProof
from backstay.recover.host import control_plane
from backstay.recover.step_context import Act, Result, Work
from backstay.runtime.clock import SystemClock
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import DATA, PKI, ControlPlane
from tests.support.incidents.recoveries import plan_on, recovery_on
from tests.support.samples import golden

STEPS = ("check", "restore", "prove", "stop", "exchange", "etcd", "kube-apiserver", "controllers")


class Units:
    """A service manager that has a kubelet in one state."""

    def __init__(self, state: UnitState) -> None:
        self._state = state

    def state(self, unit: str) -> UnitState:
        return self._state if unit == "kubelet.service" else UnitState.ABSENT

    def restarts(self, unit: str) -> int:
        return 0

    def stop(self, unit: str) -> None:
        raise AssertionError

    start = stop

    def reload(self) -> None:
        raise AssertionError


class TakenPort(LocalHost):
    """A host on which a program has etcd's port."""

    port = 0

    def processes(self) -> tuple[Process, ...]:
        return (Process(4711, "haproxy", ("haproxy",), 0),)

    def listeners(self) -> tuple[Listener, ...]:
        return (Listener("127.0.0.1", self.port, 4711),)


@pytest.fixture
def node(newest_peer: Peer, tmp_path: Path) -> ControlPlane:
    plane = ControlPlane(tmp_path / "host", newest_peer)
    plane.data.rmdir()
    golden.unpack("3.5.35/killed", plane.data)
    (tmp_path / "etcd.db").write_bytes(golden.snapshot("3.6.16"))
    return plane


@pytest.fixture
def answering(monkeypatch: pytest.MonkeyPatch) -> None:
    """As if etcd and the API server answered when they are asked."""
    monkeypatch.setattr(verify, "wait_until_serving", lambda work: None)
    monkeypatch.setattr(verify, "compare", lambda options, prediction, clock, with_hash: RecoveryProof((), ()))
    monkeypatch.setattr(control_plane, "readiness", lambda port, address, seconds=0.0, certificate=None: 200)


def files(root: Path) -> dict[str, bytes]:
    """Everything that a recovery moves: manifests and data."""
    places = [path for place in ("etc/kubernetes", "var/lib/etcd") for path in (root / place).rglob("*")]
    return {str(path.relative_to(root)): path.read_bytes() if path.is_file() else b"" for path in places}


def failing(act: Act, *, acts_first: bool) -> Act:
    def fail(work: Work[Any]) -> Result:
        if acts_first:
            act(work)
        raise errors.ComponentStuck("stuck")

    return fail


@pytest.mark.extended(after=3)
@pytest.mark.slow
@pytest.mark.parametrize("acts_first", [False, True], ids=["before", "after"])
@pytest.mark.parametrize("step", STEPS)
@pytest.mark.usefixtures("answering")
def test_a_recovery_that_fails_in_any_step_is_taken_back(
    step: str, acts_first: bool, node: ControlPlane, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = LocalHost(node.root)
    copy = node.manifests / "etcd.yaml.backup"
    copy.write_bytes((node.manifests / "etcd.yaml").read_bytes())
    before = files(node.root)
    plan = plan_on(host, RecoverOptions(tmp_path / "etcd.db"))
    with monkeypatch.context() as patch:
        patch.setitem(steps.ACTS, step, failing(steps.ACTS[step], acts_first=acts_first))  # type: ignore[arg-type]
        with pytest.raises(BackstayError) as stopped:
            recovery_on(host).begin(plan)
    assert "--rollback" in stopped.value.next_step
    recovery_on(host).rollback()
    assert files(node.root) == before


@pytest.mark.usefixtures("answering")
def test_a_rollback_before_the_exchange_stops_no_process(node: ControlPlane, tmp_path: Path) -> None:
    """A component that does not stop stopped the rollback too."""

    class Stubborn(LocalHost):
        def processes(self) -> tuple[Process, ...]:
            return (Process(4711, "etcd", ("etcd", f"--data-dir={self.path(DATA)}"), 0),)

    host = Stubborn(node.root)
    before = files(node.root)
    plan = plan_on(host, RecoverOptions(tmp_path / "etcd.db"))

    def interrupt(kind: str, step: str) -> None:
        if (kind, step) == ("began", "stop"):
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        recovery_on(host, interrupt).begin(plan)
    recovery_on(host).rollback()
    assert files(node.root) == before


@pytest.mark.slow
@pytest.mark.parametrize(
    "kind", [errors.ComponentStuck.kind, errors.ManifestLost.kind, errors.HostRefused.kind], ids=str
)
@pytest.mark.usefixtures("answering")
def test_a_rollback_that_fails_goes_on_as_a_rollback(
    kind: errors.ErrorKind, node: ControlPlane, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`--resume` refuses as soon as a rollback has begun."""

    def fail(work: Work[Any]) -> tuple[str, ...]:
        raise errors.error_class(kind.code)("stuck")

    host = LocalHost(node.root)
    before = files(node.root)
    recovery_on(host).begin(plan_on(host, RecoverOptions(tmp_path / "etcd.db")))
    with monkeypatch.context() as patch:
        patch.setitem(tasks.PROCEDURES, "recover", replace(tasks.PROCEDURES["recover"], undo=fail))  # type: ignore[arg-type]
        with pytest.raises(BackstayError) as stopped:
            recovery_on(host).rollback()
    assert "--resume" not in stopped.value.next_step
    assert stopped.value.next_step.endswith("`backstay recover --rollback`")
    recovery_on(host).rollback()
    assert files(node.root) == before


def test_an_api_server_is_asked_where_it_listens(node: ControlPlane, tmp_path: Path) -> None:
    """One that is bound to an address of the host never answered on the loopback, so the controllers were never started."""
    command = ["kube-apiserver", f"--etcd-servers={node.endpoint}"]
    node.write_manifest("kube-apiserver", [*command, "--bind-address=10.0.0.1", "--secure-port=7443"])
    plan = plan_on(LocalHost(node.root), RecoverOptions(tmp_path / "etcd.db"))
    assert (plan.api_server_address, plan.api_server_port) == ("10.0.0.1", 7443)


@pytest.mark.slow
@pytest.mark.usefixtures("answering")
def test_a_copy_that_a_recovery_has_moved_aside_stays_there_when_the_host_has_stood_by(
    node: ControlPlane, tmp_path: Path
) -> None:
    """The kubelet would run it beside etcd's own manifest."""
    host, clock = LocalHost(node.root), SystemClock()
    copy = node.manifests / "etcd.yaml.backup"
    copy.write_bytes((node.manifests / "etcd.yaml").read_bytes())
    recovery = recovery_on(host)
    recovery.begin(plan_on(host, RecoverOptions(tmp_path / "etcd.db")))
    running = sorted(each.name for each in node.manifests.iterdir())
    facts = gather_host(None, host, clock, recovery.stopped(), shall_start=False)
    recovery.stand_by(plan_stand_by(facts, recovery.moment(), host.root, recovery.aside()))
    assert not list(node.manifests.iterdir())
    recovery.rollback()
    assert sorted(each.name for each in node.manifests.iterdir()) == running


def expire(node: ControlPlane) -> LocalHost:
    node.path(f"{PKI}/etcd/server.crt").write_text("no certificate")
    return LocalHost(node.root)


def no_kubelet(node: ControlPlane) -> LocalHost:
    return LocalHost(node.root, units=Units(UnitState.FAILED))


def failing_kubelet(node: ControlPlane) -> LocalHost:
    """systemd waits before it starts it again."""
    return LocalHost(node.root, units=Units(UnitState.CHANGING))


def taken_port(node: ControlPlane) -> LocalHost:
    host = TakenPort(node.root)
    host.port = node.ports.client
    return host


def unmounted(node: ControlPlane) -> LocalHost:
    command = [word.replace(DATA, "/var/lib/other") for word in node.etcd_command()]
    node.write_manifest("etcd", command)
    return LocalHost(node.root)


def absent_disk(node: ControlPlane) -> LocalHost:
    node.path("/etc/fstab").write_text(f"/dev/sdb1 {DATA}/ ext4 defaults,nofail 0 0\n")
    return LocalHost(node.root)


def mounted_inside(node: ControlPlane) -> LocalHost:
    proc = node.root.parent / "proc"
    proc.mkdir()
    (proc / "mounts").write_text(f"/dev/sda / ext4 rw 0 0\n/dev/sdb {node.data}/member ext4 rw 0 0\n")
    return LocalHost(node.root, proc_directory=proc)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("prepare", "kind", "word"),
    [
        (mounted_inside, errors.StartPrevented.kind, "would hide the restored data after a reboot"),
        (absent_disk, errors.InstallationUnclear.kind, "specifies a disk for this directory"),
        (expire, errors.StartPrevented.kind, "server certificate"),
        (no_kubelet, errors.StartPrevented.kind, "kubelet"),
        (failing_kubelet, errors.StartPrevented.kind, "the kubelet keeps failing"),
        (taken_port, errors.StartPrevented.kind, "haproxy"),
        (unmounted, errors.InstallationUnclear.kind, "exists only inside the container"),
    ],
)
def test_a_control_plane_that_could_not_restart_is_not_stopped(
    prepare: Callable[[ControlPlane], LocalHost],
    kind: errors.ErrorKind,
    word: str,
    node: ControlPlane,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A control plane that is stopped must be able to start again, or the recovery makes the outage worse."""
    monkeypatch.setattr(start_timeouts, "LASTING_SECONDS", 0.1)
    host = prepare(node)
    before = files(node.root)
    with pytest.raises(BackstayError) as refused:
        plan_on(host, RecoverOptions(tmp_path / "etcd.db"))
    assert refused.value.kind is kind
    assert word in refused.value.why
    assert files(node.root) == before
    assert not os.path.exists(node.root / "var/lib/backstay")


def test_an_etcd_that_starts_in_vain_again_and_again_is_no_stranger_on_its_port(
    node: ControlPlane, tmp_path: Path
) -> None:
    """It listens for a moment, and is gone when its name is asked for."""

    class Looping(TakenPort):
        def processes(self) -> tuple[Process, ...]:
            return ()

    host = Looping(node.root)
    host.port = node.ports.client
    assert plan_on(host, RecoverOptions(tmp_path / "etcd.db")).components


@pytest.mark.parametrize("made", [False, True], ids=["nothing left", "an empty directory made by root"])
@pytest.mark.skipif(os.geteuid() != 0, reason="only root gives files to others")
def test_new_data_belongs_to_whom_the_unit_runs_etcd_as(tmp_path: Path, made: bool) -> None:
    """An etcd with `User=etcd` cannot start on a directory of root, and no old one may be left to say whose it was."""
    for place, text in {
        "etc/passwd": "root:x:0:0::/root:/bin/sh\netcd:x:998:997::/var/lib/etcd:/sbin/nologin\n",
        "usr/lib/systemd/system/etcd.service": "[Service]\nUser=etcd\nExecStart=/usr/bin/etcd --data-dir /var/lib/etcd\n",
    }.items():
        (tmp_path / place).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / place).write_text(text)
    (tmp_path / "var/lib").mkdir(parents=True)
    if made:
        (tmp_path / "var/lib/etcd").mkdir(mode=0o750)
    owner = gather_host(None, LocalHost(tmp_path), SystemClock(), shall_start=False).owner
    assert (owner.uid, owner.gid, owner.mode) == (998, 997, 0o750 if made else 0o700)


def test_a_unit_that_systemd_does_not_report_prevents_the_recovery(tmp_path: Path) -> None:
    """While `systemctl` failed, a join exchanged the data, and then waited for an etcd that nobody started."""
    (tmp_path / "var/lib/etcd").mkdir(parents=True)
    (tmp_path / "etc/systemd/system").mkdir(parents=True)
    (tmp_path / "etc/systemd/system/etcd.service").write_text(
        "[Service]\nExecStart=/usr/bin/etcd --data-dir=/var/lib/etcd\n"
    )
    with pytest.raises(BackstayError) as refused:
        gather_host(None, LocalHost(tmp_path, units=Units(UnitState.ACTIVE)), SystemClock())
    assert isinstance(refused.value, errors.StartPrevented) and "etcd.service" in refused.value.why


@pytest.mark.slow
@pytest.mark.usefixtures("answering")
def test_a_rollback_of_an_old_recovery_needs_the_name(
    node: ControlPlane, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The plan shows the date in any case. The last write is that of the files, because etcd does not run."""
    monkeypatch.setattr("backstay.jobs.recovery.host._OLD_STATE_SECONDS", 0)
    host = LocalHost(node.root)
    before, plan = files(node.root), plan_on(host, RecoverOptions(tmp_path / "etcd.db"))
    recovery_on(host).begin(plan)
    assert recovery_on(host).rollback_loss().writes == 0
    database = node.data / "member/snap/db"
    database.write_bytes(b"damaged")
    later = database.stat().st_mtime + 21 * 24 * 3600 + 60
    os.utime(database, (later, later))
    with pytest.raises(errors.RollbackRefused):
        recovery_on(host).rollback()
    words, environment = ["recover", "--rollback", "--yes"], {"BACKSTAY_HOST_ROOT": str(node.root), "PATH": ""}
    assert run(words, environment) == errors.RollbackRefused.kind.exit_status
    assert run([*words, "--cluster-name", node.name], environment) == 0
    report, said = capsys.readouterr()
    assert "Starting:" in report and "Started" not in report
    assert plan.began[:10] in said and "21 days" in said
    assert files(node.root) == before


def test_a_failed_start_shows_what_etcd_has_logged_since(
    node: ControlPlane, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    log = node.path("/var/log/pods/kube-system_etcd-cp_1/etcd/0.log")
    log.parent.mkdir(parents=True)
    lines = ['{"level":"fatal","ts":"2020-01-01T00:00:00Z","msg":"an old error"}']

    def fail(work: Work[Any]) -> None:
        log.write_text("\n".join(lines).replace("NOW", work.clock.now().isoformat()))
        raise errors.HostRefused("the start has failed")

    monkeypatch.setattr(verify, "wait_until_serving", fail)
    host = LocalHost(node.root)
    with pytest.raises(BackstayError) as failed:
        recovery_on(host).begin(plan_on(host, RecoverOptions(tmp_path / "etcd.db")))
    assert "an old error" not in failed.value.why
    lines.append('{"level":"panic","ts":"NOW","msg":"a new error"}')
    with pytest.raises(BackstayError) as failed:
        recovery_on(host).resume()
    assert "a new error" in failed.value.why and "with sudo" not in failed.value.next_step
