"""Helpers that start, stop and kill real etcd processes on the loopback interface.

    with EtcdProcess(peer, tmp_path / "data") as etcd:
        etcd.etcdctl("put", "key", "value")
        etcd.kill()
        etcd.start()  # reuses the ports and data

The helpers poll for readiness instead of sleeping for a fixed time, and only terminate processes that they started.
"""

import atexit
import http.client
import json
import os
import random
import socket
import ssl
import subprocess
import sys
import time
from collections import deque
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from types import TracebackType
from typing import Any, Protocol, Self

from tests.support.harness.peers import Peer

START_SECONDS = 60.0
STOP_SECONDS = 30.0
COMMAND_SECONDS = 60.0
POLL_SECONDS = 0.02
PORT_ATTEMPTS = 5
KEPT_MARKS = 64
"""The number of port reservations to keep. It must exceed the number of ports that one test uses, but is limited
because each reservation holds a file descriptor.
"""
PORT_TAKEN = "address already in use"
CHEAP_PASSWORDS = "--bcrypt-cost=4"


class EtcdFailed(AssertionError):
    """Raised when etcd exits unexpectedly or does not respond, or when a command or operation on it fails. The message
    usually includes the last lines of etcd's log.
    """


@dataclass(frozen=True, slots=True)
class Tls:
    """The TLS files for etcd's client port. If a client certificate is set, the server requires mutual TLS."""

    authority: Path
    certificate: Path
    key: Path
    client_certificate: Path | None = None
    client_key: Path | None = None


def port_mark(port: int) -> str:
    """Return the abstract socket address that a test binds to reserve `port` while its server is down."""
    return f"\0backstay-test-port-{port}"


def free_ports(count: int) -> list[int]:
    """Find and reserve `count` unused ports.

    The ports are below the kernel's ephemeral port range, so outgoing connections do not use them. Another test process
    could pick the same ports, so the most recently returned ports stay reserved.
    """
    found: list[int] = []
    while len(found) < count:
        port = next(_CANDIDATES)
        mark = socket.socket(socket.AF_UNIX)
        try:
            mark.bind(port_mark(port))
            with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as probe:
                probe.bind(("127.0.0.1", port))
        except OSError:
            mark.close()
            continue
        _MARKS.append(mark)
        found.append(port)
    _close_marks(kept=KEPT_MARKS)
    return found


def _close_marks(kept: int) -> None:
    while len(_MARKS) > kept:
        _MARKS.popleft().close()


def _candidates(first: int = 10_000, end: int = 32_000) -> Iterator[int]:
    start = random.Random(os.getpid()).randrange(first, end)
    while True:
        yield from range(start, end)
        start = first


_CANDIDATES = _candidates()
_MARKS = deque[socket.socket]()
atexit.register(_close_marks, kept=0)


class EtcdProcess:
    """An etcd process, by default a single-member cluster. Pass `initial_cluster` and fixed ports to make it part of a
    larger cluster (see `EtcdCluster`).
    """

    def __init__(
        self,
        peer: Peer,
        data_dir: Path,
        *,
        name: str = "default",
        client_port: int | None = None,
        peer_port: int | None = None,
        initial_cluster: str | None = None,
        initial_cluster_state: str = "new",
        extra_args: Sequence[str] = (),
        tls: Tls | None = None,
        log_path: Path | None = None,
        ready_path: str = "/health",
        has_http_port: bool = False,
    ) -> None:
        self.peer = peer
        self.data_dir = data_dir
        self.name = name
        self.log_path = log_path or data_dir.with_name(f"{data_dir.name}.log")
        self.tls = tls
        # A server with an active alarm fails its health check. Use `ready_path="/version"` to wait for it.
        self.ready_path = ready_path
        # If set, HTTP and JSON are served on a separate port (`http_port`) and the client port only serves gRPC.
        self.has_http_port = has_http_port
        self._http_port: int | None = None
        self._client_port = client_port
        self._peer_port = peer_port
        self._has_given_ports = client_port is not None or peer_port is not None
        self._has_answered = False
        self._initial_cluster = initial_cluster
        self._initial_cluster_state = initial_cluster_state
        self._extra_args = tuple(extra_args)
        self._process: subprocess.Popen[bytes] | None = None
        self._log_start = 0

    # --- location ------

    @property
    def endpoint(self) -> str:
        """The client URL."""
        return f"{'https' if self.tls else 'http'}://127.0.0.1:{self._known(self._client_port)}"

    @property
    def address(self) -> str:
        """The client address in HOST:PORT format."""
        return f"127.0.0.1:{self._known(self._client_port)}"

    @property
    def http_port(self) -> int:
        """The port that serves HTTP and JSON requests."""
        return self._known(self._http_port if self.has_http_port else self._client_port)

    @property
    def peer_url(self) -> str:
        """The URL that other members use to connect to this member."""
        return f"http://127.0.0.1:{self._known(self._peer_port)}"

    @property
    def pid(self) -> int | None:
        """The process ID, or None if the process is not running."""
        return self._process.pid if self.running and self._process else None

    @property
    def running(self) -> bool:
        """Whether the process is running."""
        return self._process is not None and self._process.poll() is None

    # --- lifecycle ---

    def start(self, *, seconds: float = START_SECONDS) -> Self:
        """Start the process and wait until it is ready."""
        self.launch()
        return self.wait_ready(seconds=seconds)

    def launch(self) -> Self:
        """Start the process without waiting for it to be ready. A restart reuses the same ports."""
        if self.running:
            raise EtcdFailed(f"{self} runs already")
        if self._client_port is None or self._peer_port is None:
            client, peer = free_ports(2)
            self._client_port, self._peer_port = self._client_port or client, self._peer_port or peer
        if self.has_http_port and self._http_port is None:
            (self._http_port,) = free_ports(1)
        self.log_path.parent.mkdir(parents=True, exist_ok=True)
        environment = {name: value for name, value in os.environ.items() if not name.startswith("ETCD")}
        environment["ETCD_UNSUPPORTED_ARCH"] = os.uname().machine
        with self.log_path.open("ab") as log:
            self._log_start = log.tell()
            self._process = subprocess.Popen(
                [*self._program(), *self._arguments()],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                env=environment,
                start_new_session=True,
            )
        return self

    def wait_ready(self, *, seconds: float = START_SECONDS) -> Self:
        """Poll etcd until it is ready.

        If etcd exits because a port is in use, it is relaunched. A new standalone member gets new ports, and any other
        member retries the same ports.
        """
        deadline = time.monotonic() + seconds
        is_new = not (self.data_dir / "member").exists() or not (self._has_answered or self._has_given_ports)
        fresh = is_new and self._initial_cluster is None
        attempts = 0
        while time.monotonic() < deadline:
            if not self.running:
                attempts += 1
                if PORT_TAKEN not in self.log_tail(200).lower() or attempts >= PORT_ATTEMPTS:
                    raise EtcdFailed(f"{self} ended with status {self._status()}\n{self.log_tail()}")
                if fresh:
                    self._client_port = self._peer_port = self._http_port = None
                self.launch()
            if self._answers():
                self._has_answered = True
                return self
            time.sleep(POLL_SECONDS)
        raise EtcdFailed(f"{self} did not answer within {seconds:.0f} s\n{self.log_tail()}")

    def wait_ended(self, *, seconds: float = STOP_SECONDS) -> int:
        """Wait for the process to exit and return its exit status."""
        if self._process is None:
            raise EtcdFailed(f"{self} was never started")
        try:
            return self._process.wait(timeout=seconds)
        except subprocess.TimeoutExpired as error:
            raise EtcdFailed(f"{self} did not end within {seconds:.0f} s\n{self.log_tail()}") from error

    def stop(self) -> None:
        """Send SIGTERM and wait for the process to exit, killing it if it does not exit in time. Does nothing if the
        process is not running.
        """
        if self.running and self._process:
            self._process.terminate()
            try:
                self._process.wait(timeout=STOP_SECONDS)
            except subprocess.TimeoutExpired:
                self.kill()

    def kill_after_logging(self) -> None:
        """Kill etcd once all acknowledged writes are in its WAL. A linearizable read ensures this on releases that
        respond before writing the WAL.
        """
        if self.peer.answers_before_logging:
            self.etcdctl("get", "any-key")
        self.kill()

    def kill(self) -> None:
        """Send SIGKILL and wait for the process to exit. This resembles a power failure, except that the kernel's page
        cache survives.
        """
        if self.running and self._process:
            self._process.kill()
            self._process.wait(timeout=STOP_SECONDS)

    def __enter__(self) -> Self:
        try:
            return self.start()
        except BaseException:
            self.kill()
            raise

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.stop()

    # --- client access ---

    def etcdctl(
        self, *arguments: str, input: str | bytes | None = None, check: bool = True
    ) -> subprocess.CompletedProcess[str]:
        """Run this release's etcdctl against the member. If `check` is true, a non-zero exit status fails the test."""
        environment = {name: value for name, value in os.environ.items() if not name.startswith("ETCD")}
        if self.peer.release < (3, 6):  # etcdctl 3.6 warns if this variable is set.
            environment["ETCDCTL_API"] = "3"
        flags = [f"--endpoints={self.endpoint}"]
        if self.tls:
            flags.append(f"--cacert={self.tls.authority}")
            if self.tls.client_certificate and self.tls.client_key:
                flags += [f"--cert={self.tls.client_certificate}", f"--key={self.tls.client_key}"]
        done = subprocess.run(
            [str(self.peer.etcdctl), *flags, *arguments],
            input=(input.encode() if isinstance(input, str) else input) or b"",
            capture_output=True,
            env=environment,
            timeout=COMMAND_SECONDS,
            check=False,
        )
        result = subprocess.CompletedProcess(
            done.args, done.returncode, done.stdout.decode(errors="replace"), done.stderr.decode(errors="replace")
        )
        if check and result.returncode != 0:
            raise EtcdFailed(f"etcdctl {' '.join(arguments)}: status {result.returncode}\n{result.stderr}")
        return result

    def has_cluster_version(self) -> bool:
        """Check whether the cluster version has been decided. etcd accepts requests shortly before that, but members
        cannot join yet.
        """
        connection = self._connection()
        try:
            connection.request("GET", "/version")
            return json.load(connection.getresponse())["etcdcluster"] != "not_decided"
        finally:
            connection.close()

    def log_tail(self, lines: int = 30) -> str:
        """Return the last lines that etcd has logged since its most recent start."""
        try:
            with self.log_path.open("rb") as log:
                log.seek(self._log_start)
                return "\n".join(log.read().decode(errors="replace").splitlines()[-lines:])
        except OSError as error:
            return f"(no log: {error})"

    # --- inside ---

    def _program(self) -> list[str]:
        return [str(self.peer.etcd)]

    def _arguments(self) -> list[str]:
        arguments = [
            f"--name={self.name}",
            f"--data-dir={self.data_dir}",
            f"--listen-client-urls={self.endpoint}",
            f"--advertise-client-urls={self.endpoint}",
            f"--listen-peer-urls={self.peer_url}",
            f"--initial-advertise-peer-urls={self.peer_url}",
            f"--initial-cluster={self._initial_cluster or f'{self.name}={self.peer_url}'}",
            f"--initial-cluster-state={self._initial_cluster_state}",
            "--logger=zap",
        ]
        if self.tls:
            arguments += [f"--cert-file={self.tls.certificate}", f"--key-file={self.tls.key}"]
            if self.tls.client_certificate:
                arguments += ["--client-cert-auth", f"--trusted-ca-file={self.tls.authority}"]
        if self.has_http_port:
            arguments.append(f"--listen-client-http-urls={self.endpoint.rpartition(':')[0]}:{self.http_port}")
        return [*arguments, *self._extra_args]

    def _answers(self) -> bool:
        connection = self._connection()
        try:
            connection.request("GET", self.ready_path)
            return connection.getresponse().status == http.client.OK and self._listens()
        except OSError, http.client.HTTPException:
            return False
        finally:
            connection.close()

    def _listens(self) -> bool:
        """Check whether the client port belongs to this etcd process rather than to another process that bound it first."""
        if self._process is None or not sys.platform.startswith("linux"):
            return self.running
        place = Path("/proc") / str(self._process.pid)
        try:
            own = {os.readlink(entry) for entry in (place / "fd").iterdir()}
            tables = [(place / "net" / table).read_text(encoding="ascii") for table in ("tcp", "tcp6")]
        except OSError:
            return False  # The process exited or closed a descriptor; retry at the next poll.
        rows = [row.split() for table in tables for row in table.splitlines()]
        wanted = f":{self._known(self._client_port):04X}"
        return any(row[1].endswith(wanted) and row[3] == "0A" and f"socket:[{row[9]}]" in own for row in rows)

    def _connection(self) -> http.client.HTTPConnection:
        port = self.http_port
        if self.tls is None:
            return http.client.HTTPConnection("127.0.0.1", port, timeout=5.0)
        context = ssl.create_default_context(cafile=str(self.tls.authority))
        context.check_hostname = False
        if self.tls.client_certificate and self.tls.client_key:
            context.load_cert_chain(self.tls.client_certificate, self.tls.client_key)
        return http.client.HTTPSConnection("127.0.0.1", port, timeout=5.0, context=context)

    def _status(self) -> int | None:
        return self._process.poll() if self._process else None

    def _known(self, port: int | None) -> int:
        if port is None:
            raise EtcdFailed(f"{self} has no ports before its first start")
        return port

    def __str__(self) -> str:
        return f"{self.peer} `{self.name}`"


class EtcdCluster:
    """A multi-member etcd cluster. Each member's data directory is `base / name`, which may already exist."""

    def __init__(
        self, peer: Peer, base: Path, *, names: Sequence[str] = ("one", "two", "three"), extra_args: Sequence[str] = ()
    ) -> None:
        self.peer = peer
        self.base = base
        self.names = tuple(names)
        self.extra_args = tuple(extra_args)
        self.peer_ports = dict(zip(self.names, free_ports(len(self.names)), strict=True))
        self.members: dict[str, EtcdProcess] = {}

    @property
    def initial_cluster(self) -> str:
        """The `--initial-cluster` value (NAME=URL,...). It is available before the cluster starts, so that it can be
        passed to `snapshot restore`.
        """
        return ",".join(f"{name}=http://127.0.0.1:{port}" for name, port in self.peer_ports.items())

    @property
    def endpoints(self) -> str:
        """The comma-separated client URLs of all members."""
        return ",".join(member.endpoint for member in self.members.values())

    def start(self, *, seconds: float = START_SECONDS) -> Self:
        """Start all members and wait until each is ready."""
        if not self.members:
            self.members = {name: self._member(name) for name in self.names}
        for member in self.members.values():
            if not member.running:
                member.launch()
        for member in self.members.values():
            member.wait_ready(seconds=seconds)
        return self

    def stop(self) -> None:
        """Stop all running members. SIGTERM is sent to all of them at once, so that no member is left running without quorum."""
        for member in self.members.values():
            if member.running and member._process:
                member._process.terminate()
        for member in self.members.values():
            member.stop()

    def kill(self) -> None:
        """Kill all running members."""
        for member in self.members.values():
            member.kill()

    def __enter__(self) -> Self:
        try:
            return self.start()
        except BaseException:
            self.kill()
            raise

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.stop()

    def _member(self, name: str) -> EtcdProcess:
        return EtcdProcess(
            self.peer,
            self.base / name,
            name=name,
            peer_port=self.peer_ports[name],
            initial_cluster=self.initial_cluster,
            extra_args=self.extra_args,
        )


class StartEtcd(Protocol):
    """A factory that starts an etcd for the duration of a test. It accepts the arguments of `EtcdProcess` and uses a
    new data directory by default.
    """

    def __call__(self, peer: Peer, data_dir: Path | None = None, **settings: Any) -> EtcdProcess: ...
