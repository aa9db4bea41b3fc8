"""Ten thousand clients that say nothing, and one that never stops: others are served, and memory stays bounded."""

import resource
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

import grpc
import pytest

from backstay.etcd.pb import rpc_pb2 as rpc
from tests.support.etcd.etcd_process import EtcdProcess, StartEtcd
from tests.support.harness.peers import Peer
from tests.support.harness.process_memory import resident
from tests.support.server import http2_bytes

CROWD = 10_000
PER_CLIENT_BYTES = 8 << 10
PEST_SECONDS = 10.0
PEST_BYTES = 64 << 20
WAIT_SECONDS = 20.0

BEGINNING = http2_bytes.PREFACE + http2_bytes.frame(4, 0, 0, b"")
GET = b"\x00\x00\x00\x00\x03\x0a\x01k"
HALF = b"\x00\x00\x10\x00\x00" + bytes(16_000)
KEPT_BYTES = 256 << 20
"""The limit for requests that are incomplete, or that wait until their client reads its answers (docs/hostile-clients.md)."""


def is_served(server: EtcdProcess) -> None:
    """Somebody else writes and reads."""
    with grpc.insecure_channel(server.address) as channel:
        put = channel.unary_unary("/etcdserverpb.KV/Put")
        assert rpc.PutResponse.FromString(put(b"\x0a\x01k\x12\x01v", timeout=WAIT_SECONDS)).header.revision


@contextmanager
def as_many_files_as_may_be() -> Iterator[None]:
    """For sockets of our own."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


def test_ten_thousand_silent_clients_cost_little(newest_peer: Peer, start_backstay: StartEtcd) -> None:
    with as_many_files_as_may_be(), ExitStack() as stack:
        server = start_backstay(newest_peer)
        is_served(server)
        before = resident(server)
        host, port = server.address.split(":")
        for _ in range(CROWD):
            client = stack.enter_context(socket.create_connection((host, int(port)), timeout=WAIT_SECONDS))
            client.sendall(BEGINNING)
            assert client.recv(9)
        is_served(server)
        grown = resident(server) - before
        assert grown < CROWD * PER_CLIENT_BYTES, f"{grown / CROWD:.0f} bytes a client"


def calls_without_end(kind: str) -> Iterator[bytes]:
    """What a client sends that opens calls and takes them back, never ends them, or asks on and reads nothing."""
    path = b"/etcdserverpb.Watch/Watch" if kind == "resets" else b"/etcdserverpb.KV/Range"
    for first in range(1, 1 << 30, 200):
        piece = []
        for stream in range(first, first + 200, 2):
            piece.append(http2_bytes.headers(stream, http2_bytes.call(path)))
            if kind == "unread answers":
                piece.append(http2_bytes.frame(0, 1, stream, GET))
            elif kind == "half messages":
                piece.append(http2_bytes.frame(0, 0, stream, HALF))
            elif kind == "resets":
                piece.append(http2_bytes.frame(3, 0, stream, b"\0\0\0\x08"))
        yield b"".join(piece)


@pytest.mark.parametrize("kind", ["resets", "unread answers", "pings", "half frames", "half messages", "open calls"])
def test_a_flooding_client_does_not_harm_other_clients(newest_peer: Peer, start_backstay: StartEtcd, kind: str) -> None:
    server = start_backstay(newest_peer)
    is_served(server)
    before = resident(server)
    host, port = server.address.split(":")
    until = time.monotonic() + PEST_SECONDS

    def pester() -> None:
        while time.monotonic() < until:  # whoever is sent away comes back
            with suppress(OSError), socket.create_connection((host, int(port)), timeout=1) as client:
                client.sendall(BEGINNING)
                if kind == "pings":
                    while time.monotonic() < until:
                        client.sendall(http2_bytes.frame(6, 0, 0, b"01234567") * 100)
                elif kind == "half frames":
                    client.sendall(http2_bytes.headers(1, http2_bytes.call(b"/etcdserverpb.KV/Put"))[:-3])
                else:
                    for piece in calls_without_end(kind):
                        client.sendall(piece)
                        if time.monotonic() > until:
                            return

    pests = [threading.Thread(target=pester) for _ in range(3)]
    for pest in pests:
        pest.start()
    served, slowest = 0, 0.0
    while time.monotonic() < until:
        begun = time.monotonic()
        is_served(server)
        served, slowest = served + 1, max(slowest, time.monotonic() - begun)
    for pest in pests:
        pest.join()
    grown = resident(server) - before
    most = PEST_BYTES + (KEPT_BYTES if kind in ("unread answers", "half messages", "open calls") else 0)
    assert grown < most, f"{grown >> 20} MiB more memory"
    assert served > 1, f"the slowest of the others waited {slowest:.2f} s"
