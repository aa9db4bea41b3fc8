"""A running lab, for the code that breaks it and the code that judges it: its files, etcd, containers, and expected state.

A `Scene` reads etcd with the judge's own client certificate, so it works even if the learner's certificates are lost. Reading
changes nothing.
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
"""If a pod has failed this many times in a row, the judge does not wait for its next start."""
_LOG_BYTES = 20_000
_TRUTH = "truth.json"


class Scene:
    """One inspection of a lab. Answers of etcd are cached, so create a new scene for a new inspection."""

    def __init__(self, lab_dir: LabDirectory, settings: LabSettings, *, host: str = "") -> None:
        self.place = lab_dir
        self.settings = settings
        self.host = lab_dir.host / host
        self.behind = lab_dir.behind / host
        """The lab's own files about this host: logs, containers, and the expected state."""
        self.error = ""
        """Why etcd did not answer a request of `values`; "" before the first request."""

    # --- files and truth ---

    def path(self, relative: str) -> Path:
        """A file of the learner's host."""
        return self.host / relative

    @property
    def manifests(self) -> Path:
        """The kubelet's manifest directory."""
        return self.host / MANIFESTS

    @functools.cached_property
    def truth(self) -> Mapping[str, Any]:
        """The facts that were recorded when the lab was broken."""
        try:
            stored: dict[str, Any] = json.loads((self.place.behind / _TRUTH).read_bytes())
        except OSError, ValueError:
            return {}
        return stored

    def remember(self, **facts: Any) -> None:
        """Record facts for the judge to compare with."""
        known = {**self.truth, **facts}
        (self.place.behind / _TRUTH).write_text(json.dumps(known))
        self.__dict__.pop("truth", None)

    # --- etcd ---

    def client(self, port: str = "client", *, seconds: float = ASK_SECONDS, trusting: bool = False) -> Client:
        """A client of the lab's etcd; close it. `trusting`: accept any server certificate."""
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
        """The SHA-256 of every value in the running etcd, by key, at one revision; None if etcd does not answer."""
        try:
            with self.client() as client:
                return digests(client)
        except BackstayError as problem:
            self.error = problem.why or problem.what
            return None

    @property
    def serves(self) -> bool:
        """Whether etcd answers reads."""
        return self.values is not None

    def takes_writes(self) -> bool:
        """Whether etcd accepts writes. The check grants and revokes a lease, so it leaves no key behind."""
        try:
            with self.client() as client:
                if not client.maintenance.status().leader:
                    return False  # without a leader the request would only wait
                client.lease.revoke(client.lease.grant(60).lease_id)
        except BackstayError:
            return False
        return True

    # --- containers ---

    @functools.cached_property
    def containers(self) -> tuple[Container, ...]:
        """The running containers, and the last few that ended."""
        return read_containers(self.behind)

    def running(self, pod: str) -> Container | None:
        """The running container of a pod."""
        return next(
            (container for container in self.containers if container.pod == pod and container.state == RUNNING), None
        )

    @property
    def etcd_directory(self) -> Path | None:
        """The data directory that the running etcd really uses; None if no etcd runs."""
        container = self.running("etcd")
        if container is None:
            return None
        words = [word.partition("=")[2] for word in container.command if word.startswith("--data-dir=")]
        return Path(words[-1]) if words else None

    def recent_log(self, pod: str) -> str:
        """The end of the log of a pod's running container; "" if none runs."""
        container = self.running(pod)
        if container is None:
            return ""
        with Path(container.log).open("rb") as log:
            log.seek(max(container.log_begins, Path(container.log).stat().st_size - _LOG_BYTES))
            return log.read().decode(errors="replace")

    def last_words(self, pod: str) -> str:
        """The last useful line of a pod's log, shortened."""
        try:
            lines = (self.behind / f"{pod}.log").read_text(errors="replace").splitlines()[-40:]
        except OSError:
            return ""
        relevant = [line for line in lines if any(word in line for word in ("fatal", "panic", "rror"))]
        return next((_message(line) for line in reversed(relevant or lines) if line.strip()), "")

    def api_server_status(self) -> int | None:
        """The HTTP status of /readyz."""
        return readiness(self.settings.ports["api-server"])

    # --- waiting ---

    def is_settled(self) -> bool:
        """Whether the kubelet has applied the manifests, and every pod answers or has failed for a while."""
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
        """Wait until the lab is settled, for at most `seconds`; returns whether it is."""
        return wait_for(self._is_settled_or_gone, seconds)

    def _is_settled_or_gone(self) -> bool:
        try:
            return self.is_settled()
        except OSError:
            return False  # a manifest is being moved right now

    def _answers(self, pod: str) -> bool:
        if pod == "kube-apiserver":
            return self.api_server_status() == 200
        if pod != "etcd":
            return True
        return Scene(self.place, self.settings).serves

    def wait_for(self, condition: Callable[[], bool], seconds: float, otherwise: str) -> None:
        """Wait until `condition` holds. Raises `TimeoutError`."""
        if not wait_for(condition, seconds):
            raise TimeoutError(f"{otherwise}; last etcd log line: {self.last_words('etcd')}")


def digests(client: Client) -> dict[str, str]:
    """The SHA-256 of every value, by its key as text."""
    return {
        item.key.decode("utf-8", "surrogateescape"): hashlib.sha256(item.value).hexdigest()
        for page in client.kv.range_pages(b"/registry/")
        for item in page.items
    }


def read_containers(behind: Path) -> tuple[Container, ...]:
    """The containers in the last `containers.json` of a kubelet."""
    try:
        return tuple(
            Container(**container) for container in json.loads((behind / CONTAINERS).read_bytes())["containers"]
        )
    except OSError, ValueError, KeyError, TypeError:
        return ()


def _is_recent(at: float, seconds: float = 8.0) -> bool:
    return 0 <= time.time() - at < seconds


def _message(line: str) -> str:
    """The message in a line of etcd's log, without its time and location."""
    try:
        entry = json.loads(line)
        text = " ".join(str(entry[name]) for name in ("msg", "error") if entry.get(name))
    except ValueError, TypeError:
        text = line
    return text if len(text) <= 160 else f"{text[:157]}..."
