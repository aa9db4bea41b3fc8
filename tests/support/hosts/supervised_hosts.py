"""Simulated hosts with a common interface that run a real etcd as a static pod, a systemd unit or a Docker container.

    with UnitHost(plane, initial_cluster) as host:
        host.set("quota-backend-bytes", "8G")     # edits the manifest, environment file or container
        host.start()
        host.backstay("doctor", "-o", "json")     # runs in-process against the simulated host

Each host has mock `systemctl`, `journalctl` and `docker` commands that forward their arguments to `Host.answer`, so
backstay never runs the real ones.
"""

import contextlib
import json
import os
import shlex
import shutil
import socketserver
import subprocess
import sys
import tempfile
import threading
from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from io import BytesIO, StringIO, TextIOWrapper
from pathlib import Path
from typing import Any, NamedTuple, Self
from unittest import mock

import yaml

from backstay.cli.app import run
from backstay.errors import BackstayError
from backstay.etcd.client import Client
from backstay.host import LocalHost
from backstay.host.discovery import HostFiles, systemd_unit
from backstay.host.systemd import Systemd
from backstay.lab.tools import api_server
from tests.support.harness.peers import Peer
from tests.support.hosts.controlled_kubelet import ControlledKubelet
from tests.support.hosts.kubelet import DATA, MORTAL, PKI, WAIT_SECONDS, ControlPlane
from tests.support.hosts.service_manager import UNIT

PROGRAM = "/usr/local/bin/etcd"
PREFIX = b"/registry/"
_QUICK_ELECTIONS = ("--heartbeat-interval=100", "--election-timeout=500")
_STAND_IN = """\
#!{python} -IS
import _socket, sys
line = _socket.socket(_socket.AF_UNIX)
line.connect({address!r})
line.sendall("\\0".join([{name!r}, *sys.argv[1:]]).encode())
line.shutdown(_socket.SHUT_WR)
answer = b"".join(iter(lambda: line.recv(1 << 20), b"")) or b"1"
(sys.stdout if answer[:1] == b"0" else sys.stderr).buffer.write(answer[1:])
sys.exit(int(answer[:1]))
"""


class Printed(NamedTuple):
    """The exit status and output of a command."""

    status: int
    out: str = ""
    err: str = ""


class Host(ABC):
    """The base class of simulated hosts. Mock commands listed in `failing` exit with an error and those listed in
    `stuck` hang, unless a subclass handles the call itself.
    """

    service: str
    """The systemd unit that runs etcd or etcd's supervisor."""
    log_path: str
    """The path of etcd's log on the simulated host, which is a symlink to `log`."""

    def __init__(self, plane: ControlPlane, initial_cluster: str) -> None:
        self.plane, self.name, self.root, self.data = plane, plane.name, plane.root, plane.data
        self.initial_cluster = initial_cluster
        self.log = self.root / "etcd.log"
        self.failing: set[str] = set()
        self.stuck: set[str] = set()
        self.opened = contextlib.ExitStack()
        self._is_over = threading.Event()

    def __enter__(self) -> Self:
        shutil.rmtree(self.plane.manifests)
        self.plane.path("/run/systemd/system").mkdir(parents=True)
        self.write("/etc/hostname", f"{self.name}\n")
        self.link(PROGRAM, self.plane.peer.etcd)
        self.link(self.log_path, self.log)
        self._serve_programs()
        self._install(self.plane.etcd_command(*_QUICK_ELECTIONS, initial_cluster=self.initial_cluster)[1:])
        return self

    def __exit__(self, *problem: object) -> None:
        self._is_over.set()
        self.opened.close()

    @property
    @abstractmethod
    def process(self) -> subprocess.Popen[bytes] | None:
        """The etcd process, or None if it is not running."""

    @abstractmethod
    def set(self, flag: str, value: str | None) -> None:
        """Set an etcd flag, effective from the next start. A value of None removes the flag."""

    @abstractmethod
    def start(self) -> None:
        """Start etcd without waiting for it to be ready."""

    @abstractmethod
    def stop(self) -> None:
        """Stop etcd gracefully and prevent its supervisor from restarting it."""

    @abstractmethod
    def _install(self, flags: Sequence[str]) -> None: ...

    @abstractmethod
    def _control(self, verb: str) -> Printed:
        """Handle `systemctl VERB` for this host's service."""

    @abstractmethod
    def _state(self) -> tuple[str, str]:
        """Return the systemd ActiveState and SubState of this host's service."""

    def end_etcd(self) -> None:
        """Stop etcd gracefully but leave its supervisor active."""
        self.stop()

    def use(self, peer: Peer) -> None:
        """Switch the host to another etcd release."""
        self.link(PROGRAM, peer.etcd)
        self.plane.peer = peer

    def write(self, path: str, text: str) -> None:
        file = self.plane.path(path)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)

    def link(self, path: str, target: Path) -> None:
        link = self.plane.path(path)
        link.parent.mkdir(parents=True, exist_ok=True)
        link.unlink(missing_ok=True)
        link.symlink_to(target)

    def client(self, seconds: float = 30.0) -> Client:
        """Return an etcd client with a timeout of `seconds`."""
        with self.plane.client() as usual:
            return Client(replace(usual.options, dial_timeout_seconds=seconds, command_timeout_seconds=seconds))

    def served(self, seconds: float = 0.5) -> frozenset[bytes] | None:
        """Return the values under /registry/ from a linearizable read, or None if etcd is down or the read fails."""
        if self.process is None:
            return None
        try:
            with self.client(seconds) as client:
                return frozenset(each.value for each in client.kv.range(PREFIX, range_end=b"/registry0").items)
        except BackstayError:
            return None

    def wait_serving(self) -> None:
        self.plane.wait_for(lambda: self.served() is not None, f"{self.name} does not serve")

    @property
    def environment(self) -> dict[str, str]:
        """The environment variables for running a command on this host."""
        return {"BACKSTAY_HOST_ROOT": str(self.root), "PATH": f"{self.root}/usr/bin:{self.root}/usr/local/bin"}

    def backstay(self, *words: str | Path) -> Printed:
        """Run a backstay command in-process against this host."""
        out, err = TextIOWrapper(BytesIO(), "utf-8"), StringIO()
        with (
            mock.patch.dict(os.environ, PATH=self.environment["PATH"]),
            with_systemd(self.root),
            contextlib.redirect_stdout(out),
            contextlib.redirect_stderr(err),
        ):
            status = run([str(word) for word in words], self.environment)
        out.seek(0)
        return Printed(status, out.read(), err.getvalue())

    def answer(self, program: str, *words: str) -> Printed:
        """Handle a call to the host's mock `systemctl`, `journalctl` or `docker`."""
        if program in self.stuck:
            self._is_over.wait()
        if program in self.failing or self._is_over.is_set():
            return Printed(1, err="Failed to connect to bus: Connection refused\n")
        if program == "systemctl":
            return self._systemctl(words)
        return Printed(0) if program == "journalctl" else Printed(1, err=f"{program} does not run on this host\n")

    def _systemctl(self, words: Sequence[str]) -> Printed:
        verb, *units = (word for word in words if not word.startswith("-"))
        is_known = self.service in (unit.removesuffix(".service") for unit in units)
        if verb == "daemon-reload":
            return Printed(0)
        if verb != "show":
            return self._control(verb) if is_known else Printed(5, err="Unit not found.\n")
        active, sub = self._state() if is_known else ("inactive", "dead")
        known = {"LoadState": "loaded" if is_known else "not-found", "ActiveState": active, "SubState": sub}
        return Printed(0, "" if "--value" in words else "".join(f"{name}={text}\n" for name, text in known.items()))

    def _serve_programs(self) -> None:
        host = self

        class Handler(socketserver.StreamRequestHandler):
            def handle(self) -> None:
                printed = host.answer(*self.rfile.read().decode().split("\0"))
                with contextlib.suppress(OSError):  # The caller may have disconnected.
                    self.wfile.write(f"{printed.status}{printed.out}{printed.err}".encode())

        # Unix socket paths must be short.
        address = f"{self.opened.enter_context(tempfile.TemporaryDirectory())}/programs"
        server = self.opened.enter_context(socketserver.ThreadingUnixStreamServer(address, Handler))
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        self.opened.callback(server.shutdown)
        for name in ("systemctl", "journalctl", "docker", "ssh"):
            self.write(f"/usr/bin/{name}", _STAND_IN.format(python=sys.executable, address=address, name=name))
            self.plane.path(f"/usr/bin/{name}").chmod(0o755)


@contextlib.contextmanager
def with_systemd(root: Path) -> Iterator[None]:
    """Make every `LocalHost` in this process use the mock `systemctl` under `root`. backstay normally uses systemd only
    if the host root is `/`.
    """
    plain = LocalHost.__init__

    def initialize(host: LocalHost, *arguments: Any, **parts: Any) -> None:
        plain(host, *arguments, **{**parts, "units": Systemd(root / "usr/bin/systemctl")})

    with mock.patch.object(LocalHost, "__init__", initialize):
        yield


class PodHost(Host):
    """A host that runs etcd as a static pod, as installed by kubeadm."""

    service = "kubelet"
    log_path = "/var/log/pods/kube-system_etcd-cp_0123456789abcdef/etcd/0.log"

    @property
    def process(self) -> subprocess.Popen[bytes] | None:
        return self._kubelet.process("etcd")

    def set(self, flag: str, value: str | None) -> None:
        manifest = self.plane.manifests / "etcd.yaml"
        pod = yaml.safe_load(manifest.read_text())
        container = pod["spec"]["containers"][0]
        container["command"] = _with_flag(container["command"], flag, value)
        manifest.write_text(yaml.safe_dump(pod))

    def use(self, peer: Peer) -> None:
        manifest = self.plane.manifests / "etcd.yaml"
        manifest.write_text(manifest.read_text().replace(f"etcd:{self.plane.peer.version}", f"etcd:{peer.version}"))
        super().use(peer)

    def add_api_server(self) -> None:
        """Add a static pod that runs the mock kube-apiserver."""
        program = "/usr/local/bin/kube-apiserver"
        self.link(program, Path(sys.executable).resolve())
        self._programs["kube-apiserver"] = [*MORTAL, str(self.plane.path(program)), "-IS", api_server.__file__]
        command = self.plane.commands()["kube-apiserver"]
        self.plane.write_manifest("kube-apiserver", [*command, f"--client-ca-file={PKI}/ca.crt"], mounts={PKI: PKI})

    def end_etcd(self) -> None:
        """Stop etcd and pause the kubelet until it is restarted, which simulates CrashLoopBackOff."""
        self._kubelet.pause()
        self._kubelet.stop_all()

    def lose_api_server(self) -> None:
        """Make the kubelet behave as if the host had booted without an API server."""
        self._kubelet.has_api_server = False

    def start(self) -> None:
        self._control("start")

    def stop(self) -> None:
        self._control("stop")
        self._kubelet.stop_all()

    def _install(self, flags: Sequence[str]) -> None:
        self.plane.manifests.mkdir()
        self.plane.write_manifest("etcd", ["etcd", *flags])
        behind = self.plane.path("/run/kubelet")
        behind.mkdir()
        self._programs = {"etcd": [*MORTAL, str(self.plane.path(PROGRAM))]}
        self._is_active = False
        self._kubelet = ControlledKubelet(
            self.root,
            self._programs,
            behind,
            logs=self.root,
            look_seconds=0.05,
            restart_seconds=(2.0, 4.0),
            is_paused=True,
        )
        self.opened.callback(self._kubelet.close)

    def _control(self, verb: str) -> Printed:
        self._is_active = verb != "stop"
        self._kubelet.restart()
        self._kubelet.go_on() if self._is_active else self._kubelet.pause()
        return Printed(0)

    def _state(self) -> tuple[str, str]:
        return ("active", "running") if self._is_active else ("inactive", "dead")


class _ProcessHost(Host):
    """A host that starts etcd on request and does not restart it automatically."""

    _process: subprocess.Popen[bytes] | None = None
    _supervising: threading.Thread | None = None

    @property
    def process(self) -> subprocess.Popen[bytes] | None:
        return self._process if self._process is not None and self._process.poll() is None else None

    def stop(self) -> None:
        self._end(is_killed=False)

    @abstractmethod
    def _logged(self, now: str, line: str) -> str:
        """Format a line of etcd's output the way the supervisor logs it."""

    def _launch(self, flags: Sequence[str], variables: Mapping[str, str]) -> None:
        if self.process is not None:
            return
        self._end()
        command = [*MORTAL, str(self.plane.path(PROGRAM)), *(flag.replace("=/", f"={self.root}/") for flag in flags)]
        environment = {name: f"{self.root}{text}" if text[:1] == "/" else text for name, text in variables.items()}
        is_started = threading.Event()

        # This thread must outlive etcd, because the `MORTAL` prefix kills etcd when the thread exits.
        def supervise() -> None:
            self._process = process = subprocess.Popen(
                command, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
            )
            is_started.set()
            assert process.stdout is not None
            with process, self.log.open("a", buffering=1) as log:
                for line in process.stdout:
                    log.write(self._logged(datetime.now(UTC).isoformat(), line.decode(errors="replace")))

        self._supervising = threading.Thread(target=supervise, daemon=True)
        self._supervising.start()
        assert is_started.wait(WAIT_SECONDS)

    def _end(self, *, is_killed: bool = True) -> None:
        if self._process is not None and self._supervising is not None:
            self._process.terminate()
            with contextlib.suppress(subprocess.TimeoutExpired):  # etcd may ignore SIGTERM during startup.
                self._process.wait(0 if is_killed else 10)
            self._process.kill()
            self._process.wait()
            self._supervising.join()
        self._process = None

    def _control_etcd(self, verb: str) -> Printed:
        if verb in ("stop", "restart"):
            self.stop()
        if verb in ("start", "restart"):
            self.start()
        return Printed(0)


class UnitHost(_ProcessHost):
    """A host that runs etcd as a systemd unit with an environment file, as installed by Kubespray."""

    service = "etcd"
    log_path = "/var/log/journal/etcd"
    _VARIABLES = "/etc/etcd.env"

    def set(self, flag: str, value: str | None) -> None:
        if flag.startswith("initial-cluster"):  # The drop-in written by `recover` would override this flag.
            shutil.rmtree(self.plane.path(f"{UNIT}.d"), ignore_errors=True)
        name, file = f"ETCD_{flag.upper().replace('-', '_')}=", self.plane.path(self._VARIABLES)
        kept = [line for line in file.read_text().splitlines(keepends=True) if not line.startswith(name)]
        file.write_text("".join(kept) + ("" if value is None else f"{name}{shlex.quote(value)}\n"))

    def add_to_command(self, flag: str) -> None:
        """Add `flag` to every `ExecStart=` line in the unit and its drop-ins."""
        for file in (self.plane.path(UNIT), *self.plane.path(f"{UNIT}.d").glob("*.conf")):
            file.write_text(file.read_text().replace(PROGRAM, f"{PROGRAM} {flag}"))

    def start(self) -> None:
        service = systemd_unit.read_service(HostFiles(self.root), UNIT)
        self._launch(service.words[1:], service.variables)

    def answer(self, program: str, *words: str) -> Printed:
        printed, journal = super().answer(program, *words), self.plane.path(self.log_path)
        is_asked = program == "journalctl" and any(word.removesuffix(".service").endswith("etcd") for word in words)
        return Printed(0, journal.read_text()) if is_asked and not printed.status and journal.is_file() else printed

    def _install(self, flags: Sequence[str]) -> None:
        self.write(UNIT, f"[Service]\nEnvironmentFile={self._VARIABLES}\nExecStart={PROGRAM}\n")
        self.link("/etc/systemd/system/multi-user.target.wants/etcd.service", Path("../etcd.service"))
        self.write(self._VARIABLES, "")
        for flag in flags:
            self.set(*flag.removeprefix("--").split("=", 1))
        self.opened.callback(self._end)

    def _logged(self, now: str, line: str) -> str:
        return f"{now[:19]}+0000 {self.name} etcd[1]: {line}"

    def _control(self, verb: str) -> Printed:
        is_held = any("AssertPathExists=!/" in each.read_text() for each in self.plane.path(f"{UNIT}.d").glob("*.conf"))
        if is_held and verb != "stop":
            return Printed(1, err="Assertion failed on job for etcd.service.\n")
        return self._control_etcd(verb)

    @property
    def is_start_pending(self) -> bool:
        """Whether the unit has `Type=forking` and etcd is running. etcd never forks, so systemd would still be waiting
        for it to start, and would kill it when the start timeout expires.
        """
        return self.process is not None and systemd_unit.read_service(HostFiles(self.root), UNIT).type == "forking"

    def _state(self) -> tuple[str, str]:
        if self.process is not None:
            return ("activating", "start") if self.is_start_pending else ("active", "running")
        return ("failed", "failed") if self._process is not None and self._process.returncode else ("inactive", "dead")


class ContainerHost(_ProcessHost):
    """A host that runs etcd in a container created by `docker run --name etcd --network host`, with two volumes."""

    service = "docker"
    _DIRECTORY = "/var/lib/docker/containers/0123456789ab"
    log_path = f"{_DIRECTORY}/0123456789ab-json.log"

    def set(self, flag: str, value: str | None) -> None:
        self._create(_with_flag(self._flags, flag, value))

    def use(self, peer: Peer) -> None:
        super().use(peer)
        self._create(self._flags)

    def start(self) -> None:
        self._launch(self._flags, {})

    def answer(self, program: str, *words: str) -> Printed:
        if program == "docker" and words[0] in ("start", "stop", "restart") and words[-1] == "etcd":
            return self._control_etcd(words[0])
        if program == "docker" and "{{.State.Running}}" in words and program not in self.failing:
            return Printed(0, json.dumps(self.process is not None))
        return super().answer(program, *words)

    def _install(self, flags: Sequence[str]) -> None:
        self.write(f"{self._DIRECTORY}/hostconfig.json", json.dumps({"NetworkMode": "host"}))
        self._create(flags)
        self.opened.callback(self._end)

    def _create(self, flags: Sequence[str]) -> None:
        self._flags = flags
        settings = {
            "Name": "/etcd",
            "Path": PROGRAM,
            "Args": flags,
            "Config": {"Image": f"quay.io/coreos/etcd:v{self.plane.peer.version}", "Cmd": [PROGRAM, *flags]},
            "MountPoints": {path: {"Source": path} for path in (DATA, PKI)},
            "LogPath": self.log_path,
        }
        self.write(f"{self._DIRECTORY}/config.v2.json", json.dumps(settings))

    def _logged(self, now: str, line: str) -> str:
        return json.dumps({"log": line, "stream": "stderr", "time": f"{now[:26]}Z"}, separators=(",", ":")) + "\n"

    def _control(self, verb: str) -> Printed:
        return Printed(0)

    def _state(self) -> tuple[str, str]:
        return "active", "running"


def _with_flag(words: Sequence[str], flag: str, value: str | None) -> list[str]:
    kept = [word for word in words if not word.startswith(f"--{flag}=")]
    return kept if value is None else [*kept, f"--{flag}={value}"]
