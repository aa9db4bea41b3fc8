"""The story that every course tells of a Deployment, as `kube trace` sees it in the etcd of a real API server.

Controllers are the real ones; scheduler and kubelet are stood in for by the two writes that they make: a binding and a status.
"""

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from tests.support.harness.peers import Peer, Tool
from tests.support.hosts.kubelet import PKI, ControlPlane
from tests.support.kubernetes.kubernetes_api import KubernetesApi
from tests.support.kubernetes.kubernetes_cli import ClusterCli

PODS = "/api/v1/namespaces/default/pods"

pytestmark = pytest.mark.timeout(600)


def test_deployment_replica_set_pod_scheduler_kubelet(newest_peer: Peer, kubernetes: Tool, tmp_path: Path) -> None:
    plane = ControlPlane(
        tmp_path / "host", newest_peer, api_server=kubernetes.directory / "kube-apiserver",
        controllers=kubernetes.directory / "kube-controller-manager",
    )  # fmt: skip
    with plane:
        plane.wait_ready()
        cli = ClusterCli(plane, kubernetes)
        api = KubernetesApi(plane.ports.api_server, plane.path(PKI) / "ca.crt")
        cli.wait_for(lambda: cli.kubectl("get", "sa", "default", fails=True).returncode == 0, "no service account")
        story = tmp_path / "story.jsonl"
        with story.open("wb") as out, (tmp_path / "said").open("wb") as said:
            words = ["kube", "trace", "live", "deployment", "web", "--until", "deleted", "--for", "120s", "-o", "json"]
            tracing = subprocess.Popen(
                [sys.executable, "-m", "backstay", *words, *cli.connection], stdout=out, stderr=said
            )
            try:
                cli.wait_for(lambda: b"watching" in (tmp_path / "said").read_bytes(), "the trace does not begin")
                cli.kubectl("create", "deployment", "web", "--image=example.test/web:1")
                cli.wait_for(lambda: len(api.read(PODS)["items"]) == 1, "no pod")
                (pod,) = api.read(PODS)["items"]
                name = pod["metadata"]["name"]
                bind = {"apiVersion": "v1", "kind": "Binding", "metadata": {"name": name}}
                api.create(f"{PODS}/{name}/binding", {**bind, "target": {"kind": "Node", "name": "node-1"}})
                status = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
                cli.kubectl(
                    "patch", "pod", name, "--subresource=status", "--type=merge", "-p", json.dumps({"status": status})
                )
                cli.wait_for(
                    lambda: "readyReplicas" in api.read("/apis/apps/v1/namespaces/default/deployments/web")["status"],
                    "the deployment is not ready",
                )
                cli.kubectl("delete", "deployment", "web", "--cascade=foreground", "--wait=false")
                cli.kubectl("delete", "pod", name, "--grace-period=0", "--force")
                assert tracing.wait(130) == 0, (tmp_path / "said").read_text()
            finally:
                tracing.kill()
                tracing.wait()
    steps = [json.loads(line) for line in story.read_bytes().splitlines()]
    for step in steps:
        sys.stdout.write(f"{step['revision']} {step['kind']} {step['event']} {step['details']} {step['by']}\n")
    told = [
        ("Deployment", "created", ""),
        ("ReplicaSet", "created", "owned by Deployment web"),
        ("Pod", "created", "owned by ReplicaSet"),
        ("Pod", "changed", "bound to node-1"),
        ("Pod", "changed", "phase Pending -> Running"),
        ("ReplicaSet", "changed", "readyReplicas 0 -> 1"),
        ("Deployment", "changed", "readyReplicas 0 -> 1"),
        ("Deployment", "changed", "deletion requested"),
        ("Pod", "deleted", ""),
        ("ReplicaSet", "deleted", ""),
        ("Deployment", "deleted", ""),
    ]
    for kind, event, words in told:
        steps = after_first(steps, kind, event, words)
    assert steps == []


def after_first(steps: list[dict[str, Any]], kind: str, event: str, words: str) -> list[dict[str, Any]]:
    """What follows the first step of this kind; fails when there is none."""
    for index, step in enumerate(steps):
        if (step["kind"], step["event"]) == (kind, event) and words in "; ".join(step["details"]):
            return steps[index + 1 :]
    raise AssertionError(f"there is no {kind} {event} {words} in {steps}")
