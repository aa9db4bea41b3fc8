"""A member owns only its own processes, and is not stopped unless it can start again."""

import itertools
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest
import trustme

from backstay import errors
from backstay.durable import LocalDisk
from backstay.errors.unknown import Maybe, Unknown
from backstay.host import LocalHost, Process, UnitState
from backstay.host.discovery import HostFiles
from backstay.host.member.find import Members
from backstay.host.member.interface import HostMember
from backstay.host.member.kubelet import KUBECONFIG, expired_certificate
from backstay.host.silent_mounts import Mount, is_below
from backstay.host.systemd import Systemd
from backstay.recover.host import kubelet_certificate
from tests.support.harness.running_clock import RunningClock

DATA = "/var/lib/etcd"
ETCD = Process(7, "etcd", ("etcd", f"--data-dir={DATA}"), 0, working_directory="/")
PODS = {"etcd": "a" * 32, "etcd-events": "b" * 32}


class Units:
    def __init__(self) -> None:
        self.answer: Maybe[UnitState] = UnitState.ACTIVE
        self.changed: list[str] = []

    def state(self, unit: str) -> Maybe[UnitState]:
        return self.answer

    def stop(self, unit: str) -> None:
        self.changed.append(unit)

    start = restart = stop

    def reload(self) -> None:
        pass


class Node(LocalHost):
    """A host with two static pods of etcd. Its processes are records, and a signal removes one."""

    def __init__(self, root: Path) -> None:
        self.systemd = Units()
        super().__init__(root, units=self.systemd)
        self.running = [ETCD]
        self.time = RunningClock()
        self.path(DATA).mkdir(parents=True)
        self.path("/sys/fs/cgroup/kubepods.slice").mkdir(parents=True)
        for name, uid in PODS.items():
            spec = f"{{containers: [{{name: etcd, command: [etcd, --name={name}, --data-dir=/var/lib/{name}]}}]}}"
            self.write(
                f"/etc/kubernetes/manifests/{name}.yaml",
                f"apiVersion: v1\nkind: Pod\nmetadata: {{name: {name}}}\nspec: {spec}\n",
            )
            self.path(f"/var/log/pods/kube-system_{name}-cp1_{uid}").mkdir(parents=True)

    def write(self, name: str, text: str) -> Path:
        self.path(name).parent.mkdir(parents=True, exist_ok=True)
        self.path(name).write_text(text)
        return self.path(name)

    def processes(self) -> tuple[Process, ...]:
        return tuple(self.running)

    def signal(self, pid: int, number: int) -> None:
        self.running = [process for process in self.running if process.pid != pid]

    def is_running(self, pid: int) -> bool:
        return any(process.pid == pid for process in self.running)

    def member(self, kind: str) -> HostMember:
        members = Members(self, clock=self.time, aside=self.path("/aside"))
        directories = (DATA, str(self.path(DATA)))
        if kind == "unit":
            return members.unit("etcd", "etcd.service", directories)
        return members.static_pod("etcd", self.path("/etc/kubernetes/manifests/etcd.yaml"), directories)


@pytest.fixture
def node(tmp_path: Path) -> Node:
    return Node(tmp_path)


@pytest.mark.parametrize("kind", ["pod", "unit"])
def test_a_process_is_ours_only_by_its_data_or_its_supervisor(kind: str, node: Node) -> None:
    node.path(f"/container{DATA}").mkdir(parents=True)
    groups = {
        "pod": {"static_pod": PODS["etcd"]},
        "other pod": {"static_pod": PODS["etcd-events"]},
        "unit": {"unit": "etcd.service"},
        "other unit": {"unit": "patroni-etcd.service"},
        "none": {},
    }
    for directory, group, is_contained in itertools.product((DATA, "/var/lib/other"), groups, (False, True)):
        file = node.write("/container/etcd.yml", f"data-dir: {directory}\n")
        forms = (
            {"arguments": ("etcd", "--data-dir", f"{directory}/")},
            {"arguments": ("etcd",), "variables": {"ETCD_DATA_DIR": directory}},
            {"arguments": ("etcd", f"--data-dir={Path(directory).name}"), "working_directory": "/var/lib"},
            {"arguments": ("etcd", f"--data-dir={DATA}", f"--config-file={'/etcd.yml' if is_contained else file}")},
        )
        for form in forms:
            process = replace(ETCD, **form, **groups[group], container_root=file.parent if is_contained else None)
            assert node.member(kind).owns(process) is (group == kind or (directory == DATA and not is_contained)), (
                process
            )


def test_stopping_a_pod_leaves_every_other_etcd_running(node: Node) -> None:
    others = [
        replace(ETCD, pid=8, arguments=("etcd",), variables={"ETCD_DATA_DIR": "/srv/other"}),
        replace(ETCD, pid=9, arguments=("etcd", "--config-file=/deleted.yml")),
        replace(ETCD, pid=10, arguments=("etcd",), static_pod=PODS["etcd-events"]),
    ]
    node.running += others
    member = node.member("pod")
    member.stop()
    assert member.terminate()
    member.wait_stopped(timeout=5, kill_after=0)
    assert node.running == others


def test_a_process_of_unknown_origin_is_named_and_gets_no_signal(node: Node) -> None:
    node.running = [replace(ETCD, arguments=("etcd", "--config-file=/deleted.yml"), static_pod="c" * 32)]
    member = node.member("pod")
    member.stop()
    member.terminate()
    with pytest.raises(errors.ComponentStuck, match=r"could not determine whether process 7 is part of"):
        member.wait_stopped(timeout=5, kill_after=0)
    assert node.running


@pytest.mark.parametrize(
    ("kind", "state"),
    [
        *(("pod", state) for state in (UnitState.INACTIVE, UnitState.FAILED, UnitState.CHANGING)),
        *((kind, Unknown("the state", "no bus")) for kind in ("pod", "unit")),
    ],
)
def test_nothing_is_restarted_without_a_working_supervisor(kind: str, state: Maybe[UnitState], node: Node) -> None:
    node.systemd.answer = state
    with pytest.raises(errors.StartPrevented):
        node.member(kind).restart()
    assert (node.running, node.systemd.changed) == ([ETCD], [])


def test_a_unit_whose_program_was_removed_is_not_restarted(node: Node) -> None:
    node.write("/etc/systemd/system/etcd.service", "[Service]\nExecStart=/usr/bin/etcd\n")
    with pytest.raises(errors.StartPrevented, match="/usr/bin/etcd, which is missing"):
        node.member("unit").restart()
    assert node.systemd.changed == []


def test_a_pod_is_restarted_only_after_the_certificate_of_the_kubelet_is_renewed(node: Node) -> None:
    now = node.time.now()
    authority = trustme.CA()
    issued = authority.issue_cert("cp1", common_name="system:node:cp1", not_after=now - timedelta(days=35))
    node.write("/etc/kubernetes/pki/ca.crt", authority.cert_pem.bytes().decode())
    node.write("/etc/kubernetes/pki/ca.key", authority.private_key_pem.bytes().decode())
    node.write(KUBECONFIG, "    client-certificate: /var/lib/kubelet/pki/current.pem\n")
    old = node.write("/var/lib/kubelet/pki/old.pem", issued.private_key_and_cert_chain_pem.bytes().decode())
    old.with_name("current.pem").symlink_to(old)
    with pytest.raises(errors.StartPrevented, match="the kubelet's certificate"):
        node.member("pod").restart()
    assert not node.member("pod").terminate()
    assert (node.running, node.systemd.changed) == ([ETCD], [])

    for _ in range(2):
        kubelet_certificate.renew(HostFiles(node.root), now, LocalDisk())
    assert len(list(old.parent.iterdir())) == 3
    renewed = expired_certificate(HostFiles(node.root), now + timedelta(days=31))
    assert renewed is not None and renewed.certificate.subject.rfc4514_string() == "CN=system:node:cp1,O=system:nodes"
    node.member("pod").restart()
    assert node.running == []


def test_a_failing_systemctl_does_not_mean_that_the_unit_is_absent(tmp_path: Path) -> None:
    assert isinstance(Systemd(tmp_path / "systemctl").state("etcd.service"), Unknown)


def test_a_link_into_a_silent_mount_is_recognised(tmp_path: Path) -> None:
    mounts = [Mount("nas:/", tmp_path / "nas", "nfs")]
    for name, target in {"relative": "./nas/a", "absolute": tmp_path / "relative", "loop": "loop"}.items():
        (tmp_path / name).symlink_to(target)
    assert all(is_below(tmp_path / name / "file", mounts) for name in ("nas", "relative", "absolute"))
    assert not any(is_below(tmp_path / name, mounts) for name in ("loop", "nas2", "."))
