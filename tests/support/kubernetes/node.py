"""A simulated node for a real API server. It runs the pods scheduled to it from an unpacked image, without a container
runtime.

    with Node(api, "control-plane-1", host, image, place) as node:
        ...                                     # the node is Ready and runs pods until the block exits
        node.log("backstay-payments-test")      # a pod's output

Like the kubelet, it mounts a pod's ConfigMaps, Secrets and host paths, and updates the pod's phase. Host paths are
resolved under `host`. The node only terminates processes that it started.
"""

import base64
import subprocess
import threading
import time
from collections.abc import Mapping
from datetime import UTC, datetime
from pathlib import Path
from types import TracebackType
from typing import Any, Self

from tests.support.hosts.containers import container_command
from tests.support.hosts.kubelet import MORTAL
from tests.support.kubernetes.kubernetes_api import KubernetesApi, Refused

POLL_SECONDS = 0.3
HEARTBEAT_SECONDS = 10.0
_ROOM = {"cpu": "4", "memory": "8Gi", "pods": "110", "ephemeral-storage": "100Gi"}
_OVER = ("Succeeded", "Failed")


class Node(threading.Thread):
    """A simulated control-plane node with kubeadm's labels."""

    def __init__(self, api: KubernetesApi, name: str, host: Path, image: Path, place: Path) -> None:
        super().__init__(name=name, daemon=True)
        self._api, self._host, self._image, self._place = api, host, image, place
        self._running: dict[str, subprocess.Popen[bytes]] = {}
        self._is_over = threading.Event()

    def __enter__(self) -> Self:
        labels = {"kubernetes.io/hostname": self.name, "node-role.kubernetes.io/control-plane": ""}
        node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": self.name, "labels": labels}}
        self._api.create("/api/v1/nodes", node)
        self._beat()
        self.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, problem: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._is_over.set()
        self.join()
        for process in self._running.values():
            process.terminate()
            process.wait(30)

    def log(self, pod: str) -> str:
        """Return the pod's output."""
        path = self._place / f"{pod}.log"
        return path.read_text(errors="replace") if path.exists() else ""

    def run(self) -> None:
        beaten = time.monotonic()
        while not self._is_over.wait(POLL_SECONDS):
            if time.monotonic() - beaten > HEARTBEAT_SECONDS:
                self._beat()
                beaten = time.monotonic()
            pods = self._api.read(f"/api/v1/pods?fieldSelector=spec.nodeName={self.name}")["items"]
            for pod in pods:
                self._follow(pod)
            self._end_deleted({each["metadata"]["uid"] for each in pods})

    def _beat(self) -> None:
        """Send a heartbeat that reports the node as Ready. The controllers taint a node after 40 to 50 seconds without
        one, depending on the Kubernetes release.
        """
        now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        ready = {
            "type": "Ready",
            "status": "True",
            "reason": "Ready",
            "lastHeartbeatTime": now,
            "lastTransitionTime": now,
        }
        path = f"/api/v1/nodes/{self.name}/status"
        self._update(path, {"capacity": _ROOM, "allocatable": _ROOM, "conditions": [ready]})

    def _follow(self, pod: dict[str, Any]) -> None:
        """Reconcile one pod: start it if it is new, stop it if it is being deleted, and report its status once it has exited."""
        uid = pod["metadata"]["uid"]
        path = _path(pod)
        process = self._running.get(uid)
        if pod["metadata"].get("deletionTimestamp"):
            if process is not None:
                process.terminate()
                process.wait(30)
            self._api.delete(f"{path}?gracePeriodSeconds=0")
        elif process is None and pod["status"].get("phase") not in _OVER:
            self._running[uid] = self._start(pod)
            self._update(f"{path}/status", {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]})
        elif process is not None and process.poll() is not None and pod["status"].get("phase") not in _OVER:
            phase = _OVER[process.returncode != 0]
            ended = {"exitCode": process.returncode, "reason": "Completed" if phase == _OVER[0] else "Error"}
            status = {"name": "backstay", "image": "", "imageID": "", "ready": False, "restartCount": 0}
            self._update(
                f"{path}/status",
                {
                    "phase": phase,
                    "conditions": [{"type": "Ready", "status": "False"}],
                    "containerStatuses": [{**status, "state": {"terminated": ended}}],
                },
            )

    def _end_deleted(self, uids: set[str]) -> None:
        for uid in self._running.keys() - uids:
            process = self._running.pop(uid)
            process.terminate()
            process.wait(30)

    def _start(self, pod: dict[str, Any]) -> subprocess.Popen[bytes]:
        metadata, spec = pod["metadata"], pod["spec"]
        place = self._place / metadata["name"]
        namespace = f"/api/v1/namespaces/{metadata['namespace']}"
        command, environment = container_command(
            self._image, spec, lambda volume: self._source(volume, place, namespace)
        )
        for each in spec["containers"][0].get("envFrom", ()):
            try:
                secret = self._secret(namespace, each["secretRef"]["name"])
            except Refused as refused:
                if refused.status != 404 or not each["secretRef"].get("optional"):
                    raise
            else:
                environment |= {key: text.decode() for key, text in secret.items()}
        with (self._place / f"{metadata['name']}.log").open("wb") as log:
            return subprocess.Popen([*MORTAL, *command], env=environment, stdout=log, stderr=log)

    def _source(self, volume: Mapping[str, Any], place: Path, namespace: str) -> Path:
        """Prepare a pod volume and return the path to mount."""
        if "hostPath" in volume:
            path = self._host / volume["hostPath"]["path"].lstrip("/")
            kind = volume["hostPath"].get("type", "")
            if kind == "DirectoryOrCreate":
                path.mkdir(parents=True, exist_ok=True)
            if kind == "FileOrCreate":
                path.touch()
            assert path.is_dir() or kind != "Directory", f"hostPath type check failed: {path} is not a directory"
            assert path.is_file() or kind != "File", f"hostPath type check failed: {path} is not a file"
            return path
        directory = place / volume["name"]
        directory.mkdir(parents=True)
        if "configMap" in volume:
            found = self._api.read(f"{namespace}/configmaps/{volume['configMap']['name']}")["data"]
            files = {name: text.encode() for name, text in found.items()}
        else:
            files = {} if "emptyDir" in volume else self._secret(namespace, volume["secret"]["secretName"])
        for name, data in files.items():
            (directory / name).write_bytes(data)
            (directory / name).chmod(volume.get("secret", {}).get("defaultMode", 0o644))
        return directory

    def _secret(self, namespace: str, name: str) -> dict[str, bytes]:
        data = self._api.read(f"{namespace}/secrets/{name}").get("data", {})
        return {key: base64.b64decode(text) for key, text in data.items()}

    def _update(self, path: str, status: dict[str, Any]) -> None:
        """Update an object's status. The update is dropped if it conflicts with another write or the object has been deleted."""
        try:
            found = self._api.read(path)
            self._api.replace(path, {**found, "status": {**found.get("status", {}), **status}})
        except Refused as refused:
            if refused.status not in (404, 409):
                raise


def _path(pod: Mapping[str, Any]) -> str:
    return f"/api/v1/namespaces/{pod['metadata']['namespace']}/pods/{pod['metadata']['name']}"
