"""grpcio method handlers that put calls into the inbox and wait for the responses."""

import asyncio
import logging
import time
import zlib
from collections.abc import Callable
from functools import partial
from typing import Any

import grpc
from google.protobuf.message import DecodeError

from backstay.server.calls import range_put_codec, reflection
from backstay.server.calls.call_counters import Traffic
from backstay.server.calls.contract import Reply, Status, StreamId, Token
from backstay.server.calls.inbox import Inbox
from backstay.server.calls.methods import CLIENT_STREAMS, PATHS, STREAMS, Op
from backstay.server.calls.options import CallOptions
from backstay.server.calls.send_queue import Outgoing
from backstay.server.calls.status_codes import (
    CANCELLED,
    INTERNAL,
    RESOURCE_EXHAUSTED,
    SERVER_STOPPED,
    UNDECODABLE,
    UNIMPLEMENTED,
)
from backstay.server.calls.status_codes import CODES as STATUS_CODES
from backstay.server.grpcio.proxied_clients import ProxiedClients
from backstay.server.identity import MemberIdentity
from backstay.telemetry.log import fields

_log = logging.getLogger(__name__)

CODES = {code.value[0]: code for code in grpc.StatusCode}

STRANGER: Status = (STATUS_CODES["PermissionDenied"], "backstay: this socket is for internal use by the server only")

CANCELLATION_SECONDS = 0.001
"""How long to wait after a client's last message before reporting the stream as half-closed. The delay distinguishes a
half-close from a disconnect, for which grpcio cancels the call within this time.
"""

Context = Any
"""The grpcio call context. It is typed as `Any` because the type of the fast implementation is not public."""


class Calls(grpc.GenericRpcHandler):
    """A router that selects the handler for a call by its gRPC path. Unknown paths return the same error as in etcd."""

    def __init__(
        self, inbox: Inbox, clients: ProxiedClients, traffic: Traffic, identity: MemberIdentity, options: CallOptions
    ) -> None:
        self._inbox = inbox
        self._traffic = traffic
        self._visitors = clients
        self._identity = identity
        self._open: Callable[[bytes], Any] = partial(decompressed, limit=options.message_limit)
        self._is_timed = options.extensive_metrics
        self._slow = options.slow_call_seconds
        self._methods = {path: op for op, path in PATHS.items()}
        self._methods[reflection.PATH_OF_OLD_CLIENTS] = Op.REFLECTION
        self._without_token = {path: self._handler(op, None) for path, op in self._methods.items()}
        self._waiting: set[asyncio.Future[Reply]] = set()
        self._services = {path.split("/")[1] for path in self._methods}

    def service(self, handler_call_details: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler[bytes, bytes] | None:
        path = handler_call_details.method
        token, version = token_and_version(handler_call_details.invocation_metadata)
        op = self._methods.get(path)
        if op is None:
            return self._unknown(path)
        self._traffic.arrived(op, version)
        return self._without_token[path] if token is None else self._handler(op, token)

    def _handler(self, op: Op, token: Token) -> grpc.RpcMethodHandler[bytes, bytes]:
        if op is Op.REFLECTION:
            return grpc.stream_stream_rpc_method_handler(_reflect, self._open)
        if op in STREAMS:
            return self._stream(op, token)

        async def handle(body: bytes | Status, context: Context) -> bytes:
            return await self._answer(op, body, context, token)

        return grpc.unary_unary_rpc_method_handler(handle, self._open)

    async def idle(self) -> None:
        """Wait until all pending unary calls have completed."""
        while self._waiting:
            await asyncio.wait(self._waiting)

    def answer_stopped(self) -> None:
        """Fail the remaining calls with "server stopped", which makes client libraries try another member."""
        for waiting in list(self._waiting):
            if not waiting.done():
                waiting.set_result(SERVER_STOPPED)

    # --- one response ---

    async def _answer(self, op: Op, body: bytes | Status, context: Context, token: Token) -> bytes:
        traffic = self._traffic
        traffic.started[op] += 1
        conn = self._visitors.find(context.peer())
        if conn is None or isinstance(body, tuple):
            return await self._refuse(op, 0, context, STRANGER if isinstance(body, bytes) else body)
        size = len(body)
        try:
            hot = range_put_codec.decode(op, body, conn, token)
        except DecodeError:
            return await self._refuse(op, size, context, UNDECODABLE)
        begun = time.monotonic()
        waiting: asyncio.Future[Reply] = asyncio.get_running_loop().create_future()
        self._waiting.add(waiting)
        waiting.add_done_callback(self._waiting.discard)
        call = None
        if hot is not None:
            self._inbox.put(hot, size, _deliver_to(waiting))
        else:
            call = self._inbox.put_raw(op, conn, token, body, _deliver_to(waiting))
        try:
            reply = range_put_codec.encode_reply(self._identity, await waiting)
        except asyncio.CancelledError:
            traffic.refused(op, size, CANCELLED)
            if call is not None:
                self._inbox.abandon(call)
            raise
        took = time.monotonic() - begun
        if self._is_timed:
            traffic.took(op, took)
        if took > self._slow:
            spent, answered = f"{took * 1000:.3f}ms", len(reply) if isinstance(reply, bytes) else 0
            about = fields(method=PATHS[op], time_spent=spent, request_size=size, response_size=answered)
            _log.warning("request stats", extra=about)  # Same message as etcd.
        if isinstance(reply, bytes):
            traffic.answered(op, size, len(reply))
            return reply
        return await self._refuse(op, size, context, reply)

    async def _refuse(self, op: Op, size: int, context: Context, status: Status) -> bytes:
        self._traffic.refused(op, size, status[0])
        return await _abort(context, status)

    # --- streams ---

    def _stream(self, op: Op, token: Token) -> grpc.RpcMethodHandler[bytes, bytes]:
        if op in CLIENT_STREAMS:

            async def converse(_: object, context: Context) -> None:
                await self._run(op, b"", context, token, reads=True)

            return grpc.stream_stream_rpc_method_handler(converse, self._open)

        async def notify(body: bytes | Status, context: Context) -> None:
            await self._run(op, body, context, token, reads=False)

        return grpc.unary_stream_rpc_method_handler(notify, self._open)

    async def _run(self, op: Op, body: bytes | Status, context: Context, token: Token, *, reads: bool) -> None:
        traffic = self._traffic
        traffic.started[op] += 1
        begun = time.monotonic()
        conn = self._visitors.find(context.peer())
        status: Status = (CANCELLED, "")
        reading: asyncio.Task[None] | None = None
        if conn is None or isinstance(body, tuple):
            status = STRANGER if isinstance(body, bytes) else body
            traffic.ended[op, status[0]] += 1
            await _abort(context, status)
            return
        if not reads:
            traffic.received[op] += 1
            traffic.received_bytes += len(body)
        stream, outgoing = self._inbox.open(op, conn, token, body)

        async def write(message: bytes) -> None:
            await context.write(message)
            traffic.sent[op] += 1
            traffic.sent_bytes += len(message)

        try:
            if reads:
                reading = asyncio.create_task(self._read(op, stream, outgoing, context))
            status = await outgoing.drain(write)
        finally:
            traffic.ended[op, status[0]] += 1
            if self._is_timed:
                traffic.took(op, time.monotonic() - begun)
            self._inbox.event(Op.CANCEL, stream)  # This is a no-op if the handler has already closed the stream.
            if reading is not None:
                reading.cancel()
        if status[0]:
            await _abort(context, status)

    async def _read(self, op: Op, stream: StreamId, outgoing: Outgoing, context: Context) -> None:
        while (body := await context.read()) is not grpc.aio.EOF:
            if isinstance(body, tuple):
                outgoing.release_end(body)
                return
            self._traffic.received[op] += 1
            self._traffic.received_bytes += len(body)
            await self._inbox.room()
            await outgoing.room()
            self._inbox.event(Op.MESSAGE, stream, body)
        await asyncio.sleep(CANCELLATION_SECONDS)
        self._inbox.event(Op.HALF_CLOSE, stream)

    # --- unknown methods ---

    def _unknown(self, path: str) -> grpc.RpcMethodHandler[bytes, bytes]:
        status = unknown(path, self._services)

        async def refuse(_: object, context: Context) -> None:
            await _abort(context, status)

        return grpc.stream_stream_rpc_method_handler(refuse)


async def _reflect(_: object, context: Context) -> None:
    """Serve a gRPC reflection stream directly, bypassing the request handler."""
    while (request := await context.read()) is not grpc.aio.EOF:
        if isinstance(request, tuple):
            await _abort(context, request)
            return
        try:
            answer = reflection.answer(request)
        except DecodeError:
            await _abort(context, UNDECODABLE)
            return
        await context.write(answer)


def token_and_version(metadata: Any) -> tuple[Token, str]:
    """Return the auth token and client API version from the call metadata. The `token` key takes precedence over
    `authorization`.
    """
    token: Token = None
    is_final = False
    version = "unknown"
    for key, value in metadata:
        if (key == "token" and not is_final) or (key == "authorization" and token is None):
            token, is_final = value.encode() if isinstance(value, str) else bytes(value), key == "token"
        elif key == "client-api-version":
            version = str(value)
    return token, version


def unknown(path: str, services: set[str]) -> Status:
    """Return the status for a call to an unknown method, using the same message as grpc-go."""
    service, separator, method = path.removeprefix("/").rpartition("/")
    if not separator:
        return UNIMPLEMENTED, f'malformed method name: "{path}"'
    if service in services:
        return UNIMPLEMENTED, f"unknown method {method} for service {service}"
    return UNIMPLEMENTED, f"unknown service {service}"


async def _abort(context: Context, status: Status) -> bytes:
    code, text = status
    await context.abort(CODES.get(code, grpc.StatusCode.UNKNOWN), text)
    raise AssertionError("abort raises")


def _deliver_to(waiting: asyncio.Future[Reply]) -> Callable[[Reply], None]:
    def deliver(reply: Reply) -> None:
        if not waiting.done():  # The future is already done if the client has disconnected.
            waiting.set_result(reply)

    return deliver


# --- decompression ---
#
# Decompress client messages and reject those that are too large.
#
# grpcio can decompress gzip itself, but it does not limit the output size, and one megabyte can expand to a gigabyte.
# It is therefore configured to pass messages through unchanged. Because grpcio does not report which messages are
# compressed, backstay detects gzip by its two magic bytes, which cannot start a protobuf message.


GZIP = b"\x1f\x8b"
DAMAGED: Status = (INTERNAL, "grpc: failed to decompress the message: the gzip data is damaged")


def decompressed(message: bytes, limit: int) -> bytes | Status:
    """Return the decompressed message, or the error status used by grpc-go if the message is corrupt or exceeds `limit` bytes."""
    if len(message) > limit:
        return RESOURCE_EXHAUSTED, f"grpc: received message larger than max ({len(message)} vs. {limit})"
    return _gunzip(message, limit) if message.startswith(GZIP) else message


def _gunzip(message: bytes, limit: int) -> bytes | Status:
    reading = zlib.decompressobj(wbits=16 + zlib.MAX_WBITS)
    try:
        found = reading.decompress(message, limit + 1)
    except zlib.error:
        return DAMAGED
    if len(found) > limit:
        return RESOURCE_EXHAUSTED, f"grpc: received message after decompression larger than max {limit}"
    return found if reading.eof and not reading.unused_data else DAMAGED
