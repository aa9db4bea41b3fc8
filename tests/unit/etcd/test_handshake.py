"""The way to a member: several addresses of one name, and balancers that lead to a dead one first."""

import contextlib
import socket
import threading
from collections.abc import Iterator
from typing import Any

import pytest

from backstay.etcd.connection_options import Endpoint
from backstay.etcd.http2.frames import settings
from backstay.etcd.transport import handshake
from backstay.etcd.transport.handshake import NoGreeting, open_wire

SECONDS = 5.0


@contextlib.contextmanager
def balancer(*, deaf: int) -> Iterator[Endpoint]:
    """A port that closes the first `deaf` connections, and speaks HTTP/2 on the next."""
    with socket.create_server(("127.0.0.1", 0)) as listening:

        def serve() -> None:
            for number in range(deaf + 1):
                with contextlib.suppress(OSError):
                    client, _ = listening.accept()
                    with client:
                        if number == deaf:
                            client.recv(100)
                            client.sendall(settings({}))
                            client.recv(100)

        thread = threading.Thread(target=serve)
        thread.start()
        yield Endpoint("http", "127.0.0.1", listening.getsockname()[1])
        listening.shutdown(socket.SHUT_RDWR)
        thread.join()


@pytest.mark.parametrize("deaf", [0, 1, 2])
def test_a_dead_member_behind_a_balancer_is_passed_over(deaf: int) -> None:
    with balancer(deaf=deaf) as endpoint:
        wire, session = open_wire(endpoint, None, "", SECONDS)
        assert session.is_ready
        wire.socket.close()


def test_a_port_that_always_closes_is_given_up() -> None:
    with balancer(deaf=8) as endpoint, pytest.raises(NoGreeting, match=r"closed|reset"):
        open_wire(endpoint, None, "", SECONDS)


def test_a_name_is_reached_at_the_address_that_answers(monkeypatch: pytest.MonkeyPatch) -> None:
    with balancer(deaf=0) as endpoint, socket.socket() as silent:
        silent.bind(("127.0.0.2", endpoint.port))  # and it does not listen
        addresses = [
            (socket.AF_INET, socket.SOCK_STREAM, 0, "", (host, endpoint.port)) for host in ("127.0.0.2", "127.0.0.1")
        ]
        answers: Any = lambda *asked: addresses  # noqa: E731
        monkeypatch.setattr(handshake.socket, "getaddrinfo", answers)
        wire, _ = open_wire(Endpoint("http", "member.example", endpoint.port), None, "", SECONDS)
        assert wire.socket.getpeername()[0] == "127.0.0.1"
        wire.socket.close()
