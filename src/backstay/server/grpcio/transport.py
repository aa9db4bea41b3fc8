"""The grpcio server behind the multiplexers.

The server runs on the event loop from which `start` is called, which also runs the request handler. The grpcio handlers
submit calls to the inbox and wait for the result. The inbox preserves call order and holds each response until the
journal has been synced to disk. HTTP requests use the same inbox.
"""

import asyncio

import grpc

from backstay.errors import BackstayError
from backstay.server.calls.call_counters import Traffic
from backstay.server.calls.contract import Handler, Journal
from backstay.server.calls.inbox import Inbox
from backstay.server.calls.options import METADATA_LIMIT, CallOptions
from backstay.server.grpcio.calls import Calls
from backstay.server.grpcio.inner_socket import InnerSocket
from backstay.server.grpcio.proxied_clients import ProxiedClients
from backstay.server.identity import MemberIdentity
from backstay.server.shutdown import WaitFor

CLOSE_SECONDS = 0.2
"""The grace period for grpcio to send its final responses during shutdown."""


class GrpcTransport:
    """The grpcio server that listens on the internal socket `inner`, to which the multiplexers connect."""

    def __init__(
        self,
        handler: Handler,
        journal: Journal,
        identity: MemberIdentity,
        options: CallOptions,
        inner: InnerSocket,
    ) -> None:
        self.inbox = Inbox(handler, journal, failed=self._failed)
        self._options = options
        self._inner = inner
        self.clients = ProxiedClients(self.inbox.connect, self.inbox.disconnect)
        """The clients whose connections are proxied by the multiplexers."""
        self.traffic = Traffic()
        """The call and byte counters exported as metrics."""
        self._calls = Calls(self.inbox, self.clients, self.traffic, identity, options)
        self._server: grpc.aio.Server | None = None
        self._watching: asyncio.Task[None] | None = None
        self._is_stopping = False
        self._over: asyncio.Future[None] | None = None

    async def start(self) -> None:
        """Start listening and serving requests. Raises `ListeningFailed` on error."""
        server = grpc.aio.server(handlers=[self._calls], options=channel_arguments(self._options))
        self._inner.listen(lambda path: server.add_insecure_port(f"unix:{path}"))
        self._over = asyncio.get_running_loop().create_future()
        self._server = server
        self.inbox.start()
        await server.start()
        self._watching = asyncio.get_running_loop().create_task(self._watch(server))

    async def _watch(self, server: grpc.aio.Server) -> None:
        """Stop the embedded server if the grpcio server terminates unexpectedly, which grpcio itself would only log."""
        try:
            await server.wait_for_termination()
            why = ""
        except Exception as problem:
            why = f"{type(problem).__name__}: {problem}"
        if not self._is_stopping:
            self.inbox.stop_for_defect(
                "the server stopped because the gRPC library (grpcio) terminated unexpectedly", why
            )

    async def wait(self) -> None:
        """Wait until the transport has stopped. If the server has failed, raise the error that caused the failure."""
        assert self._over is not None, "wait comes after start"
        await asyncio.shield(self._over)

    @property
    def is_serving(self) -> bool:
        """Whether the grpcio server has been started."""
        return self._server is not None

    def refuse_new(self) -> None:
        """Reject new gRPC and HTTP calls and close most streams. Calls in progress continue."""
        if self._server is not None:
            self._is_stopping = True
            self.inbox.refuse_new()
            self.inbox.end_streams()

    async def settle(self, wait_for: WaitFor) -> None:
        """Reject new calls and wait for in-flight calls. Calls still pending after the grace period fail with "server stopped"."""
        self.refuse_new()
        await wait_for(self._calls.idle())
        self._calls.answer_stopped()

    async def close(self) -> None:
        """Stop the grpcio server. Disconnect clients first, because grpcio cancels new calls while it is shutting down."""
        assert self._server is not None
        await self._server.stop(CLOSE_SECONDS)
        if self._watching is not None:
            await self._watching
        self.inbox.close()
        if self._over is not None and not self._over.done():
            self._over.set_result(None)

    def _failed(self, failure: BackstayError) -> None:
        if self._over is not None and not self._over.done():
            self._over.set_exception(failure)


# --- channel arguments ---
#
# Convert `CallOptions` to grpcio channel arguments.


MESSAGE_SLACK = 16 << 20
"""The number of bytes by which grpcio's message size limit exceeds the configured limit. Oversized messages within this
margin reach backstay, which rejects them itself. Larger ones are rejected by grpcio.
"""
LONGEST_MILLISECONDS = 2**31 - 1
HANDSHAKE_SECONDS = 10
GZIP_OR_NOTHING = 1 << 0 | 1 << 2
"""The compression algorithms that clients may use (gzip or none), as in etcd 3.5 and later."""

Arguments = list[tuple[str, int]]


def channel_arguments(options: CallOptions) -> Arguments:
    """Return the channel arguments for the grpcio server."""
    return [
        ("grpc.so_reuseport", 0),  # Prevent two servers from silently sharing a port.
        ("grpc.max_receive_message_length", min(options.message_limit + MESSAGE_SLACK, 2**31 - 1)),
        ("grpc.max_send_message_length", -1),
        ("grpc.max_concurrent_streams", min(options.max_concurrent_streams, 2**31 - 1)),
        ("grpc.max_metadata_size", METADATA_LIMIT),
        ("grpc.absolute_max_metadata_size", 2 * METADATA_LIMIT),
        ("grpc.keepalive_time_ms", _milliseconds(options.keepalive_interval_seconds)),
        ("grpc.keepalive_timeout_ms", _milliseconds(options.keepalive_timeout_seconds)),
        ("grpc.http2.min_ping_interval_without_data_ms", _milliseconds(options.keepalive_min_seconds, zero=0)),
        ("grpc.server_handshake_timeout_ms", _milliseconds(HANDSHAKE_SECONDS)),
        ("grpc.compression_enabled_algorithms_bitset", GZIP_OR_NOTHING),
        ("grpc.per_message_decompression", 0),  # Messages are decompressed in the `calls` module instead.
    ]


def _milliseconds(seconds: float, zero: int = LONGEST_MILLISECONDS) -> int:
    """Convert `seconds` to milliseconds for grpcio, returning `zero` if the duration is 0."""
    return min(int(seconds * 1000), LONGEST_MILLISECONDS) if seconds > 0 else zero
