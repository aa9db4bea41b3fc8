"""A sealed manifest founds nothing on an empty disk, and is otherwise what it was."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from backstay.durable import LocalDisk
from backstay.host.bootstrap_guard_manifest import guarded_manifest
from backstay.host.bootstrap_guard_unit import DROP_IN
from backstay.host.control_plane import ETCD, Component, Supervisor
from backstay.recover.host.bootstrap_guard import install_guard, remove_guard, update_guard
from tests.support.hosts import kubespray

KUBEADM = """\
apiVersion: v1
kind: Pod
metadata:
  name: etcd  # ours
spec:
  containers:
  - command:
    - etcd
    - --advertise-client-urls=https://10.0.0.1:2379
    - --initial-cluster=cp1=https://10.0.0.1:2380,cp2=https://10.0.0.2:2380
    - --name=cp1
    image: registry.k8s.io/etcd:3.6.16-0
    name: etcd
"""
URLS = ("https://10.0.0.1:2380",)


@pytest.fixture
def work(tmp_path: Path) -> Any:
    """A stopped host, whose manifest waits in `aside`."""
    aside, place = tmp_path / "aside", tmp_path / "manifests/etcd.yaml"
    aside.mkdir()
    (aside / "etcd.yaml").write_text(KUBEADM)
    component = Component(ETCD, Supervisor.STATIC_POD, str(place), True)
    plan = SimpleNamespace(
        component=lambda name: component, aside=aside, cluster_name="cp1", log_directory=None, data_directory=tmp_path
    )
    return SimpleNamespace(plan=plan, disk=LocalDisk(), journal=SimpleNamespace(path=tmp_path / "journal.jsonl"))


def test_a_manifest_is_sealed_line_by_line_and_comes_back(work: Any) -> None:
    waiting = work.plan.aside / "etcd.yaml"
    for _ in range(2):  # as after an interruption
        assert install_guard(work, URLS) == {"notes": []}
    before, after = KUBEADM.splitlines(), waiting.read_text().splitlines()
    assert [line for line in after if line not in before] == [
        "    - --initial-cluster-state=existing",
        "    - --initial-cluster=cp1=https://10.0.0.1:2380",
    ]
    assert [line for line in before if line not in after] == [
        "    - --initial-cluster=cp1=https://10.0.0.1:2380,cp2=https://10.0.0.2:2380"
    ]
    remove_guard(work)
    assert waiting.read_text() == KUBEADM


def test_a_host_that_rolls_back_to_an_empty_disk_bootstraps_no_cluster(work: Any, tmp_path: Path) -> None:
    """kubeadm's original manifest would bootstrap an empty cluster on the empty disk."""
    waiting = work.plan.aside / "etcd.yaml"
    update_guard(work, URLS)
    assert "--initial-cluster-state=existing" in waiting.read_text()
    (tmp_path / "member/wal").mkdir(parents=True)
    (tmp_path / "member/wal/0000000000000000-0000000000000000.wal").touch()
    update_guard(work, URLS)
    assert waiting.read_text() == KUBEADM


def test_a_file_that_cannot_be_edited_by_line_is_left_unchanged() -> None:
    manifest = "kind: Pod\nspec:\n  containers:\n  - {name: etcd, command: [etcd, --name=cp1, --initial-cluster=a=b]}\n"
    with pytest.raises(ValueError, match="manually"):
        guarded_manifest(manifest, "cp1", URLS)


@pytest.mark.parametrize("has_drop_in", [False, True])
def test_a_unit_gets_its_original_settings_back(has_drop_in: bool, tmp_path: Path) -> None:
    """Also the seal of an earlier recovery."""
    unit = tmp_path / "etc/systemd/system/etcd.service"
    drop_in = unit.with_name("etcd.service.d") / DROP_IN
    drop_in.parent.mkdir(parents=True)
    unit.write_text("[Service]\nExecStart=/usr/bin/etcd\n")
    if has_drop_in:
        drop_in.write_text("[Service]\nEnvironment=ETCD_INITIAL_CLUSTER_STATE=existing\n")
    before = {path: path.read_text() for path in unit.parent.rglob("*") if path.is_file()}
    reloads: list[int] = []
    work = work_on_unit(tmp_path, tmp_path, reloads)
    for _ in range(2):  # as after an interruption
        assert install_guard(work, URLS) == {"notes": []}
    assert "cp1=https://10.0.0.1:2380" in drop_in.read_text()
    remove_guard(work)
    assert {path: path.read_text() for path in unit.parent.rglob("*") if path.is_file()} == before
    assert len(reloads) == 3


@pytest.mark.parametrize("deployment", kubespray.DEPLOYMENTS)
@pytest.mark.parametrize("has_drop_in", [False, True])
def test_an_environment_file_gets_its_original_content_back(deployment: str, has_drop_in: bool, tmp_path: Path) -> None:
    """Earlier releases guarded kubespray with a drop-in, whose flags keep an etcd in docker from starting."""
    root, drop_in = tmp_path / "host", f"{kubespray.UNIT}.d/{DROP_IN}"
    kubespray.write(root, kubespray.etcd_files(deployment, "cp1", "10.0.0.1", "cp1=a,cp2=b"))
    if has_drop_in:
        flags = "ExecStart=\nExecStart=/usr/local/bin/etcd --initial-cluster-state=existing"
        kubespray.write(root, {drop_in: f"[Service]\nUnsetEnvironment=ETCD_INITIAL_CLUSTER_STATE\n{flags}\n"})
    before, work = kubespray.read(root), work_on_unit(root, tmp_path, [])
    for _ in range(2):  # as after an interruption
        assert install_guard(work, URLS) == {"notes": []}
    assert drop_in not in kubespray.read(root)
    assert "ETCD_INITIAL_CLUSTER_STATE=existing" in kubespray.read(root)[kubespray.ENVIRONMENT]
    remove_guard(work)
    assert kubespray.read(root) == before


def test_the_rollback_of_an_earlier_release_removes_its_drop_in_and_keeps_the_environment_file(tmp_path: Path) -> None:
    root = tmp_path / "host"
    kubespray.write(root, kubespray.etcd_files("host", "cp1", "10.0.0.1", "cp1=a,cp2=b"))
    before = kubespray.read(root)
    kubespray.write(root, {f"{kubespray.UNIT}.d/{DROP_IN}": "[Service]\nUnsetEnvironment=ETCD_INITIAL_CLUSTER\n"})
    (tmp_path / "etcd.yaml.before").touch()
    remove_guard(work_on_unit(root, tmp_path, []))
    assert kubespray.read(root) == before


def work_on_unit(root: Path, journal: Path, reloads: list[int]) -> Any:
    component = Component(ETCD, Supervisor.UNIT, "etcd.service", True)
    return SimpleNamespace(
        plan=SimpleNamespace(component=lambda name: component, cluster_name="cp1"),
        host=SimpleNamespace(root=root),
        etcd=SimpleNamespace(reload=lambda: reloads.append(1)),
        disk=LocalDisk(),
        journal=SimpleNamespace(path=journal / "journal.jsonl"),
    )
