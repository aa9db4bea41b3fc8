"""A simulated StatefulSet with emptyDir volumes, so a pod's data is deleted with the pod. Its controller tracks
revisions and applies rolling updates immediately.
"""

import contextlib
import copy
import hashlib
import json
import shutil
import signal
import subprocess
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import IO, Any

from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import wait_until
from tests.support.harness.peers import Peer
from tests.support.hosts.simulated_statefulset import SimulatedStatefulSet, variables_of

_REVISION = "controller-revision-hash"


class EmptyDirStatefulSet(SimulatedStatefulSet):
    """A simulated StatefulSet with emptyDir volumes. `deleted` lists the pods that were deleted and so lost their data."""

    def __init__(self, place: Path, peer: Peer, replicas: int = 3) -> None:
        super().__init__(place, peer, replicas)
        del self.spec["volumeClaimTemplates"]
        self.spec["template"]["spec"]["volumes"] = [{"name": "data", "emptyDir": {}}]
        self.spec["updateStrategy"] = {"type": "RollingUpdate", "rollingUpdate": {"partition": 0}}
        self.deleted: list[str] = []
        # Tests can clear this to pause a rollout, as the real controller does while an updated pod is not ready.
        self.rolls = True
        self.before_deletion: Callable[[], object] = lambda: None

    def lose(self, index: int) -> None:
        """Delete a pod and wait until etcd in the replacement pod has failed."""
        name = f"etcd-{index}"
        with self._lock:
            self._delete(name)
            self._reconcile()
        assert wait_until(lambda: "terminated" in str(self.pods[name]["status"]), SystemClock(), timeout=120)

    @contextlib.contextmanager
    def frozen(self, index: int) -> Iterator[None]:
        """Suspend a pod's etcd process for the duration of the block, so that it exists but does not respond."""
        process = self._processes[f"etcd-{index}"]
        process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            process.send_signal(signal.SIGCONT)

    def _revision(self) -> str:
        return hashlib.sha256(json.dumps(self.spec["template"], sort_keys=True).encode()).hexdigest()[:10]

    def _answer(self, method: str, path: str, body: Any) -> Any:
        if "dryRun" in path or "dryRun" in body:
            return {}
        if path.endswith("/proxy/metrics"):
            return self._metrics(path)
        if method == "PATCH" and "/statefulsets/" in path:
            self.changes.append("PATCH statefulsets/etcd")
            self.spec = _merged(self.spec, body["spec"])
            self.metadata["annotations"] = _merged(self.metadata["annotations"], body["metadata"]["annotations"])
            self._reconcile()
            return {}
        if method == "PATCH":
            self.pods[path.rpartition("/")[2]]["metadata"]["labels"] |= body["metadata"]["labels"]
            return {}
        if method == "DELETE" and "/pods/" in path:
            self.before_deletion()
        answer = super()._answer(method, path, body)
        return answer | {"status": {"updateRevision": self._revision()}} if "/statefulsets/" in path else answer

    def _metrics(self, path: str) -> bytes | None:
        scheme, name, port = path.split("/")[-3].split(":")
        address = self.url(int(name[-1])).removeprefix("http://").partition(":")[0]
        with contextlib.suppress(OSError), urllib.request.urlopen(f"{scheme}://{address}:{port}/metrics") as answer:
            return answer.read()
        return None

    def _create_pod(self, name: str) -> None:
        if name not in self.pods:
            super()._create_pod(name)
            self.pods[name]["spec"] = copy.deepcopy(self.pods[name]["spec"])
            self.pods[name]["metadata"]["labels"] = {_REVISION: self._revision()}

    def _reconcile(self) -> None:
        with self._lock:
            if self.rolls and self.spec["updateStrategy"]["type"] == "RollingUpdate":
                for name, pod in list(self.pods.items()):
                    if pod["metadata"]["labels"][_REVISION] != self._revision():
                        self._delete(name)
            super()._reconcile()

    def _start(self, index: int, variables: dict[str, str], log: IO[bytes]) -> subprocess.Popen[bytes]:
        (own,) = self.pods[f"etcd-{index}"]["spec"]["containers"]
        return super()._start(index, variables_of(own, str(index)), log)

    def _delete(self, name: str) -> None:
        if name in self.pods:
            super()._delete(name)
            self.deleted.append(name)
            shutil.rmtree(self.data(int(name[-1])), ignore_errors=True)
            (self.place / f"{name}.log").write_bytes(b"")


def _merged(old: Any, patch: Any) -> Any:
    """Return the result of applying the JSON merge patch `patch` to `old`."""
    if not isinstance(patch, dict):
        return patch
    merged = (old or {}) | {key: _merged((old or {}).get(key), value) for key, value in patch.items()}
    return {key: value for key, value in merged.items() if value is not None}
