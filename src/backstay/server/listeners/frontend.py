"""The interface `Frontend`: the part of a server that accepts connections and handles TLS, gRPC and HTTP/2.

There are two frontends: `server/native/frontend.py` uses the Rust extension, and `server/grpcio/frontend.py` uses grpcio.
"""

import asyncio
from collections.abc import Callable
from typing import NamedTuple, Protocol

from backstay.server.calls.call_counters import Traffic
from backstay.server.calls.contract import Conn, Peer
from backstay.server.calls.inbox import Inbox
from backstay.server.listeners.listener import Serves

HTTP2_LOG = "backstay.server.http2"
"""The debug log for HTTP/2. Its lines show the server names that clients request, in the words of Go's HTTP/2 library."""

HttpProtocol = Callable[[Conn, Serves, Peer, bool], asyncio.Protocol]
"""Makes the protocol for one connection of HTTP/1.1: (connection, services of the listener, client, whether it uses TLS)."""


class ChosenTransport(NamedTuple):
    """The name of the transport, `native` or `grpcio`. For `grpcio`, `reason` explains why `native` is not used."""

    name: str
    reason: str = ""


class Unservable(Exception):
    """Raised if a frontend does not support some of the settings. The other frontend may support them."""


class Frontend(Protocol):
    """Accepts the connections of one store. Call everything on the event loop's thread."""

    @property
    def inbox(self) -> Inbox:
        """The inbox for the calls of clients."""
        ...

    @property
    def traffic(self) -> Traffic:
        """The counts for metrics."""
        ...

    @property
    def ports(self) -> tuple[int, ...]:
        """The ports in use, in the order of the listeners; 0 for a unix socket."""
        ...

    async def start(self, http: HttpProtocol) -> None:
        """Listen. `http` serves the HTTP/1.1 connections. Raises `ListeningFailed`."""
        ...

    async def wait(self) -> None:
        """Wait until the frontend is stopped. Raises `JournalStopped` or `StoreDefect` if the store has failed."""
        ...

    def refuse_new(self) -> None:
        """Refuse new connections and calls, and end the streams. Running calls continue."""
        ...

    async def stop(self, grace_seconds: float) -> None:
        """Wait up to `grace_seconds` for running calls, answer the rest with "server stopped", and close.

        If this is called more than once, the shortest time counts.
        """
        ...

    def reload_certificates(self) -> None:
        """Read the certificate files now. If this raises `ServerCertificateUnusable`, the old certificates stay in use."""
        ...
