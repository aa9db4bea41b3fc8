"""Helpers for running a real kube-scheduler against a test cluster."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.etcd.etcd_process import free_ports
from tests.support.harness.peers import Tool
from tests.support.hosts.kubelet import PKI, ControlPlane


class Cluster:
    """A kubectl wrapper for one API server."""

    def __init__(self, plane: ControlPlane, kubernetes: Tool) -> None:
        self._plane = plane
        self._kubectl = [kubernetes.directory / "kubectl", f"--kubeconfig={plane.path(PKI) / 'administrator.conf'}"]

    def run(self, *words: str, given: object = None) -> str:
        done = subprocess.run(
            [*self._kubectl, *words], input=json.dumps(given), capture_output=True, text=True, timeout=60, check=False
        )
        assert done.returncode == 0, done.stderr
        return done.stdout

    def node_of(self, pod: str) -> str:
        """Wait until the pod is scheduled and return its node. Fails the test if the scheduler cannot place the pod."""

        def placed() -> bool:
            found = json.loads(self.run("get", "pod", pod, "-n", "kube-system", "-o", "json"))
            refused = [each for each in found.get("status", {}).get("conditions", []) if each["status"] == "False"]
            assert not refused, refused
            return bool(found["spec"].get("nodeName"))

        self._plane.wait_for(placed, f"{pod} is not scheduled")
        return self.run("get", "pod", pod, "-n", "kube-system", "-o", "jsonpath={.spec.nodeName}")


@contextmanager
def scheduler(plane: ControlPlane, kubernetes: Tool, log: Path) -> Iterator[None]:
    """Run a real kube-scheduler for the duration of the block."""
    access, (port,) = plane.path(PKI) / "administrator.conf", free_ports(1)
    flags = [f"--{name}kubeconfig={access}" for name in ("", "authentication-", "authorization-")]
    flags += ["--bind-address=127.0.0.1", f"--secure-port={port}", "--leader-elect=false"]
    with log.open("wb") as output:
        process = subprocess.Popen([kubernetes.directory / "kube-scheduler", *flags], stdout=output, stderr=output)
    try:
        yield
    finally:
        process.terminate()
        process.wait(30)
