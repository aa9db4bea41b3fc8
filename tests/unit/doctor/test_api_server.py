"""The repair of the API server's flags names only files that its pod sees, and stays only if the server works afterwards."""

from dataclasses import replace
from pathlib import Path

import pytest
import trustme

from backstay.doctor.facts import Facts
from backstay.doctor.repairs.executor import Executor, RepairResult
from backstay.doctor.repairs.steps import Machine, RestartPod
from backstay.durable import LocalDisk
from backstay.host import LocalHost, UnitState
from backstay.host.discovery import HostFiles, static_pod
from backstay.telemetry import SilentProgress
from tests.support.harness.running_clock import RunningClock
from tests.support.hosts.host_layouts import pod
from tests.support.incidents.doctor_units import files_of, repaired, said
from tests.unit.doctor.healthy import INSTALLATION, SERVER_CERTIFICATE, api_server, facts

MANIFEST = "/etc/kubernetes/manifests/kube-apiserver.yaml"
AUTHORITY = trustme.CA()


def distrusting(root: Path, mounts: dict[str, str], servers: str = "https://10.0.0.1:2379") -> Facts:
    """A host whose API server trusts an old CA. etcd's own CA is in /etc/ssl/etcd, in one file with its key."""
    files = HostFiles(root)
    flags = [f"--etcd-servers={servers}", "--etcd-cafile=/pki/old.crt"]
    contents = {
        MANIFEST: pod("kube-apiserver", ["kube-apiserver", *flags], {"/pki": "/etc/kubernetes/pki", **mounts}).encode(),
        "/etc/kubernetes/pki/old.crt": trustme.CA().cert_pem.bytes(),
        "/etc/ssl/etcd/ca.crt": AUTHORITY.cert_pem.bytes() + AUTHORITY.private_key_pem.bytes(),
    }
    for path, content in contents.items():
        files.path(path).parent.mkdir(parents=True, exist_ok=True)
        files.path(path).write_bytes(content)
    settings = static_pod.read_api_server(files, MANIFEST)
    return facts(
        root=root,
        installation=replace(INSTALLATION, paths={"cert-file": SERVER_CERTIFICATE.path}),
        certificates=(replace(SERVER_CERTIFICATE, authority=files.path("/etc/ssl/etcd/ca.crt")),),
        api_server=replace(api_server(ready=500), manifest=files.path(MANIFEST), settings=settings, trusts_etcd=False),
    )


def test_a_mounted_authority_is_named_as_the_pod_sees_it(tmp_path: Path) -> None:
    repaired(distrusting(tmp_path, {"/certs": "/etc/ssl"}))
    assert static_pod.read_api_server(HostFiles(tmp_path), MANIFEST).flags["etcd-cafile"] == "/certs/etcd/ca.crt"


def test_an_authority_outside_the_mounts_is_copied_into_one_without_its_key(tmp_path: Path) -> None:
    repaired(distrusting(tmp_path, {}))
    settings = static_pod.read_api_server(HostFiles(tmp_path), MANIFEST)
    assert settings.flags["etcd-cafile"] == "/pki/etcd-ca.crt"
    assert settings.paths["etcd-cafile"].read_bytes() == AUTHORITY.cert_pem.bytes()


def test_a_wrong_address_and_a_wrong_authority_are_one_repair(tmp_path: Path) -> None:
    answer = repaired(distrusting(tmp_path, {}, servers="https://10.0.0.1:2380"))
    assert answer.repair is not None
    assert answer.repair.title == "fix --etcd-servers and --etcd-cafile in the API server configuration"


@pytest.mark.parametrize(
    ("changes", "result"),
    [
        pytest.param({"ready": 200}, RepairResult.REPAIRED, id="ready"),
        pytest.param({"ready": 500}, RepairResult.UNDONE, id="never ready"),
        pytest.param({"ready": None, "is_running": False}, RepairResult.UNDONE, id="it ends"),
        pytest.param(
            {"ready": None, "is_running": False, "starter": UnitState.INACTIVE}, RepairResult.APPLIED, id="no kubelet"
        ),
    ],
)
def test_a_repair_stays_only_if_the_server_works_or_something_else_is_in_its_way(
    changes: dict[str, object], result: RepairResult, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(RestartPod, "apply", lambda step, machine: None)
    monkeypatch.setattr(RestartPod, "require_restartable", lambda step, machine: None)
    broken = distrusting(tmp_path, {})
    before = files_of(tmp_path / "etc")
    repair = said(broken).repair
    assert repair is not None
    after = facts(api_server=replace(api_server(), **changes))  # type: ignore[arg-type]
    machine = Machine(LocalHost(tmp_path), LocalDisk(), RunningClock(), None, lambda _: None)
    monkeypatch.setattr(Executor, "_save_snapshot", lambda executor, journal: None)
    outcome = Executor(machine, lambda: (after, said(after)), SilentProgress()).fix(repair, broken)
    assert outcome.state is result, outcome.proof
    assert (files_of(tmp_path / "etc") == before) == (result is RepairResult.UNDONE)
