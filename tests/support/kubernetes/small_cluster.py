"""Sample objects, backups and a mock API server on a real etcd, for the `kube restore` tests."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from backstay import connect
from backstay.cli.app import run
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers
from tests.support.kubernetes.small_api_server import SmallApiServer, small_api_server
from tests.unit.kube.kubernetes_values import write_store

Json = dict[str, Any]
GROUP = "shop.example.com"
SNAPSHOT_GROUP = "snapshot.storage.k8s.io"
PLACES = {
    "Namespace": "namespaces", "ConfigMap": "configmaps", "Secret": "secrets", "Service": "services/specs", "Job": "jobs",
    "PersistentVolume": "persistentvolumes", "PersistentVolumeClaim": "persistentvolumeclaims",
    "StatefulSet": "statefulsets", "Pod": "pods", "Node": "minions", "ClusterRoleBinding": "clusterrolebindings",
    "Deployment": "deployments", "ReplicaSet": "replicasets", "PriorityClass": "priorityclasses", "Order": f"{GROUP}/orders",
    "RoleBinding": "rolebindings", "Ingress": "ingress", "CronJob": "cronjobs", "ServiceAccount": "serviceaccounts",
    "StorageClass": "storageclasses", "ClusterRole": "clusterroles", "VolumeSnapshot": f"{SNAPSHOT_GROUP}/volumesnapshots",
    "VolumeSnapshotContent": f"{SNAPSHOT_GROUP}/volumesnapshotcontents",
    "CustomResourceDefinition": "apiextensions.k8s.io/customresourcedefinitions",
}  # fmt: skip


def made(kind: str, name: str, api_version: str = "v1", *, namespace: str = "shop", **body: Any) -> Json:
    """Return a Kubernetes object in the form that an API server stores."""
    has_place = kind not in (
        "Namespace",
        "PersistentVolume",
        "PriorityClass",
        "CustomResourceDefinition",
        "Node",
        "ClusterRoleBinding",
        "ClusterRole",
        "StorageClass",
        "VolumeSnapshotContent",
    )
    metadata = {"name": name, "uid": f"old-{kind}-{name}", **({"namespace": namespace} if has_place else {})}
    return {"apiVersion": api_version, "kind": kind, **body, "metadata": metadata | body.get("metadata", {})}


def owned_by(owner: Json, *, controls: bool = True) -> Json:
    """Return metadata with an owner reference to `owner`."""
    reference = {"apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": owner["metadata"]["name"]}
    return {"ownerReferences": [{**reference, "uid": owner["metadata"]["uid"], "controller": controls}]}


ROOT = made("Namespace", "kube-system")
SHOP = made("Namespace", "shop", metadata={"labels": {"team": "shop"}})
CONFIG = made("ConfigMap", "app", data={"a": "1"}, metadata={
    "annotations": {"kubectl.kubernetes.io/last-applied-configuration": "{}"},
    "managedFields": [{"manager": "argocd", "operation": "Apply", "apiVersion": "v1", "fieldsV1": {"f:data": {}}}],
})  # fmt: skip
DEFINITION = made("CustomResourceDefinition", f"orders.{GROUP}", "apiextensions.k8s.io/v1", spec={
    "group": GROUP, "scope": "Namespaced", "names": {"plural": "orders", "singular": "order", "kind": "Order"},
    "versions": [{
        "name": "v1", "served": True, "storage": True, "subresources": {"status": {}},
        "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}},
    }],
})  # fmt: skip
SNAPSHOT_DEFINITIONS = tuple(
    made("CustomResourceDefinition", f"{kind.lower()}s.{SNAPSHOT_GROUP}", "apiextensions.k8s.io/v1", spec={
        **DEFINITION["spec"], "group": SNAPSHOT_GROUP, "scope": scope, "names": {"plural": f"{kind.lower()}s", "kind": kind},
    })
    for kind, scope in (("VolumeSnapshot", "Namespaced"), ("VolumeSnapshotContent", "Cluster"))
)  # fmt: skip
ORDER = made("Order", "first", f"{GROUP}/v1", spec={"n": 1}, status={"invoice": "2026-0815"})
PASSWORD = made("Secret", "order-password", data={"p": "c2VjcmV0"}, metadata=owned_by(ORDER))
WEB = made("Deployment", "web", "apps/v1", spec={"replicas": 2, "template": {"spec": {"priorityClassName": "high"}}})
FORMER = made("ReplicaSet", "web-1", "apps/v1", spec={"replicas": 0}, metadata=owned_by(WEB))
PRESENT = made("ReplicaSet", "web-2", "apps/v1", spec={"replicas": 2}, metadata=owned_by(WEB))
HIGH = made("PriorityClass", "high", "scheduling.k8s.io/v1", value=1000)
ALL = (ROOT, SHOP, CONFIG, DEFINITION, ORDER, PASSWORD, WEB, FORMER, PRESENT, HIGH)
DISK = made("PersistentVolume", "disk", spec={"storageClassName": "slow"})
ON_DISK = made("PersistentVolumeClaim", "data", spec={"storageClassName": "slow", "volumeName": "disk"})


@pytest.fixture(scope="module")
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdProcess]:
    with EtcdProcess(peers.newest(), tmp_path_factory.mktemp("etcd") / "data") as running:
        yield running


@pytest.fixture
def server(etcd: EtcdProcess, tmp_path: Path) -> Iterator[SmallApiServer]:
    """Yield an API server for a cluster that contains only the `kube-system` namespace."""
    etcd.etcdctl("del", "--prefix", "/registry")
    with connect(etcd.endpoint) as client:  # Advance the revision so that the cluster is newer than the test backups.
        while client.put("/revisions", "") < 50:
            pass
    with small_api_server(etcd.endpoint, tmp_path / "kubeconfig") as running:
        etcd.etcdctl("put", key_of(ROOT), json.dumps(ROOT))
        yield running


def key_of(each: Json) -> str:
    names = [each["metadata"].get("namespace"), each["metadata"]["name"]]
    return "/".join(["/registry", PLACES[each["kind"]], *filter(None, names)])


def backup(tmp_path: Path, *objects: Json) -> Path:
    return write_store(tmp_path / "backup.db", [(key_of(each).encode(), json.dumps(each).encode()) for each in objects])


def restore(server: SmallApiServer, source: Path, *words: str) -> int:
    return run(
        ["kube", "restore", str(source), "--kubeconfig", str(server.kubeconfig), "--wait", "0s", *words],
        {"BACKSTAY_STATE_DIR": str(source.parent / "state"), "BACKSTAY_ENDPOINTS": server.etcd},
    )


def patch_file(tmp_path: Path, *patches: tuple[str, Any]) -> str:
    """Write the (kind, patch) pairs to a file and return the `--patch` option for it."""
    file = tmp_path / "patches.json"
    file.write_text(json.dumps([{"target": {"kind": kind}, "patch": patch} for kind, patch in patches]))
    return f"--patch={file}"


def actions(capsys: pytest.CaptureFixture[str]) -> dict[str, str]:
    """Return the planned action for each object, parsed from the command's JSON output."""
    found = json.loads(capsys.readouterr().out)["objects"]
    return {f"{each['resource'].partition('.')[0]}/{each['name']}": each["action"] for each in found}


def put(etcd: EtcdProcess, *objects: Json) -> None:
    for each in objects:
        etcd.etcdctl("put", key_of(each), json.dumps(each))


def outcomes(capsys: pytest.CaptureFixture[str]) -> dict[str, str]:
    found = json.loads(capsys.readouterr().out)["objects"]
    return {f"{each['resource'].partition('.')[0]}/{each['name']}": each["outcome"] for each in found}


def put_all(etcd: EtcdProcess, *objects: Json) -> None:
    with connect(etcd.endpoint) as client:
        for each in objects:
            client.put(key_of(each), json.dumps(each))
