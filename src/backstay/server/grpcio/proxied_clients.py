"""Map the connections that a multiplexer proxies to grpcio back to the original clients."""

import os
from collections.abc import Callable

from backstay.server.calls.contract import Conn, Peer

_ABSTRACT = "unix-abstract:"


class ProxiedClients:
    """A registry of proxied clients, keyed by the name of the socket used to connect to grpcio."""

    PREFIX = "backstay-"

    def __init__(self, connect: Callable[[Peer], Conn], disconnect: Callable[[Conn], None]) -> None:
        self._connect = connect
        self._disconnect = disconnect
        self._known: dict[str, Conn] = {}

    def add(self, peer: Peer) -> tuple[str, Conn]:
        """Register a client, and return a random name for its internal socket and the connection ID."""
        name = f"{self.PREFIX}{os.urandom(16).hex()}"
        conn = self._known[name] = self._connect(peer)
        return name, conn

    def remove(self, name: str) -> None:
        """Unregister a client whose connection has closed."""
        conn = self._known.pop(name, None)
        if conn is not None:
            self._disconnect(conn)

    def find(self, peer: str) -> Conn | None:
        """Look up the connection for a grpcio peer string (`unix-abstract:NAME`). Return None if the connection is
        closed or was not opened by a multiplexer.
        """
        return self._known.get(peer.removeprefix(_ABSTRACT))
