"""Gives lab setup and grading code access to a running lab: its files, etcd, containers and expected state.

A `Scene` connects to etcd with a separate client certificate for grading, so it works even if the learner's
certificates are lost. Reading does not modify the lab.
"""

import functools
import hashlib
import json
import time
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from backstay.errors import BackstayError
from backstay.etcd import Client, ConnectionOptions, Credentials
from backstay.host.api_server_readiness import readiness
from backstay.lab.cluster.kubelet import CONTAINERS, MANIFESTS, RUNNING, Container
from backstay.lab.cluster.launcher import wait_for
from backstay.lab.cluster.pods import read_pods
from backstay.lab.cluster.settings import LabSettings
from backstay.lab.state.directories import LabDirectory

ASK_SECONDS = 1.5
_GIVEN_UP = 2
"""The number of consecutive failures after which grading no longer waits for a pod to restart."""
_LOG_BYTES = 20_000
_TRUTH = "truth.json"


class Scene:
    """A view of a running lab. Some results are cached, so create a new `Scene` to get current ones."""

    def __init__(self, lab_dir: LabDirectory, settings: LabSettings, *, host: str = "") -> None:
        self.place = lab_dir
        self.settings = settings
        self.host = lab_dir.host / host
        self.behind = lab_dir.behind / host
        """The directory for the lab's internal files about this host, such as logs and container status."""
        self.error = ""
        """The error from a failed attempt to read etcd's keys and values (see `values`), or an empty string if no
        attempt has failed.
        """

    # --- files and expected results

    def path(self, relative: str) -> Path:
        """Return the full path of a file on the learner's simulated host."""
        return self.host / relative

    @property
    def manifests(self) -> Path:
        """The kubelet's manifest directory."""
        return self.host / MANIFESTS

    @functools.cached_property
    def truth(self) -> Mapping[str, Any]:
        """The expected values that were recorded for grading when the lab's failure was set up."""
        try:
            stored: dict[str, Any] = json.loads((self.place.behind / _TRUTH).read_bytes())
        except OSError, ValueError:
            return {}
        return stored

    def remember(self, **facts: Any) -> None:
        """Record expected values to compare against when the lab is graded."""
        known = {**self.truth, **facts}
        (self.place.behind / _TRUTH).write_text(json.dumps(known))
        self.__dict__.pop("truth", None)

    # --- etcd ---

    def client(self, port: str = "client", *, seconds: float = ASK_SECONDS, trusting: bool = False) -> Client:
        """Return a client for the lab's etcd, which the caller must close. If `trusting` is set, the server certificate
        is not verified.
        """
        keys = self.place.behind / "keys"
        scheme = self.settings.endpoint.partition("://")[0]
        credentials = Credentials()
        if scheme == "https":
            credentials = Credentials(
                "" if trusting else str(keys / "ca.crt"),
                str(keys / "judge.crt"),
                str(keys / "judge.key"),
                insecure_skip_tls_verify=trusting,
            )
        options = ConnectionOptions.of([f"{scheme}://127.0.0.1:{self.settings.ports[port]}"], credentials)
        return Client(replace(options, dial_timeout_seconds=seconds, command_timeout_seconds=max(seconds, 5.0)))

    @functools.cached_property
    def values(self) -> Mapping[str, str] | None:
        """A mapping from each Kubernetes key in etcd to the SHA-256 of its value, read at a single revision, or None if
        etcd does not respond.
        """
        try:
            with self.client() as client:
                return digests(client)
        except BackstayError as problem:
            self.error = problem.why or problem.what
            return None

    @property
    def serves(self) -> bool:
        """Whether etcd is responding to read requests."""
        return self.values is not None

    def takes_writes(self) -> bool:
        """Check whether etcd accepts writes. The check grants and revokes a lease so that it does not leave a key behind."""
        try:
            with self.client() as client:
                if not client.maintenance.status().leader:
                    return False  # Without a leader, a write request would block.
                client.lease.revoke(client.lease.grant(60).lease_id)
        except BackstayError:
            return False
        return True

    # --- containers ---

    @functools.cached_property
    def containers(self) -> tuple[Container, ...]:
        """The running containers and the most recently exited containers."""
        return read_containers(self.behind)

    def running(self, pod: str) -> Container | None:
        """Return the running container of a pod, or None if the pod is not running."""
        return next(
            (container for container in self.containers if container.pod == pod and container.state == RUNNING), None
        )

    @property
    def etcd_directory(self) -> Path | None:
        """The data directory that the running etcd is actually using, or None if etcd is not running or has no
        `--data-dir` flag.
        """
        container = self.running("etcd")
        if container is None:
            return None
        words = [word.partition("=")[2] for word in container.command if word.startswith("--data-dir=")]
        return Path(words[-1]) if words else None

    def recent_log(self, pod: str) -> str:
        """Return the tail of the log of a pod's running container, or an empty string if the pod is not running."""
        container = self.running(pod)
        if container is None:
            return ""
        with Path(container.log).open("rb") as log:
            log.seek(max(container.log_begins, Path(container.log).stat().st_size - _LOG_BYTES))
            return log.read().decode(errors="replace")

    def last_words(self, pod: str) -> str:
        """Return the last error in the tail of a pod's log, or the last line if there is no error. Long messages are truncated."""
        try:
            lines = (self.behind / f"{pod}.log").read_text(errors="replace").splitlines()[-40:]
        except OSError:
            return ""
        relevant = [line for line in lines if any(word in line for word in ("fatal", "panic", "rror"))]
        return next((_message(line) for line in reversed(relevant or lines) if line.strip()), "")

    def api_server_status(self) -> int | None:
        """Return the HTTP status code of the API server's `/readyz` endpoint, or None if the API server does not respond."""
        return readiness(self.settings.ports["api-server"])

    # --- waiting ---

    def is_settled(self) -> bool:
        """Check whether the kubelet has applied the current manifests and every pod is either responding or failing
        persistently.
        """
        containers = read_containers(self.behind)
        wanted = {pod.name: pod for pod in read_pods(self.manifests)}
        running = {container.pod: container for container in containers if container.state == RUNNING}
        latest = {container.pod: container for container in reversed(containers)}
        if set(running) - set(wanted):
            return False
        for name, pod in wanted.items():
            found = latest.get(name)
            if found is None:
                return False
            if name not in running and found.failures < _GIVEN_UP and _is_recent(found.ended):
                return False
            if pod.path.stat().st_mtime > found.created and _is_recent(pod.path.stat().st_mtime, 4.0):
                return False
            if name in running and _is_recent(found.created, 10.0) and not self._answers(name):
                return False
        return True

    def wait_settled(self, seconds: float) -> bool:
        """Wait up to `seconds` for the lab's pods to stabilise. Returns False on timeout."""
        return wait_for(self._is_settled_or_gone, seconds)

    def _is_settled_or_gone(self) -> bool:
        try:
            return self.is_settled()
        except OSError:
            return False  # A manifest was moved during the check.

    def _answers(self, pod: str) -> bool:
        if pod == "kube-apiserver":
            return self.api_server_status() == 200
        if pod != "etcd":
            return True
        return Scene(self.place, self.settings).serves

    def wait_for(self, condition: Callable[[], bool], seconds: float, otherwise: str) -> None:
        """Wait until `condition` is true. Raises `TimeoutError` after `seconds`."""
        if not wait_for(condition, seconds):
            raise TimeoutError(f"{otherwise}; last etcd log line: {self.last_words('etcd')}")


def digests(client: Client) -> dict[str, str]:
    """Return a mapping from each key under `/registry/` to the SHA-256 of its value."""
    return {
        item.key.decode("utf-8", "surrogateescape"): hashlib.sha256(item.value).hexdigest()
        for page in client.kv.range_pages(b"/registry/")
        for item in page.items
    }


def read_containers(behind: Path) -> tuple[Container, ...]:
    """Return the containers that the simulated kubelet last recorded in `containers.json`."""
    try:
        return tuple(
            Container(**container) for container in json.loads((behind / CONTAINERS).read_bytes())["containers"]
        )
    except OSError, ValueError, KeyError, TypeError:
        return ()


def _is_recent(at: float, seconds: float = 8.0) -> bool:
    return 0 <= time.time() - at < seconds


def _message(line: str) -> str:
    """Extract the message from an etcd log line in JSON format, omitting the timestamp and source location. Any other
    line is treated as the message itself.
    """
    try:
        entry = json.loads(line)
        text = " ".join(str(entry[name]) for name in ("msg", "error") if entry.get(name))
    except ValueError, TypeError:
        text = line
    return text if len(text) <= 160 else f"{text[:157]}..."
