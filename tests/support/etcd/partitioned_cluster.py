"""A real three-member etcd cluster in which one member can be partitioned from its peers while remaining reachable by clients."""

import socket
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from backstay import errors
from backstay.etcd import Client, ConnectionOptions
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import wait_until
from tests.support.etcd.etcd_process import EtcdCluster, EtcdProcess, free_ports
from tests.support.faults.faulty_proxy import FaultyProxy
from tests.support.harness.peers import Peer


class PeerPort(FaultyProxy):
    """A proxy in front of a member's peer port that can block requests by sender, based on the `X-Server-From` header."""

    refused: bytes | None = None

    def refuse(self, sender: bytes | None) -> None:
        self.refused = sender
        self._cut()

    def _serve(self, client: socket.socket) -> None:
        with suppress(OSError):
            head = client.recv(4096, socket.MSG_PEEK)
            if self.refused is None or (b"X-Server-From" in head and self.refused not in head):
                super()._serve(client)
        self._close(client)


class PartitionedCluster(EtcdCluster):
    def __init__(self, peer: Peer, base: Path) -> None:
        super().__init__(peer, base)
        self._inner = dict(zip(self.names, free_ports(3), strict=True))
        self.ports = {name: PeerPort(self._inner[name], port=self.peer_ports[name]) for name in self.names}
        self.written = 0
        """The revision of the last acknowledged write."""

    def _member(self, name: str) -> EtcdProcess:
        self.extra_args = (f"--listen-peer-urls=http://127.0.0.1:{self._inner[name]}",)
        return super()._member(name)

    @contextmanager
    def cut_off(self, name: str) -> Iterator[None]:
        """Partition the member `name` from its peers, and enter the block once it has fallen behind the other members."""
        with Client(ConnectionOptions.of([self.members[name].endpoint])) as client:
            sender = b"X-Server-From: %x" % client.maintenance.status().header.member_id
        for other, port in self.ports.items():
            port.refuse(b"" if other == name else sender)
        try:
            before = self.written
            assert wait_until(lambda: self.written > before + 10, SystemClock(), timeout=60)
            yield
        finally:
            for port in self.ports.values():
                port.refuse(None)
            self.members[name].wait_ready()

    def write_until(self, is_over: threading.Event) -> None:
        with Client(ConnectionOptions.of([self.members["one"].endpoint])) as client:
            while not is_over.wait(0.02):
                with suppress(errors.BackstayError):
                    self.written = client.kv.put(b"/key/%d" % self.written, b"value").header.revision


@contextmanager
def busy_cluster(peer: Peer, base: Path) -> Iterator[PartitionedCluster]:
    """Yield a cluster in which a background client continuously writes through the member `one`."""
    cluster, is_over = PartitionedCluster(peer, base), threading.Event()
    with ExitStack() as stack:
        for part in (*cluster.ports.values(), cluster):
            stack.enter_context(part)
        writer = threading.Thread(target=cluster.write_until, args=(is_over,))
        writer.start()
        stack.callback(writer.join)
        stack.callback(is_over.set)
        yield cluster
