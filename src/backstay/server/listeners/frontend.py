"""The `Frontend` interface: the part of the server that accepts connections and handles TLS, gRPC and HTTP/2.

There are two implementations: `server/native/frontend.py` uses the Rust extension, and `server/grpcio/frontend.py` uses
grpcio.
"""

import asyncio
from collections.abc import Callable
from typing import NamedTuple, Protocol

from backstay.server.calls.call_counters import Traffic
from backstay.server.calls.contract import Conn, Peer
from backstay.server.calls.inbox import Inbox
from backstay.server.listeners.listener import Serves

HTTP2_LOG = "backstay.server.http2"
"""The name of the HTTP/2 debug logger, which logs the server names requested by clients in the same format as Go's
HTTP/2 library.
"""

HttpProtocol = Callable[[Conn, Serves, Peer, bool], asyncio.Protocol]
"""A factory that creates the protocol for an HTTP/1.1 connection from the connection ID, the listener's services, the
peer and whether TLS is in use.
"""


class ChosenTransport(NamedTuple):
    """The selected transport, either `native` or `grpcio`. For `grpcio`, `reason` explains why the native transport is
    not used.
    """

    name: str
    reason: str = ""


class Unservable(Exception):
    """Raised if a frontend does not support the configured settings. The other frontend may still support them."""


class Frontend(Protocol):
    """The network frontend that accepts client connections. It must be used only on the event loop thread."""

    @property
    def inbox(self) -> Inbox:
        """The inbox that queues client calls for the handler."""
        ...

    @property
    def traffic(self) -> Traffic:
        """The call and byte counters exported as metrics."""
        ...

    @property
    def ports(self) -> tuple[int, ...]:
        """The bound port of each listener, in order, with 0 for Unix sockets."""
        ...

    async def start(self, http: HttpProtocol) -> None:
        """Start listening, and pass HTTP/1.1 connections to `http`. Raises `ListeningFailed` on error."""
        ...

    async def wait(self) -> None:
        """Wait until the frontend has stopped. If the server has failed, raise the error that caused the failure."""
        ...

    def refuse_new(self) -> None:
        """Reject new connections and calls, and close most streams. Calls in progress continue."""
        ...

    async def stop(self, grace_seconds: float) -> None:
        """Wait up to `grace_seconds` for in-flight calls, fail the rest with "server stopped", and close the frontend.

        If this method is called more than once, the earliest deadline applies.
        """
        ...

    def reload_certificates(self) -> None:
        """Reload the certificate files. If `ServerCertificateUnusable` is raised, the previous certificates remain in use."""
        ...
