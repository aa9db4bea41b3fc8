"""A simulated kubelet that handles static pods as strictly as the real one, but runs plain processes instead of
containers.

    kubelet = Kubelet(root, {"etcd": [program], ...}, behind)  # runs ROOT/etc/kubernetes/manifests until closed

It reproduces the following behaviour of the real kubelet:

* Every file whose name does not start with a dot is read as a manifest.
* If two files define pods with the same name, the first one runs, and the second takes over when the first file is
  edited.
* A missing hostPath is created if the volume type allows it.
* A process that exits is restarted with an increasing backoff, and loses all files outside its volumes.
* If `has_api_server` is false, it acts as a kubelet that has never reached an API server. A pod whose manifest was
  removed is not stopped, and its replacement starts only after the kubelet has restarted and the old process has
  exited.

It differs from the real kubelet as follows:

* Images, probes, multiple containers and node features are not supported.
* The directory is polled every three seconds by default, instead of being watched or polled every twenty seconds.
* The maximum restart backoff is 16 seconds by default instead of five minutes.
* Each pod has a single log file instead of a directory in `/var/log/pods`.

`crictl` and the lab's grading code read the container states from `containers.json` in the `behind` directory. The
kubelet stops only processes that it started.
"""

import json
import os
import shutil
import subprocess
import threading
import time
from collections.abc import Collection, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path

from backstay.lab.cluster.pods import Pod, command_of, read_pods
from backstay.lab.isolation import addresses, fence
from backstay.runtime import file_status

MANIFESTS = "etc/kubernetes/manifests"
CONTAINERS = "containers.json"
REQUEST, STOPPED = "kubelet-request", "kubelet-stopped"
"""The names of the kubelet's control files. The first holds a `systemctl` request (`start`, `stop` or `restart`), and
the second exists while the kubelet is stopped.
"""

RUNNING, EXITED, WAITING = "Running", "Exited", "Waiting"

STOP_SECONDS = 10.0
STEADY_SECONDS = 10.0
"""The time for which a process must run for its restart backoff to be reset."""
_MOST_DOUBLINGS = 30
_REMEMBERED = 3


@dataclass(slots=True)
class Container:
    """One run of a pod's container, as recorded in `containers.json`. Times are Unix timestamps, and `log_begins` is an
    offset into the file `log`.
    """

    id: str
    pod: str
    manifest: str
    attempt: int
    state: str
    created: float
    log: str
    log_begins: int
    command: list[str] = field(default_factory=list)
    pid: int = 0
    ended: float = 0.0
    status: int = 0
    problem: str = ""
    failures: int = 0
    """The number of consecutive times that this manifest's process has exited or failed to start."""


@dataclass(slots=True)
class _Running:
    pod: Pod
    container: Container
    process: subprocess.Popen[bytes] | None
    started: float


class Kubelet:
    """A simulated kubelet that runs the static pod manifests under `root` in a background thread.

    `programs` maps a container's command to a local executable. `ports` lists the ports that pods may use, or is None
    to allow all ports. Each pod logs to `POD.log` in the `logs` directory.
    """

    def __init__(
        self,
        root: Path,
        programs: Mapping[str, Sequence[str]],
        behind: Path,
        *,
        logs: Path | None = None,
        ports: frozenset[int] | None = None,
        environment: Mapping[str, str] | None = None,
        look_seconds: float = 3.0,
        restart_seconds: tuple[float, float] = (1.0, 16.0),
        is_paused: bool = False,
    ) -> None:
        self.root = root
        self._programs = programs
        self._behind = behind
        self._logs = logs or behind
        self._ports = ports
        self._environment = dict(environment) if environment is not None else _environment()
        self._poll_seconds = look_seconds
        self._restart_seconds = restart_seconds
        self.has_api_server = True
        self._orphans: set[str] = set()
        """The pods that were started before the kubelet's last restart and whose manifests no longer exist."""
        self._queues: dict[str, list[str]] = {}
        """For each pod name, the IDs of the manifests that define a pod with that name. Only the first manifest runs,
        and the others wait their turn.
        """
        self._running: dict[str, _Running] = {}
        self._failures: dict[str, int] = {}
        self._attempts: dict[str, int] = {}
        self._past: list[Container] = []
        self._lock = threading.Lock()
        self._is_paused = is_paused
        self._is_over = threading.Event()
        (behind / CONTAINERS).unlink(missing_ok=True)  # Remove any stale file left by a kubelet that was killed.
        self._thread = threading.Thread(target=self._work, name="kubelet", daemon=True)
        self._thread.start()

    def pause(self) -> None:
        """Stop processing manifests until `go_on` is called. Running pods are not affected."""
        with self._lock:
            self._is_paused = True

    def go_on(self) -> None:
        """Resume processing manifests."""
        with self._lock:
            self._is_paused = False

    def process(self, name: str) -> subprocess.Popen[bytes] | None:
        """Return a pod's process, or None if it is not running."""
        found = self._running.get(name)
        process = found.process if found is not None else None
        return process if process is not None and process.poll() is None else None

    def close(self, *, kill: bool = True) -> None:
        """Stop the kubelet thread and all pod processes."""
        self._is_over.set()
        self._thread.join()
        self._end_all(kill=kill)

    def _work(self) -> None:
        while True:
            with self._lock:
                self._handle_request()
                if not self._is_paused and self._synchronize():
                    self._write_containers()
            if self._is_over.wait(self._poll_seconds):
                return

    def _handle_request(self) -> None:
        """Handle a pending `systemctl` request. As with the real kubelet, pods keep running while it is stopped."""
        try:
            asked = (self._behind / REQUEST).read_text()
            (self._behind / REQUEST).unlink()
            (self._behind / STOPPED).unlink(missing_ok=True)
            if asked == "stop":
                (self._behind / STOPPED).touch()
        except OSError:
            return
        self._is_paused = asked == "stop"
        self._forget()

    def _forget(self) -> None:
        self._failures.clear()
        self._orphans |= self._old_pods({pod.identity for pod in read_pods(self.root / MANIFESTS)})

    def _old_pods(self, identities: Collection[str]) -> set[str]:
        return {name for name, running in self._running.items() if running.pod.identity not in identities}

    def _synchronize(self) -> bool:
        """Start and stop pods to match the manifests, and return True if anything changed."""
        pods = {pod.identity: pod for pod in read_pods(self.root / MANIFESTS)}
        has_changed = self._update_queues(pods)
        for name, running in list(self._running.items()):
            is_gone = name in self._orphans and (running.process is None or running.process.poll() is not None)
            is_old = running.pod.identity != (self._queues.get(name) or [""])[0]
            if is_gone or (is_old and self.has_api_server):
                self._end(name)
                has_changed = True
        for name, queue in self._queues.items():
            current = self._running.get(name)
            if current is not None and current.pod.identity != queue[0]:
                continue
            if current is not None and (current.process is None or current.process.poll() is not None):
                has_changed |= self._note_exit(name, current)
            if self._running.get(name) is None or self._is_due(name):
                self._start(pods[queue[0]])
                has_changed = True
        return has_changed

    def _update_queues(self, pods: Mapping[str, Pod]) -> bool:
        """Update the queue of manifests that is kept for each pod name: remove the manifests that were deleted, and
        append new ones.
        """
        before = {name: list(queue) for name, queue in self._queues.items()}
        for queue in self._queues.values():
            queue[:] = [pod_name for pod_name in queue if pod_name in pods]
        for identity, pod in pods.items():
            queue = self._queues.setdefault(pod.name, [])
            if identity not in queue:
                queue.append(identity)
        self._queues = {name: queue for name, queue in self._queues.items() if queue}
        return self._queues != before

    def _is_due(self, name: str) -> bool:
        running = self._running[name]
        if running.container.state == RUNNING:
            return False
        least, most = self._restart_seconds
        pause: float = min(most, least * 2.0 ** min(self._failures.get(name, 1) - 1, _MOST_DOUBLINGS))
        return time.monotonic() - running.started >= pause

    def _note_exit(self, name: str, running: _Running) -> bool:
        """Record that a pod's process has exited on its own."""
        if running.container.state != RUNNING:
            return False
        assert running.process is not None
        is_steady = time.monotonic() - running.started > STEADY_SECONDS
        self._failures[name] = 1 if is_steady else self._failures.get(name, 0) + 1
        running.container.state, running.container.status = EXITED, running.process.returncode
        running.container.ended, running.container.failures = time.time(), self._failures[name]
        return True

    def _start(self, pod: Pod) -> None:
        if (old := self._running.pop(pod.name, None)) is not None:
            self._past.append(old.container)
        attempt = self._attempts[pod.name] = self._attempts.get(pod.name, -1) + 1
        log = self._logs / f"{pod.name}.log"
        container = Container(
            id=f"{pod.identity[:9]}{attempt:04x}",
            pod=pod.name,
            manifest=pod.path.name,
            attempt=attempt,
            state=RUNNING,
            created=time.time(),
            log=str(log),
            log_begins=log.stat().st_size if file_status.exists(log) else 0,
        )
        running = _Running(pod, container, None, time.monotonic())
        try:
            running.process = self._launch(pod, container, log)
        except OSError as problem:
            self._failures[pod.name] = self._failures.get(pod.name, 0) + 1
            container.state, container.problem, container.ended = WAITING, str(problem), time.time()
            container.failures = self._failures[pod.name]
            with log.open("a") as file:
                file.write(f"kubelet: {problem}\n")
        self._running[pod.name] = running

    def _launch(self, pod: Pod, container: Container, log: Path) -> subprocess.Popen[bytes]:
        if pod.problem:
            raise OSError(pod.problem)
        if self._ports is not None:
            self._refuse_foreign_address(pod, self._ports)
        private = self._behind / "containers" / pod.name
        shutil.rmtree(private, ignore_errors=True)
        words = command_of(pod, self.root, private)
        program = self._programs.get(Path(words[0]).name)
        if program is None:
            raise OSError(f'exec: "{words[0]}": executable file not found in $PATH')
        private.mkdir(parents=True, exist_ok=True)
        container.command = [*program, *words[1:]]
        with log.open("ab") as file:
            process = subprocess.Popen(
                container.command,
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=subprocess.STDOUT,
                env=self._environment,
                start_new_session=True,
            )
        container.pid = process.pid
        return process

    def _refuse_foreign_address(self, pod: Pod, ports: frozenset[int]) -> None:
        """Raise `OSError` if one of the pod's flags refers to an address outside the lab."""
        words = command_of(pod, self.root, self._behind / "containers" / pod.name)
        found = fence.foreign_address(addresses.of_server(words[1:], {}), ports, str(self._behind))
        if found is not None:
            raise OSError(fence.server_refusal(found))

    def _end_all(self, *, kill: bool) -> None:
        with self._lock:
            for name in list(self._running):
                self._end(name, kill=kill)
            self._write_containers()

    def _end(self, name: str, *, kill: bool = False) -> None:
        running = self._running[name]
        self._orphans.discard(name)
        process, container = running.process, running.container
        if process is not None:
            if process.poll() is None and not kill:
                process.terminate()
                try:
                    process.wait(STOP_SECONDS)
                except subprocess.TimeoutExpired:
                    process.kill()
            elif process.poll() is None:
                process.kill()
            process.wait()
            container.status = process.returncode
        # Remove the pod only after its process has exited, because a server still responds while it shuts down.
        del self._running[name]
        container.state, container.ended = EXITED, container.ended or time.time()
        self._failures.pop(name, None)
        self._past.append(container)

    def _write_containers(self) -> None:
        """Write the running containers and the most recently exited ones to `containers.json`."""
        pods = {container.pod for container in self._past}
        self._past = [
            container for pod in sorted(pods) for container in [c for c in self._past if c.pod == pod][-_REMEMBERED:]
        ]
        containers = [
            *(asdict(running.container) for running in self._running.values()),
            *map(asdict, reversed(self._past)),
        ]
        waiting = {name: len(queue) - 1 for name, queue in self._queues.items() if len(queue) > 1}
        path = self._behind / CONTAINERS
        try:
            partial = path.with_name(f"{CONTAINERS}.new")
            partial.write_text(json.dumps({"containers": containers, "waiting": waiting}))
            partial.replace(path)
        except OSError:
            # The file is not essential, so ignore errors such as a full disk or a directory that is being removed.
            return


def _environment() -> dict[str, str]:
    """Return the environment for a container, without the user's `ETCD*` environment variables."""
    environment = {key: value for key, value in os.environ.items() if not key.startswith("ETCD")}
    return environment | {"ETCD_UNSUPPORTED_ARCH": os.uname().machine}
