"""Start and stop the embedded server's gRPC and HTTP services, which share one inbox.

handler -- inbox --+-- frontend: native (Rust) or grpcio --+-- clients
                   +-- HTTP/1.1 ---------------------------+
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
    """The server's identity, listeners, and gRPC and HTTP options. If `native` is False, grpcio is used even if the
    Rust extension is available.
    """

    identity: MemberIdentity
    listeners: tuple[Listener, ...]
    http: HttpOptions = field(default_factory=HttpOptions)
    calls: CallOptions = field(default_factory=CallOptions)
    native: bool = True


class StoreServer:
    """The network server for `handler`. Attach `inbox` to the handler before calling `start`.

    If the caller has already opened the listening sockets, pass them in `sockets`, in the same order as the listeners.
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
        """The frontend that accepts connections, and the transport that it uses."""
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
        """The inbox that queues client calls for the handler."""
        return self.frontend.inbox

    @property
    def ports(self) -> tuple[int, ...]:
        """The bound port of each listener, in order, with 0 for Unix sockets."""
        return self.frontend.ports

    async def start(self) -> None:
        """Start listening and serving on the running event loop. Raises `ListeningFailed` on error."""
        try:
            await self.frontend.start(self._http.connection)
        except BaseException:
            await self.stop(0)
            raise
        name, reason = self.transport
        _log.info("serving over the %s transport", name, extra=fields(reason=reason) if reason else None)

    async def wait(self) -> None:
        """Wait until the server has stopped. If it has failed, raise the error that caused the failure."""
        await self.frontend.wait()

    async def stop(self, grace_seconds: float) -> None:
        """Reject new connections, close all streams, wait up to `grace_seconds` for in-flight calls and then shut down.

        If this method is called more than once, the earliest deadline applies.
        """
        self.frontend.refuse_new()
        loop = asyncio.get_running_loop()
        until = loop.time() + grace_seconds
        # Finish HTTP requests first, because stopping the frontend closes the shared inbox.
        await self._http.finish(grace_seconds)
        await self.frontend.stop(max(0.0, until - loop.time()))

    def reload_certificates(self) -> None:
        """Reload the certificate files now instead of at the next handshake.

        If `ServerCertificateUnusable` is raised, the previous certificates remain in use.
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
