"""doctor prints no recovery that `recover` would refuse, and `recover` stops wherever doctor says "do not restore"."""

import shutil
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from backstay import errors
from backstay.doctor.facts import Facts, Refusal
from backstay.doctor.probes.preflight import refusal_of_recover
from backstay.doctor.rules import RULES
from backstay.findings.etcd_files import DIRECTORY_NO_MEMBER
from backstay.host import LocalHost, UnitState
from backstay.host.control_plane import KUBELET
from backstay.host.discovery import discover
from backstay.recover.host.facts import gather_host
from backstay.runtime.clock import SystemClock
from backstay.testing import Etcd
from tests.support.hosts.host_layouts import pod
from tests.support.incidents.doctor_failures import DAMAGED, DEAD
from tests.support.incidents.doctor_units import EMPTY, host, repaired, said
from tests.unit.doctor.healthy import facts, log_of

REFUSAL = Refusal(why="the kubelet does not run", next_step="start the kubelet")
NO_MEMBER = replace(EMPTY, log_findings=(DIRECTORY_NO_MEMBER.at("/data", "it is empty"),))
NO_RUNTIME = log_of("kubelet", ["dial unix /run/containerd/containerd.sock: connect: connection refused"])
STOPPED_KUBELET = {KUBELET: UnitState.INACTIVE}
UNIT = "[Service]\nExecStart=/usr/bin/etcd --name=cp1 --data-dir=/var/lib/etcd {flags}\n"


def test_a_recovery_that_would_be_refused_gives_way_to_what_it_needs_first() -> None:
    answer = said(facts(**DEAD, stored=DAMAGED, refusal=Refusal("a flag is dangerous", "remove the flag")))
    assert (answer.cause, answer.next_command) == ("database-damaged", "")
    assert answer.decision == "recovery cannot start yet: a flag is dangerous. First, remove the flag"


def test_the_kubelet_is_started_for_a_recovery_if_etcd_cannot_start_on_its_data() -> None:
    answer = said(replace(facts(**DEAD, stored=DAMAGED, refusal=REFUSAL), units=STOPPED_KUBELET))
    assert answer.next_command.startswith("sudo systemctl start kubelet ")


@pytest.mark.parametrize(
    ("changes", "step"),
    [
        pytest.param({"stored": NO_MEMBER}, "sudo systemctl start kubelet ", id="no data"),
        pytest.param({"stored": DAMAGED}, "sudo systemctl start kubelet ", id="a database without its log"),
        pytest.param(
            {"stored": NO_MEMBER, "kubelet_log": NO_RUNTIME}, "sudo systemctl restart containerd ", id="runtime"
        ),
    ],
)
def test_the_kubelet_is_not_started_while_etcd_would_create_an_empty_cluster(
    changes: dict[str, object], step: str, tmp_path: Path
) -> None:
    manifest = tmp_path / "etc/kubernetes/manifests/etcd.yaml"
    manifest.parent.mkdir(parents=True)
    manifest.write_text(pod("etcd", ["etcd", "--name=cp1", "--data-dir=/data"], {"/data": "/data"}))

    def emptied() -> Facts:
        found = discover(tmp_path)
        lost = facts(**DEAD, root=tmp_path, discovery=found, installation=found.chosen, **changes)
        return replace(lost, refusal=REFUSAL, units=STOPPED_KUBELET)

    repaired(emptied())
    assert "--initial-cluster-state=existing" in manifest.read_text()
    assert said(emptied()).next_command.startswith(step)


def test_doctor_gets_the_refusal_from_recover_itself(tmp_path: Path) -> None:
    of = host(tmp_path, unit=UNIT.format(flags="--force-new-cluster"))
    refusal = refusal_of_recover(replace(of, data_dir=tmp_path / "var/lib/etcd"), LocalHost(tmp_path), SystemClock())
    assert refusal is not None
    assert "--force-new-cluster" in refusal.why


def unmount(root: Path) -> None:
    (root / "etc/fstab").write_text("/dev/sdb /var/lib/etcd ext4 defaults 0 2\n")


def mount_other_disk(root: Path) -> None:
    for name in ("bin", "etc", "usr"):
        (root / "var/lib/etcd" / name).mkdir(parents=True)


def move_log(root: Path) -> None:
    data = root / "var/lib/etcd"
    with Etcd(data_dir=data) as etcd, etcd.client() as client:
        client.kv.put(b"color", b"blue")
    shutil.move(data / "member/wal", root / "var/lib/etcd-wal")


def fail_to_lock(root: Path) -> None:
    line = '{"level":"fatal","msg":"failed to open WAL","error":"no locks available"}\n'
    (root / "etcd.log").write_text(line)


INTACT_DATA: dict[str, tuple[Callable[[Path], None], str]] = {
    "disk-unmounted": (unmount, "not mounted"),
    "other-disk": (mount_other_disk, "operating system"),
    "log-elsewhere": (move_log, "newer WAL"),
    "file-system-unsuitable": (fail_to_lock, "file system"),
}


@pytest.mark.parametrize("code", INTACT_DATA)
def test_recover_stops_at_each_sign_of_intact_data(code: str, tmp_path: Path) -> None:
    host(tmp_path, unit=UNIT.format(flags="--log-outputs=/etcd.log"))
    gather_host(None, LocalHost(tmp_path), SystemClock(), shall_start=False)
    damage, words = INTACT_DATA[code]
    damage(tmp_path)
    with pytest.raises(errors.InstallationUnclear) as refused:
        gather_host(None, LocalHost(tmp_path), SystemClock())
    assert words in refused.value.why


def test_no_rule_says_do_not_restore_without_a_refusal_of_recover() -> None:
    """A mount that does not answer has a refusal of its own, which test_silent_mounts.py shows."""
    forbidding = {kind.code for rule in RULES for kind in rule.proven_by if "do not restore" in kind.remedy.lower()}
    assert forbidding <= {*INTACT_DATA, "mount-blocks"}
