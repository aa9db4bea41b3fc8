"""A simulated firewall that only affects this process, so cluster members can still reach each other.

    with firewall(["https://127.0.0.2:2379"], drops=True):
        ...     # connections to this address hang; without `drops` they are refused

It also refuses IPv4 TCP connections to other machines.
"""

import socket
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any
from unittest import mock
from urllib.parse import urlsplit


@contextmanager
def firewall(urls: Iterable[str], *, drops: bool = False) -> Iterator[None]:
    """Redirect connections to `urls` to a port that refuses them or, if `drops` is true, to a port that never responds."""
    closed = {(url.hostname, url.port) for url in map(urlsplit, urls)}
    connect, connect_ex = socket.socket.connect, socket.socket.connect_ex
    with socket.socket() as refusing, socket.create_server(("127.0.0.1", 0)) as silent:
        refusing.bind(("127.0.0.1", 0))

        def diverted(client: socket.socket, address: Any) -> Any:
            if client.family != socket.AF_INET or client.type != socket.SOCK_STREAM:
                return address
            if address in closed:
                return (silent if drops else refusing).getsockname()
            return address if address[0].startswith(("127.", "localhost")) else refusing.getsockname()

        with (
            mock.patch.object(socket.socket, "connect", lambda client, to: connect(client, diverted(client, to))),
            mock.patch.object(socket.socket, "connect_ex", lambda client, to: connect_ex(client, diverted(client, to))),
        ):
            yield
