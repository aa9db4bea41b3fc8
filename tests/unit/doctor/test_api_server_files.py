"""doctor finds the API server of a host, although its files are moved or wrong."""

from dataclasses import replace
from pathlib import Path

import pytest

from backstay.cluster.api_server import serves_kubernetes
from backstay.doctor.facts import Facts, OtherStore
from backstay.doctor.probes.machine import with_files
from backstay.host import LocalHost
from backstay.host.discovery import HostFiles, discover
from backstay.runtime.clock import SystemClock
from tests.support.hosts.host_layouts import pod
from tests.support.incidents.doctor_units import said
from tests.unit.doctor.healthy import ETCD, INSTALLATION, facts, health, live, status

MANIFESTS = "etc/kubernetes/manifests"
API_SERVER = pod("kube-apiserver", ["kube-apiserver", "--etcd-servers=https://10.0.0.1:2380"], {})


def write(root: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


def without_api_server(root: Path, files: dict[str, str]) -> Facts:
    write(root, {f"{MANIFESTS}/etcd.yaml": pod("etcd", ["etcd"], {}), **files})
    healthy = facts(root=root, discovery=discover(root), api_server=None, processes=(ETCD,))
    found = with_files(healthy, LocalHost(root), SystemClock())
    return replace(healthy, moved_api_manifest=found.moved_api_manifest, differing_manifests=found.differing_manifests)


def test_a_moved_manifest_is_put_back(tmp_path: Path) -> None:
    diagnosis = said(without_api_server(tmp_path, {"root/kube-apiserver.yaml": API_SERVER}))
    assert diagnosis.cause == "api-server-not-ready"
    assert diagnosis.repair is not None
    assert diagnosis.repair.steps[0].after == API_SERVER


def test_a_person_chooses_between_moved_manifests_that_differ(tmp_path: Path) -> None:
    files = {
        "root/a/kube-apiserver.yaml": API_SERVER.replace("3.6.16", "1.30"),
        "root/b/kube-apiserver.yaml": API_SERVER,
    }
    diagnosis = said(without_api_server(tmp_path, files))
    assert diagnosis.repair is None
    assert all(name in diagnosis.next_command for name in files)


@pytest.mark.parametrize("has_other_directory", [False, True])
def test_no_api_server_is_put_back_on_an_empty_etcd(has_other_directory: bool, tmp_path: Path) -> None:
    empty = live([health(header=status().header._replace(revision=1))])
    others = (OtherStore(Path("/var/lib/etcd.old"), 5000),) if has_other_directory else ()
    moved = without_api_server(tmp_path, {"root/kube-apiserver.yaml": API_SERVER})
    diagnosis = said(replace(moved, live=empty, other_stores=others, hashes={}))
    assert diagnosis.cause == ("wrong-directory" if has_other_directory else "api-server-not-ready")
    assert diagnosis.repair is None or not diagnosis.repair.restarts_api_server


def test_a_manifest_that_is_not_valid_is_not_replaced(tmp_path: Path) -> None:
    files = {"root/kube-apiserver.yaml": API_SERVER, f"{MANIFESTS}/kube-apiserver.yaml": "\tkind: ["}
    diagnosis = said(without_api_server(tmp_path, files))
    assert (diagnosis.cause, diagnosis.repair) == ("api-server-not-ready", None)


def test_controllers_without_an_api_server_get_no_all_clear(tmp_path: Path) -> None:
    scheduler = {f"{MANIFESTS}/kube-scheduler.yaml": pod("kube-scheduler", ["kube-scheduler"], {})}
    assert "kubeadm init phase control-plane apiserver" in said(without_api_server(tmp_path, scheduler)).decision


def test_a_host_with_only_etcd_needs_no_api_server(tmp_path: Path) -> None:
    assert said(without_api_server(tmp_path, {})).cause == "none"


def test_an_api_server_with_the_wrong_port_still_belongs_to_the_etcd_at_that_address(tmp_path: Path) -> None:
    write(tmp_path, {f"{MANIFESTS}/kube-apiserver.yaml": API_SERVER})
    found, files = discover(tmp_path), HostFiles(tmp_path)
    assert serves_kubernetes(INSTALLATION, found, files)
    assert not serves_kubernetes(replace(INSTALLATION, client_urls=("https://10.0.0.2:2379",)), found, files)
