"""Two ends of a tunnel, whose frames go directly to each other."""

import socket
from collections.abc import Iterator

import pytest

from backstay.etcd.connection_options import Endpoint
from backstay.remote.tunnel import Tunnel, needs_tunnel

Ends = tuple[socket.socket, Tunnel, tuple[str, int]]


@pytest.fixture
def ends() -> Iterator[Ends]:
    """A server, the far end, and the address of the near end."""
    near: Tunnel = Tunnel(lambda **frame: far.receive(frame))
    far: Tunnel = Tunnel(lambda **frame: near.receive(frame))
    with socket.create_server(("127.0.0.1", 0)) as server, near.listen("far", Endpoint("https", "127.0.0.1", 0)) as url:
        server.settimeout(60)
        yield server, far, ("127.0.0.1", Endpoint.parse(url).port)


def test_bytes_and_the_end_of_a_connection_arrive_in_both_directions(ends: Ends) -> None:
    server, far, address = ends
    far.target = Endpoint("https", *server.getsockname())
    with socket.create_connection(address, 60) as client, client.makefile("rb") as answer:
        client.sendall(b"request\n")
        with server.accept()[0] as accepted:
            assert accepted.recv(8, socket.MSG_WAITALL) == b"request\n"
            accepted.sendall(bytes(range(256)))
        assert answer.read() == bytes(range(256))


def test_a_host_that_has_not_offered_its_etcd_closes_the_connection(ends: Ends) -> None:
    with socket.create_connection(ends[2], 60) as client:
        assert client.recv(1) == b""


@pytest.mark.parametrize(
    ("url", "peer_url", "is_needed"),
    [
        ("https://127.0.0.1:2379", "https://10.0.0.2:2380", True),
        ("https://10.0.0.1:2379", "https://10.0.0.2:2380", False),
        ("https://127.0.0.1:2379", "https://127.0.0.2:2380", False),
    ],
)
def test_only_a_loopback_address_of_another_machine_needs_a_tunnel(url: str, peer_url: str, is_needed: bool) -> None:
    assert needs_tunnel(url, [peer_url]) is is_needed
