"""A real three-member etcd cluster under continuous writes, with faults that make it slow or unstable.

Example:

    with ill_cluster(tmp_path, peer) as cluster, cluster.slow_disk("cp2", 0.3):
        ...     # the fault has taken effect and is still active
"""

import contextlib
import os
import queue
import re
import shutil
import signal
import socket
import socketserver
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

import pytest

from backstay.errors import BackstayError
from backstay.etcd.client import Client
from backstay.etcd.health import serves_reads
from backstay.host import procfs
from backstay.host.control_plane import API_SERVER, CONTROLLERS
from tests.support.harness.peers import Peer
from tests.support.hosts.supervised_hosts import PodHost
from tests.support.hosts.three_hosts import Hosts, lasting_ports

LARGE_PREFIX = b"/registry/large/"
_PROC = Path("/proc")
_READERS = 12
_ADDED_KEYS = 100
_MOST_KEYS = 500
_LIMIT = 15
_TOOK = re.compile(r"took too long.*?([0-9.]+)(ms|s)\b")


class IllCluster:
    """A cluster with injectable performance faults. `writes` counts the write attempts per member, and `write_seconds`
    holds the latency of every attempt.
    """

    def __init__(self, hosts: Hosts) -> None:
        self.hosts = hosts
        self.writes = Counter[str]()
        self.write_seconds: list[float] = []
        self._delays: dict[str, float] = {}

    def pid(self, name: str) -> int:
        """Return the PID of the member's etcd, or 0 if it is not running."""
        process = self.hosts[name].kubelet.process("etcd")
        return process.pid if process is not None else 0

    def wait_for_writes(self, name: str, count: int) -> None:
        wanted = self.writes[name] + count
        self.hosts[name].wait_for(lambda: self.writes[name] >= wanted, "the client does not write")

    def wait_serving(self, name: str) -> None:
        with self.hosts[name].client() as client:
            self.hosts[name].wait_for(lambda: serves_reads(client.options) is True, f"{name} does not serve")

    def restart(self, name: str, number: signal.Signals) -> None:
        """Terminate a member with a signal and wait until its kubelet has restarted it."""
        old = self.pid(name)
        assert old
        os.kill(old, number)
        self.hosts[name].wait_for(lambda: self.pid(name) not in (0, old), f"{name} is not started again")
        self.wait_serving(name)

    @contextmanager
    def slow_disk(self, name: str, seconds: float) -> Iterator[None]:
        if (strace := shutil.which("strace")) is None:
            pytest.skip("strace is not installed, which slows the syncs")
        delay = f"inject=fdatasync:delay_exit={round(seconds * 1e6)}"
        command = [
            strace,
            "-f",
            "-qq",
            "-o",
            os.devnull,
            "-e",
            "trace=fdatasync",
            "-e",
            delay,
            "-p",
            str(self.pid(name)),
        ]
        with subprocess.Popen(command) as tracer:
            try:
                self.wait_for_writes(name, 4 if seconds > 1 else 12)
                if tracer.poll() is not None:
                    pytest.skip("strace may not attach to a process here")
                yield
            finally:
                tracer.terminate()

    @contextmanager
    def pauses(self, name: str) -> Iterator[None]:
        with self.first_pause(name):
            self.wait_for_writes(name, 8)
            yield

    @contextmanager
    def first_pause(self, name: str) -> Iterator[None]:
        """Suspend the member's process repeatedly during the block. The block starts during the first suspension, when
        there is not yet any evidence of a stall.
        """
        pid = self.pid(name)
        assert pid

        def pause(is_over: threading.Event) -> None:
            os.kill(pid, signal.SIGSTOP)
            is_over.wait(2.5)
            os.kill(pid, signal.SIGCONT)
            is_over.wait(1.5)

        os.kill(pid, signal.SIGSTOP)  # Pause now, because the thread may start late.
        with repeating(pause):
            yield

    @contextmanager
    def slow_link(self, name: str) -> Iterator[None]:
        self._delays[name] = 0.3
        self.wait_for_writes(name, 10)
        yield
        self._delays.clear()

    @contextmanager
    def large_lists(self, name: str) -> Iterator[None]:
        """Overload a member with concurrent bursts of large range reads.

        The reads are sorted and limited, so that etcd must load all keys while the responses stay small. The load has
        to work on any machine. On a busy machine, individual clients are too slow to stress etcd, so the reads are sent
        in bursts. A fast machine handles small ranges easily, so keys are added until etcd logs slow requests.
        """
        plane = self.hosts[name]
        keys = 0

        def add_keys() -> None:
            nonlocal keys
            with plane.client() as client:
                for number in range(keys, keys + _ADDED_KEYS):
                    client.kv.put(b"%s%d" % (LARGE_PREFIX, number), os.urandom(400_000))
            keys += _ADDED_KEYS

        add_keys()
        with plane.client() as client:
            files = client.options.credentials
        login = [
            f"--endpoints={plane.endpoint}",
            f"--cacert={files.cacert}",
            f"--cert={files.cert}",
            f"--key={files.key}",
        ]
        command = [plane.peer.etcdctl, *login, "--command-timeout=60s", "get", "--prefix", LARGE_PREFIX]
        command += ["--sort-by=MODIFY", "--order=DESCEND", f"--limit={_LIMIT}"]

        def is_harmed() -> bool:
            """Check whether etcd is overloaded: it has logged many slow list requests, and their durations add up to at
            least the elapsed time.
            """
            lines = (plane.root / "etcd.log").read_text().splitlines()
            slow = [_TOOK.search(line) for line in lines if f"range_response_count:{_LIMIT} " in line]
            seconds = [float(took[1]) / (1000 if took[2] == "ms" else 1) for took in slow if took]
            return len(seconds) >= 2 * _READERS and sum(seconds) >= time.monotonic() - begun

        def volley(_: threading.Event) -> None:
            for reader in [subprocess.Popen(command, stdout=subprocess.DEVNULL) for _ in range(_READERS)]:
                reader.wait()
            if keys < _MOST_KEYS and not is_harmed():
                add_keys()

        begun = time.monotonic()
        with repeating(volley):
            plane.wait_for(is_harmed, "the lists do not slow etcd")
            yield

    @contextmanager
    def crashes(self, name: str) -> Iterator[None]:
        for _ in range(3):
            self.restart(name, signal.SIGKILL)
        yield

    def write(self, name: str, client: Client, is_over: threading.Event) -> None:
        begun = time.monotonic()
        with contextlib.suppress(BackstayError):
            client.kv.put(b"/registry/leases/" + name.encode(), b"1")
        self.write_seconds.append(time.monotonic() - begun)
        self.writes[name] += 1
        is_over.wait(0.2)

    def relay(self, name: str, port: int, caller: socket.socket, address: tuple[str, int], _: object) -> None:
        """Forward a connection to a member's real peer `port`, delaying the data while either member has a slow link."""
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port)) as member:
            ends = (name, self._owner_of(address[1]))
            threading.Thread(target=self._pump, args=(member, caller, ends), daemon=True).start()
            self._pump(caller, member, ends)

    def _owner_of(self, port: int) -> str:
        sockets = {f"socket:[{one.inode}]" for one in procfs.sockets(_PROC) if one.local_port == port}
        opened = ((name, file) for name in self.hosts.planes for _, file in procfs.descriptors(_PROC, self.pid(name)))
        return next((name for name, file in opened if file in sockets), "")

    def _pump(self, source: socket.socket, target: socket.socket, ends: tuple[str, str]) -> None:
        under_way = queue.SimpleQueue[tuple[float, bytes] | None]()

        def receive() -> None:
            with contextlib.suppress(OSError):
                while data := source.recv(1 << 20):
                    under_way.put((time.monotonic() + sum(self._delays.get(end, 0) for end in ends), data))
            under_way.put(None)

        threading.Thread(target=receive, daemon=True).start()
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for due, data in iter(under_way.get, None):
                time.sleep(max(0, due - time.monotonic()))
                target.sendall(data)
            target.shutdown(socket.SHUT_RDWR)


@contextmanager
def ill_cluster(place: Path, peer: Peer) -> Iterator[IllCluster]:
    """Yield an initially healthy cluster. Each host has etcd's log at the kubelet's pod log path, in the release's
    default format.
    """
    cluster = IllCluster(hosts := Hosts(place, peer))
    with ExitStack() as opened:
        relays = []
        for plane, port in zip(hosts, lasting_ports(3), strict=True):
            for program in (API_SERVER, *CONTROLLERS):
                (plane.manifests / f"{program}.yaml").unlink()
            command = plane.etcd_command(
                f"--listen-peer-urls=https://127.0.0.1:{port}",
                initial_cluster=",".join(f"{each.name}={each.peer_url}" for each in hosts),
            )
            replaced = (f"--listen-peer-urls={plane.peer_url}", "--logger=zap")
            plane.write_manifest("etcd", [word for word in command if word not in replaced])
            plane.path(PodHost.log_path).parent.mkdir(parents=True)
            plane.path(PodHost.log_path).symlink_to(plane.root / "etcd.log")
            handler = partial(cluster.relay, plane.name, port)
            relays.append(
                opened.enter_context(socketserver.ThreadingTCPServer(("127.0.0.1", plane.ports.peer), handler))
            )
        opened.enter_context(hosts)
        opened.callback(hosts.power_cut)
        for relay in relays:
            relay.daemon_threads = True
            threading.Thread(target=relay.serve_forever, args=(0.05,), daemon=True).start()
            opened.callback(relay.shutdown)
        for plane in hosts:
            cluster.wait_serving(plane.name)
            opened.enter_context(repeating(partial(cluster.write, plane.name, opened.enter_context(plane.client()))))
        cluster.wait_for_writes("cp3", 20)
        yield cluster


@contextmanager
def repeating(step: Callable[[threading.Event], None]) -> Iterator[None]:
    """Call `step` repeatedly in a background thread during the block. `step` receives an event that is set when the
    block exits.
    """
    is_over = threading.Event()

    def repeat() -> None:
        while not is_over.is_set():
            step(is_over)

    worker = threading.Thread(target=repeat, daemon=True)
    worker.start()
    try:
        yield
    finally:
        is_over.set()
        worker.join()
