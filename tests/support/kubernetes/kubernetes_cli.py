"""Helpers that run kubectl and backstay as an administrator against a real API server."""

import json
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.support.harness.peers import Tool
from tests.support.hosts.kubelet import PKI, ControlPlane

NAMESPACE = "production"
SETTLE_SECONDS = 120.0
COMMAND_SECONDS = 300.0


class ClusterCli:
    """Runs kubectl and backstay against one cluster as an administrator."""

    def __init__(self, plane: ControlPlane, kubernetes: Tool) -> None:
        self._plane = plane
        self._kubectl = [
            str(kubernetes.directory / "kubectl"), f"--kubeconfig={plane.path(PKI) / 'administrator.conf'}",
        ]  # fmt: skip
        pki = plane.path(PKI)
        self.connection = [
            f"--endpoints={plane.endpoint}", f"--cacert={pki / 'etcd/ca.crt'}",
            f"--cert={pki / 'apiserver-etcd-client.crt'}", f"--key={pki / 'apiserver-etcd-client.key'}",
        ]  # fmt: skip

    def apply(self, *batches: list[dict[str, Any]]) -> None:
        """Apply each batch of objects in order, retrying until the API server accepts it."""
        for batch in batches:
            text = "".join(f"---\n{json.dumps(each)}\n" for each in batch)
            deadline = time.monotonic() + SETTLE_SECONDS
            while self.kubectl("apply", "-f", "-", text=text, fails=True).returncode:
                assert time.monotonic() < deadline, "the objects are refused"

    def bring_back(self, snapshot: Path, *options: str, fails: bool = False) -> str:
        """Pipe `backstay kube export` into `kubectl apply` and return the export's stderr."""
        exported = self.backstay(
            "kube", "export", str(snapshot), *options, "--show-secrets", "-o", "-", *self.connection
        )
        applied = self.kubectl("apply", "-f", "-", text=exported.stdout, fails=True)
        assert fails or applied.returncode == 0, applied.stderr
        return exported.stderr

    def wait_until_nothing_is_lost(self, snapshot: Path, *options: str) -> dict[str, Any]:
        """Poll `kube lost` until it reports no changes other than newly created objects, and return its result. This
        gives the controllers time to catch up. On timeout, fail with the remaining differences.
        """
        deadline = time.monotonic() + SETTLE_SECONDS
        while True:
            answer = self.lost(snapshot, *options)
            left = [each for each in answer["changes"] if each["change"] != "created"]
            if not left:
                return answer
            assert time.monotonic() < deadline, json.dumps(left, indent=1)[:6000]
            time.sleep(1)

    def lost(self, snapshot: Path, *options: str) -> dict[str, Any]:
        """Run `kube lost` to compare `snapshot` with the live cluster, and return its JSON result."""
        ended = self.backstay(
            "kube",
            "lost",
            "--from",
            str(snapshot),
            "--to",
            "live",
            *options,
            "-o",
            "json",
            *self.connection,
            fails=True,
        )
        assert ended.returncode in (0, 3), ended.stderr
        answer: dict[str, Any] = json.loads(ended.stdout)
        assert (ended.returncode == 3) == any(each["change"] != "created" for each in answer["changes"])
        return answer

    def count(self, resource: str) -> int:
        """Return the number of objects of `resource` in the test namespace."""
        return len(self.kubectl("get", resource, "-n", NAMESPACE, "-o", "name").stdout.split())

    def wait_for(self, condition: Callable[[], bool], otherwise: str) -> None:
        """Wait until `condition` is true, or fail with the message `otherwise`."""
        deadline = time.monotonic() + SETTLE_SECONDS
        while not condition():
            assert time.monotonic() < deadline, otherwise
            time.sleep(0.5)

    def kubectl(self, *words: str, text: str = "", fails: bool = False) -> subprocess.CompletedProcess[str]:
        return self._run([*self._kubectl, *words], text, fails)

    def backstay(self, *words: str, fails: bool = False) -> subprocess.CompletedProcess[str]:
        return self._run([sys.executable, "-m", "backstay", *words], "", fails)

    def _run(self, command: list[str], text: str, fails: bool) -> subprocess.CompletedProcess[str]:
        ended = subprocess.run(
            command, input=text, capture_output=True, text=True, timeout=COMMAND_SECONDS, check=False
        )
        assert fails or ended.returncode == 0, f"{command}: {ended.stdout[-2000:]}{ended.stderr[-4000:]}"
        return ended
