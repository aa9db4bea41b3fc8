"""A StatefulSet of real local etcd processes, with a simulated API server, controller and kubelet."""

import contextlib
import copy
import http.server
import itertools
import json
import os
import random
import re
import shutil
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import IO, Any, Self

from backstay.errors import BackstayError
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions, Credentials
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import wait_until
from tests.support.commands.terminal import pseudo_terminal
from tests.support.harness.peers import Peer
from tests.support.hosts import kubectl_stand_in
from tests.support.incidents.busy_machine import timed_reads

_WAIT_SECONDS = 600
_INDEX = "metadata.labels['apps.kubernetes.io/pod-index']"


class SimulatedStatefulSet:
    """The simulated StatefulSet `shop/etcd`. `changes` logs the requests that modified it or its pods, and `moved`
    lists database files that were moved while etcd had them open.
    """

    def __init__(self, place: Path, peer: Peer, replicas: int = 3, policy: str = "Parallel") -> None:
        self.place, self._peer, self.size = place, peer, replicas
        chance = random.SystemRandom()
        self._network = f"http://127.{chance.randrange(1, 255)}.{chance.randrange(255)}.1"
        self._image = f"etcd:{peer.version}"
        variables = {
            "NAME": "etcd-$(INDEX)",
            "DATA_DIR": "/volume/data",
            "INITIAL_CLUSTER": ",".join(f"etcd-{index}={self._network}{index}:23800" for index in range(replicas)),
            **dict.fromkeys(("LISTEN_CLIENT_URLS", "ADVERTISE_CLIENT_URLS"), f"{self._network}$(INDEX):23790"),
            **dict.fromkeys(("LISTEN_PEER_URLS", "INITIAL_ADVERTISE_PEER_URLS"), f"{self._network}$(INDEX):23800"),
        }
        self.container: Any = {
            "name": "etcd",
            "image": self._image,
            "env": [
                {"name": "INDEX", "valueFrom": {"fieldRef": {"fieldPath": _INDEX}}},
                *({"name": f"ETCD_{name}", "value": value} for name, value in variables.items()),
            ],
            "volumeMounts": [{"name": "data", "mountPath": "/volume"}],
        }
        self.spec: Any = {
            "replicas": replicas,
            "podManagementPolicy": policy,
            "template": {"spec": {"containers": [self.container]}},
            "volumeClaimTemplates": [{"metadata": {"name": "data"}}],
        }
        self.image_option = ["--image", "backstay"]
        self.credentials = Credentials()
        self.metadata: Any = {"annotations": {}}
        self.others: dict[str, Any] = {}  # Responses for other resources, keyed by resource name.
        self.job_variables: dict[str, str] = {}
        self.job_pod: Any = {"status": {"containerStatuses": [{"state": {"running": {}}}]}}
        self.conditions: list[Any] = []  # Conditions that every pod reports in addition to Ready.
        self.created_jobs: list[Any] = []
        self.changes: list[str] = []
        self.moved: set[str] = set()
        self.jobs: set[str] = set()
        self.pods: dict[str, Any] = {}
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self._started: dict[str, float] = {}
        self._numbers = itertools.count()
        self._lock = threading.RLock()
        self._cleanup = contextlib.ExitStack()

    def __enter__(self) -> Self:
        owner = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "{}")
                with owner._lock:
                    answer = copy.deepcopy(owner._answer(self.command, self.path, body))
                with contextlib.suppress(OSError):
                    self.send_response_only(404 if answer is None else 200)
                    self.end_headers()
                    self.wfile.write(answer if isinstance(answer, bytes) else json.dumps(answer).encode())

            do_POST = do_PATCH = do_DELETE = do_GET

        server = self._cleanup.enter_context(http.server.HTTPServer(("127.0.0.1", 0), Handler))
        server.service_actions = self._reconcile
        threading.Thread(target=server.serve_forever, args=(0.1,), daemon=True).start()
        self._cleanup.callback(self._delete_all)
        self._cleanup.callback(server.shutdown)
        kubeconfig = {
            "current-context": "test",
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "clusters": [{"name": "test", "cluster": {"server": f"http://127.0.0.1:{server.server_port}"}}],
            "users": [{"name": "test", "user": {}}],
        }
        (self.place / "kubeconfig").write_text(json.dumps(kubeconfig))
        (self.place / "kubectl").write_text(f'#!/bin/sh\nexec {sys.executable} -I {kubectl_stand_in.__file__} "$@"\n')
        (self.place / "kubectl").chmod(0o755)
        return self

    def __exit__(self, *problem: object) -> None:
        self._cleanup.close()

    def data(self, index: int) -> Path:
        return self.place / f"etcd-{index}{self.container['volumeMounts'][0]['mountPath']}/data"

    def client(self, index: int) -> Client:
        options = ConnectionOptions.of([self.url(index)], self.credentials)
        return Client(replace(options, dial_timeout_seconds=2.0))

    def timed_reads(self) -> contextlib.AbstractContextManager[None]:
        return timed_reads(*(partial(self.client, index) for index in range(self.size)))

    def url(self, index: int) -> str:
        return f"{self._network}{index}:23790"

    def ask(self, index: int, call: Callable[[Client], Any]) -> Any:
        """Retry a request against a member until it succeeds or the timeout expires."""
        deadline = time.monotonic() + _WAIT_SECONDS / 5
        while True:
            try:
                with self.client(index) as client:
                    return call(client)
            except BackstayError:
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.1)

    def write(self, key: str) -> None:
        self.ask(0, lambda client: client.kv.put(key.encode(), b"value"))

    def keys(self, index: int) -> set[str]:
        return {
            item.key.decode() for item in self.ask(index, lambda client: client.kv.range(b"a", range_end=b"z")).items
        }

    @contextlib.contextmanager
    def crashed(self) -> Iterator[None]:
        """Kill and delete all pods, and keep them from being recreated until the block exits."""
        with self._lock:
            self._delete_all()
            yield

    def scale_up(self) -> None:
        """Scale the StatefulSet back to its full size, as a user or controller might, and wait until all pods exist."""
        self.spec["replicas"] = self.size
        assert wait_until(lambda: len(self.pods) == self.size, SystemClock(), timeout=_WAIT_SECONDS)

    def run(self, *words: str | Path, kill: str = "", crash: str = "") -> tuple[int, Any]:
        """Run a backstay command and return its exit status and its parsed JSON result or error, which is None if the
        command was killed.
        """
        done = self._run((*words, "--quiet", "-o", "json"), subprocess.PIPE, KILL=kill, CRASH=crash)
        sys.stdout.write(f"$ backstay {words}\n{done.stderr}{done.stdout}\n")
        return done.returncode, json.loads(
            done.stdout or done.stderr.splitlines()[-1]
        ) if done.returncode >= 0 else None

    def on_a_terminal(self, *words: str) -> int:
        """Run a backstay command on a pseudo-terminal and return its exit status."""
        with pseudo_terminal(sys.stdout) as terminal:
            return self._run(words, terminal.fileno(), TERM="xterm", COLUMNS="80").returncode

    def _run(self, words: tuple[str | Path, ...], output: int, **variables: str) -> subprocess.CompletedProcess[str]:
        place = str(self.place)
        usual = {
            "PATH": place,
            "JOBS": place,
            "HOME": place,
            "KUBECONFIG": f"{place}/kubeconfig",
            "KILL": "",
            "CRASH": "",
        }
        return subprocess.run(
            [sys.executable, "-m", "backstay", *words, "--statefulset", "shop/etcd", *self.image_option],
            env=usual | {"BACKSTAY_HOST_ROOT": place} | variables,
            cwd=place,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            text=True,
            start_new_session=True,
            timeout=_WAIT_SECONDS,
            check=False,
        )

    def _answer(self, method: str, path: str, body: Any) -> Any:
        resource, _, name = re.sub(r"^(.*?/v1)?/(namespaces/shop/)?", "", path).partition("?")[0].partition("/")
        if "dryRun" in path or "dryRun" in body:
            return {}
        if method != "GET" and resource != "jobs":
            self.changes.append(f"{method} {resource}/{name}")
        match method, resource:
            case "GET", "statefulsets":
                return {"metadata": self.metadata, "spec": self.spec}
            case "PATCH", "statefulsets":
                self.spec |= body["spec"]
                annotations = self.metadata["annotations"] | body["metadata"]["annotations"]
                self.metadata["annotations"] = {key: value for key, value in annotations.items() if value}
            case "GET", "persistentvolumeclaims":
                claim = {"spec": {"accessModes": ["ReadWriteOnce"], "volumeName": name}}
                return claim if int(name[-1]) < self.size else None
            case "POST", "jobs":
                return {"metadata": {"name": self._create_job(body)}}
            case "DELETE", "jobs":
                self.jobs.remove(name)
            case "GET", "pods" if not name:
                return {"items": [{"metadata": {"name": path.rpartition("%3D")[2]}, **self.job_pod}]}
            case "GET", "pods" if name.endswith("/log"):
                return (self.place / name.replace("/log", ".log")).read_bytes()
            case "GET", "pods":
                return self.pods.get(name)
            case "POST", "pods":
                self._create_pod(body["metadata"]["name"])
            case "PATCH", "pods" if name in self.pods:
                self.pods[name]["metadata"] |= body["metadata"]
                self.pods[name]["spec"] = body["spec"]
            case "POST", "crash":
                self._processes[name].kill()
                self._processes[name].wait()
                self._started[name] = time.monotonic()
            case "DELETE", "pods":
                self._delete(name)
        return self.others.get(resource, {})

    def _create_job(self, job: Any) -> str:
        name = f"{job['metadata']['generateName']}{next(self._numbers)}"
        variables = variables_of(job["spec"]["template"]["spec"]["containers"][0], "")
        root = self.place / variables["ETCD_NAME"]
        scratch = root / "var/lib/backstay"
        shutil.rmtree(scratch, ignore_errors=True)
        scratch.mkdir(parents=True)
        variables |= dict.fromkeys(("TMPDIR", "BACKSTAY_STATE_DIR"), str(scratch))
        variables |= {"BACKSTAY_HOST_ROOT": str(root), "PATH": str(self._peer.etcd.parent)} | self.job_variables
        self.created_jobs.append(job)
        (self.place / f"{name}.json").write_text(json.dumps(variables))
        self.jobs.add(name)
        return name

    def _create_pod(self, name: str) -> None:
        metadata = {"name": name, "uid": str(next(self._numbers))}
        self.pods.setdefault(name, {"metadata": metadata, "spec": self.spec["template"]["spec"]})

    def _reconcile(self) -> None:
        with self._lock:
            may_create = True
            for index in range(self.size):
                name = f"etcd-{index}"
                if index >= self.spec["replicas"]:
                    self._delete(name)
                elif may_create:
                    self._create_pod(name)
                is_ready = name in self.pods and self._run_container(name, index)
                may_create &= is_ready or self.spec["podManagementPolicy"] == "Parallel"

    def _run_container(self, name: str, index: int) -> bool:
        """Reconcile the pod's container and return whether it is ready, which here means that etcd has opened its database."""
        if self.pods[name]["spec"]["containers"][0]["image"] != self._image:
            self._stop(name)
        elif name not in self._processes or (
            self._processes[name].poll() is not None and time.monotonic() > self._started[name] + 10
        ):
            self.data(index).parent.mkdir(parents=True, exist_ok=True)
            with (self.place / f"{name}.log").open("ab") as log:
                self._processes[name] = self._start(index, variables_of(self.container, str(index)), log)
            self._started[name] = time.monotonic()
        is_running = name in self._processes and self._processes[name].poll() is None
        databases = _open_databases(self._processes[name].pid) if is_running else set()
        self.moved |= databases - {f"{self.data(index)}/member/snap/db"}
        self.pods[name]["status"] = {
            "containerStatuses": [{"name": "etcd", "state": {"running" if is_running else "terminated": {}}}],
            "conditions": [{"type": "Ready", "status": str(bool(databases))}, *self.conditions],
        }
        return bool(databases)

    def _start(self, index: int, variables: dict[str, str], log: IO[bytes]) -> subprocess.Popen[bytes]:
        return subprocess.Popen([self._peer.etcd], env=variables | {"ETCD_DATA_DIR": str(self.data(index))}, stderr=log)

    def _stop(self, name: str) -> None:
        self._kill(name)

    def _kill(self, name: str) -> None:
        if process := self._processes.pop(name, None):
            process.kill()
            process.wait()

    def _delete(self, name: str) -> None:
        self._stop(name)
        self.pods.pop(name, None)

    def _delete_all(self) -> None:
        for name in list(self.pods):
            self._kill(name)
            self._delete(name)


def variables_of(container: Any, index: str) -> dict[str, str]:
    variables: dict[str, str] = {}
    for entry in container["env"]:
        variables[entry["name"]] = re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], entry.get("value", index))
    return variables


def _open_databases(pid: int) -> set[str]:
    try:
        return {path for path in map(os.readlink, Path(f"/proc/{pid}/fd").iterdir()) if path.endswith("/snap/db")}
    except OSError:
        return set()
