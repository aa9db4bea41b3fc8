"""The grpcio frontend, which consists of a grpcio server on an internal socket and one multiplexer per listen address."""

import asyncio
import socket
from collections.abc import Sequence
from itertools import zip_longest

from backstay.server.calls.call_counters import Traffic
from backstay.server.calls.contract import Handler, Journal
from backstay.server.calls.inbox import Inbox
from backstay.server.calls.options import CallOptions
from backstay.server.grpcio.inner_socket import InnerSocket
from backstay.server.grpcio.multiplexer import Multiplexer
from backstay.server.grpcio.transport import GrpcTransport
from backstay.server.identity import MemberIdentity
from backstay.server.listeners.frontend import HttpProtocol
from backstay.server.listeners.listener import Listener
from backstay.server.shutdown import Shutdown, WaitFor

LAST_REQUESTS_SECONDS = 0.05
"""How long to wait during shutdown for in-flight requests to reach grpcio, which rejects them with "server stopped"."""


class GrpcioFrontend:
    """The grpcio implementation of `Frontend`. `bound` contains the listening sockets if the caller has already opened them."""

    def __init__(
        self,
        handler: Handler,
        journal: Journal,
        identity: MemberIdentity,
        listeners: Sequence[Listener],
        calls: CallOptions,
        bound: Sequence[socket.socket] = (),
    ) -> None:
        self._inner = InnerSocket()
        self.transport = GrpcTransport(handler, journal, identity, calls, self._inner)
        self._shutdown = Shutdown(self._end)
        self.multiplexers = [
            Multiplexer(listener, self.transport.clients, self._inner, socket_)
            for listener, socket_ in zip_longest(listeners, bound)
        ]

    @property
    def inbox(self) -> Inbox:
        return self.transport.inbox

    @property
    def traffic(self) -> Traffic:
        return self.transport.traffic

    @property
    def ports(self) -> tuple[int, ...]:
        return tuple(multiplexer.port for multiplexer in self.multiplexers)

    async def start(self, http: HttpProtocol) -> None:
        await self.transport.start()
        for multiplexer in self.multiplexers:
            await multiplexer.start(http)

    async def wait(self) -> None:
        await self.transport.wait()

    def refuse_new(self) -> None:
        for multiplexer in self.multiplexers:
            multiplexer.refuse_new()
        self.transport.refuse_new()

    async def stop(self, grace_seconds: float) -> None:
        await self._shutdown.run(grace_seconds)

    async def _end(self, wait_for: WaitFor) -> None:
        self.refuse_new()
        if self.transport.is_serving:
            await self.transport.settle(wait_for)
            for multiplexer in self.multiplexers:
                multiplexer.stop_reading()
            await asyncio.sleep(LAST_REQUESTS_SECONDS)
        # Close client connections before stopping the grpcio server, which would otherwise fail late calls with
        # CANCELLED.
        await asyncio.gather(*(multiplexer.close() for multiplexer in self.multiplexers))
        if self.transport.is_serving:
            await self.transport.close()
        self._inner.close()

    def reload_certificates(self) -> None:
        for multiplexer in self.multiplexers:
            if multiplexer.tls is not None:
                multiplexer.tls.reload()
