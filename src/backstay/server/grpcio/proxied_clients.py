"""Finds the real client of a connection that a multiplexer has opened to grpcio."""

import os
from collections.abc import Callable

from backstay.server.calls.contract import Conn, Peer

_ABSTRACT = "unix-abstract:"


class ProxiedClients:
    """The clients of the inner connections, by the names of their sockets."""

    PREFIX = "backstay-"

    def __init__(self, connect: Callable[[Peer], Conn], disconnect: Callable[[Conn], None]) -> None:
        self._connect = connect
        self._disconnect = disconnect
        self._known: dict[str, Conn] = {}

    def add(self, peer: Peer) -> tuple[str, Conn]:
        """Register a client; returns a name for its inner socket, and the connection's number."""
        name = f"{self.PREFIX}{os.urandom(16).hex()}"
        conn = self._known[name] = self._connect(peer)
        return name, conn

    def remove(self, name: str) -> None:
        """Forget a client whose connection has ended."""
        conn = self._known.pop(name, None)
        if conn is not None:
            self._disconnect(conn)

    def find(self, peer: str) -> Conn | None:
        """The connection that grpcio reports as `unix-abstract:NAME`; None if no multiplexer has opened it, or it has ended."""
        return self._known.get(peer.removeprefix(_ABSTRACT))
