"""Starts and stops the gRPC and HTTP services of a store, which share one inbox.

handler -- inbox --+-- frontend: the native wire, or grpcio --+-- clients
                   +-- HTTP/1.1 ------------------------------+
"""

import asyncio
import logging
import socket
from collections.abc import Sequence
from dataclasses import dataclass, field

from backstay.runtime import native
from backstay.server.calls.contract import Handler, Journal
from backstay.server.calls.inbox import Inbox
from backstay.server.calls.options import CallOptions
from backstay.server.http.service import HttpOptions, HttpService
from backstay.server.http.statistics import Statistics
from backstay.server.identity import MemberIdentity
from backstay.server.listeners.frontend import ChosenTransport, Frontend, Unservable
from backstay.server.listeners.listener import Listener
from backstay.telemetry.log import fields
lazy from backstay.server.grpcio.frontend import GrpcioFrontend
lazy from backstay.server.native import NativeFrontend

_log = logging.getLogger(__name__)

NATIVE = ChosenTransport("native")


@dataclass(frozen=True, slots=True)
class ServerOptions:
    """Identity, listeners, and the options of calls and HTTP. If `native` is False, grpcio is used even if the extension exists."""

    identity: MemberIdentity
    listeners: tuple[Listener, ...]
    http: HttpOptions = field(default_factory=HttpOptions)
    calls: CallOptions = field(default_factory=CallOptions)
    native: bool = True


class StoreServer:
    """Serves the store of `handler`. Attach `inbox` to the handler before `start`.

    `sockets` has the listeners' sockets in their order, if the caller has already opened them.
    """

    def __init__(
        self,
        handler: Handler,
        journal: Journal,
        statistics: Statistics,
        options: ServerOptions,
        *,
        sockets: Sequence[socket.socket] = (),
    ) -> None:
        self.frontend, self.transport = _open_frontend(handler, journal, options, sockets)
        """The part that accepts connections, and the name of its transport."""
        self._http = HttpService(
            self.inbox,
            statistics,
            self.frontend.traffic,
            options.identity,
            options.calls.message_limit,
            options.http,
            self.transport,
        )

    @property
    def inbox(self) -> Inbox:
        """The inbox for the calls of clients."""
        return self.frontend.inbox

    @property
    def ports(self) -> tuple[int, ...]:
        """The ports in use, in the order of the listeners; 0 for a unix socket."""
        return self.frontend.ports

    async def start(self) -> None:
        """Listen, and begin to serve, on the running event loop. Raises `ListeningFailed`."""
        try:
            await self.frontend.start(self._http.connection)
        except BaseException:
            await self.stop(0)
            raise
        name, reason = self.transport
        _log.info("serving over the %s transport", name, extra=fields(reason=reason) if reason else None)

    async def wait(self) -> None:
        """Wait until the server is stopped. Raises `JournalStopped` or `StoreDefect` if the store has failed."""
        await self.frontend.wait()

    async def stop(self, grace_seconds: float) -> None:
        """Refuse new connections, end the streams, wait up to `grace_seconds` for running calls, and close.

        If this is called more than once, the shortest time counts.
        """
        self.frontend.refuse_new()
        loop = asyncio.get_running_loop()
        until = loop.time() + grace_seconds
        await self._http.finish(grace_seconds)  # do this first, because stopping the frontend closes the shared inbox
        await self.frontend.stop(max(0.0, until - loop.time()))

    def reload_certificates(self) -> None:
        """Read the certificate files now, instead of at the next handshake.

        If this raises `ServerCertificateUnusable`, the old certificates stay in use.
        """
        self.frontend.reload_certificates()


def _open_frontend(
    handler: Handler, journal: Journal, options: ServerOptions, sockets: Sequence[socket.socket]
) -> tuple[Frontend, ChosenTransport]:
    why = native.absent if options.native else "grpcio was requested"
    if why is None:
        try:
            return NativeFrontend(handler, journal, options.identity, options.listeners, options.calls, sockets), NATIVE
        except Unservable as problem:
            why = str(problem)
    return GrpcioFrontend(
        handler, journal, options.identity, options.listeners, options.calls, sockets
    ), ChosenTransport("grpcio", why)
