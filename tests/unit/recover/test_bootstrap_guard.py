"""A sealed manifest founds nothing on an empty disk, and is otherwise what it was."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from backstay.durable import LocalDisk
from backstay.host.bootstrap_guard_manifest import guarded_manifest
from backstay.host.bootstrap_guard_unit import DROP_IN
from backstay.host.control_plane import ETCD, Component, Supervisor
from backstay.recover.host.bootstrap_guard import install_guard, remove_guard, update_guard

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
    with pytest.raises(ValueError, match="by hand"):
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
    component, reloads = Component(ETCD, Supervisor.UNIT, "etcd.service", True), []
    work: Any = SimpleNamespace(
        plan=SimpleNamespace(component=lambda name: component, cluster_name="cp1"),
        host=SimpleNamespace(root=tmp_path, units=SimpleNamespace(reload=lambda: reloads.append(1))),
        disk=LocalDisk(),
        journal=SimpleNamespace(path=tmp_path / "journal.jsonl"),
    )
    for _ in range(2):  # as after an interruption
        assert install_guard(work, URLS) == {"notes": []}
    assert "cp1=https://10.0.0.1:2380" in drop_in.read_text()
    remove_guard(work)
    assert {path: path.read_text() for path in unit.parent.rglob("*") if path.is_file()} == before
    assert len(reloads) == 3
