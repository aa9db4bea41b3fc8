"""The pod of `backstay deploy cronjob` as the real scheduler places it: where etcd is, on the nodes of every distribution.

`make test-kubernetes` runs this. Nodes are objects; nothing runs on them.
"""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.harness import peers
from tests.support.hosts.kubelet import ControlPlane
from tests.support.kubernetes.kubernetes_deployment import CONFIGURATION, deployed
from tests.support.kubernetes.kubernetes_scheduler import Cluster, scheduler

ROLE = "node-role.kubernetes.io"
NO_SCHEDULE, NO_EXECUTE = "NoSchedule", "NoExecute"
NODES: dict[str, tuple[dict[str, str], list[tuple[str, str]]]] = {
    "kubeadm": ({f"{ROLE}/control-plane": ""}, [(f"{ROLE}/control-plane", NO_SCHEDULE)]),
    "k3s": ({f"{ROLE}/control-plane": "true", f"{ROLE}/etcd": "true"}, []),
    "rke2": ({f"{ROLE}/control-plane": "true", f"{ROLE}/etcd": "true"}, [("CriticalAddonsOnly", NO_EXECUTE)]),
    "rke2-split": ({f"{ROLE}/etcd": "true"}, [(f"{ROLE}/etcd", NO_EXECUTE)]),
    "openshift": ({f"{ROLE}/master": "", f"{ROLE}/control-plane": ""}, [(f"{ROLE}/master", NO_SCHEDULE)]),
    "tainted": ({f"{ROLE}/control-plane": ""}, [("dedicated", NO_SCHEDULE)]),
}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """An API server with its scheduler, and no node."""
    kubernetes, root = peers.newest_kubernetes(), tmp_path_factory.mktemp("scheduled")
    with ControlPlane(root / "host", peers.newest(), api_server=kubernetes.directory / "kube-apiserver") as plane:
        plane.wait_ready()
        with scheduler(plane, kubernetes, root / "scheduler.log"):
            found = Cluster(plane, kubernetes)
            # What the controllers would make, which do not run here.
            found.run("create", "serviceaccount", "default", "-n", "kube-system")
            yield found


@pytest.mark.parametrize("name", NODES)
def test_the_pod_is_scheduled_beside_etcd_and_on_no_worker(cluster: Cluster, tmp_path: Path, name: str) -> None:
    labels, taints = NODES[name]
    nodes = [node(name, labels, taints), node(f"{name}-worker", {}, [])]
    for each in nodes:
        cluster.run("create", "-f", "-", given=each)
        # The API server taints a new node as not ready, and no kubelet ever takes that away here.
        cluster.run("patch", "node", each["metadata"]["name"], "--type=merge", "-p", json.dumps({"spec": each["spec"]}))
    (tmp_path / "backstay.toml").write_text(CONFIGURATION.replace("TIER", "critical"))
    options = ["--tolerate", "dedicated"] if name == "tainted" else []
    *_, job = yaml.safe_load_all(deployed(tmp_path, options))
    spec = {
        **job["spec"]["jobTemplate"]["spec"]["template"]["spec"],
        "serviceAccountName": "default",
        "priorityClassName": "",
    }
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "namespace": "kube-system"}, "spec": spec}
    cluster.run("create", "-f", "-", given=pod)
    try:
        assert cluster.node_of(name) == name
    finally:
        cluster.run("delete", "pod", name, "-n", "kube-system", "--grace-period=0", "--force")
        cluster.run("delete", "node", name, f"{name}-worker")


def node(name: str, labels: dict[str, str], taints: list[tuple[str, str]]) -> dict[str, Any]:
    """A node that is ready and has room."""
    room = {"cpu": "4", "memory": "8Gi", "pods": "110", "ephemeral-storage": "100Gi"}
    return {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {"name": name, "labels": {"kubernetes.io/hostname": name, **labels}},
        "spec": {"taints": [{"key": key, "effect": effect} for key, effect in taints]},
        "status": {
            "capacity": room,
            "allocatable": room,
            "conditions": [{"type": "Ready", "status": "True", "reason": "Ready", "message": ""}],
        },
    }
