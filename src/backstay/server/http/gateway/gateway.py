"""The JSON gateway, which translates HTTP requests under `/v3/` into the equivalent gRPC calls and returns the
responses as JSON.

    POST /v3/kv/range {"key":"YQ=="}          200 {"header":{...}, "kvs":[...], "count":"1"}
                                              400 {"code":3, "message":"etcdserver: key is not provided"}
    POST /v3/watch {"create_request":{...}}   200, then one {"result":{...}} line per message until disconnected

Converting a megabyte of JSON takes seconds in Python, so large messages are converted on a worker thread to avoid
blocking other clients.
"""

import asyncio
import re
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http import HTTPStatus

from backstay.server.calls import range_put_codec
from backstay.server.calls.call_counters import Traffic
from backstay.server.calls.contract import Reply, Status, StreamId, Token
from backstay.server.calls.inbox import Inbox
from backstay.server.calls.methods import CLIENT_STREAMS, STREAMS, Op
from backstay.server.calls.send_queue import Outgoing
from backstay.server.calls.status_codes import INVALID_ARGUMENT, RESOURCE_EXHAUSTED, UNIMPLEMENTED
from backstay.server.http.gateway import protojson
from backstay.server.http.gateway.paths import PREFIX, ROUTES, Route
from backstay.server.http.gateway.protojson import JsonError
from backstay.server.http.messages import JSON, Exchange, Request, Response, TooLarge
from backstay.server.identity import MemberIdentity

STATUSES = (
    HTTPStatus.OK,
    499,  # "Client Closed Request", a non-standard nginx status.
    HTTPStatus.INTERNAL_SERVER_ERROR,
    HTTPStatus.BAD_REQUEST,
    HTTPStatus.GATEWAY_TIMEOUT,
    HTTPStatus.NOT_FOUND,
    HTTPStatus.CONFLICT,
    HTTPStatus.FORBIDDEN,
    HTTPStatus.TOO_MANY_REQUESTS,
    HTTPStatus.BAD_REQUEST,
    HTTPStatus.CONFLICT,
    HTTPStatus.BAD_REQUEST,
    HTTPStatus.NOT_IMPLEMENTED,
    HTTPStatus.INTERNAL_SERVER_ERROR,
    HTTPStatus.SERVICE_UNAVAILABLE,
    HTTPStatus.INTERNAL_SERVER_ERROR,
    HTTPStatus.UNAUTHORIZED,
)
"""The HTTP status for each gRPC status code, indexed by that code."""

ANSWERED = (*JSON, ("Grpc-Metadata-Content-Type", "application/grpc"))

AT_ONCE_BYTES = 8 << 10
"""The message size above which JSON conversion runs on the worker thread."""

Deliver = Callable[[Reply], None]


class Gateway:
    """The HTTP handler for `/v3/`. `limit_bytes` is the maximum size of a protobuf-encoded message."""

    def __init__(self, inbox: Inbox, traffic: Traffic, identity: MemberIdentity, limit_bytes: int) -> None:
        self._inbox = inbox
        self._traffic = traffic
        self._identity = identity
        self._limit = limit_bytes
        self._body_limit = limit_bytes * 2
        """The size limit for a JSON message. It exceeds the protobuf limit because base64 adds a third and JSON
        includes field names.
        """
        self._worker = ThreadPoolExecutor(1, thread_name_prefix="json")

    async def serve(self, exchange: Exchange) -> None:
        """Handle a request whose path starts with `/v3/`."""
        request = exchange.request
        route = ROUTES.get(request.path.removeprefix(PREFIX))
        if route is None:
            exchange.respond(Response(HTTPStatus.NOT_FOUND, JSON, _error((5, "Not Found"))))
        elif request.method != "POST":
            exchange.respond(failure((UNIMPLEMENTED, "Method Not Allowed")))
        elif route.op in STREAMS:
            await self._stream(exchange, route)
        else:
            exchange.respond(await self._answer(exchange, route))

    # --- one response ---

    async def _answer(self, exchange: Exchange, route: Route) -> Response:
        body = await self._request(exchange, route)
        if isinstance(body, Response):
            return body
        if len(body) > self._limit:
            text = f"grpc: received message larger than max ({len(body)} vs. {self._limit})"
            return failure((RESOURCE_EXHAUSTED, text))
        self._traffic.started[route.op] += 1
        reply = await self._ask(exchange, route.op, body)
        if not isinstance(reply, bytes):
            self._traffic.refused(route.op, len(body), reply[0])
            return failure(reply)
        self._traffic.answered(route.op, len(body), len(reply))
        return Response(HTTPStatus.OK, ANSWERED, await self._long(_answer, route, reply))

    async def _request(self, exchange: Exchange, route: Route) -> bytes | Response:
        """Read the request body and convert it to protobuf, or return an error response if the body is invalid."""
        try:
            body = await exchange.body(self._body_limit)
            return await self._long(_asked, route, body)
        except TooLarge:
            return failure((RESOURCE_EXHAUSTED, f"the body is larger than {self._body_limit} bytes"))
        except JsonError as problem:
            return failure((INVALID_ARGUMENT, str(problem)))

    async def _long(self, work: Callable[[Route, bytes], bytes], route: Route, message: bytes) -> bytes:
        """Apply `work` to `message`, on the worker thread if the message is large."""
        if len(message) <= AT_ONCE_BYTES:
            return work(route, message)
        return await asyncio.get_running_loop().run_in_executor(self._worker, work, route, message)

    async def _ask(self, exchange: Exchange, op: Op, body: bytes) -> bytes | Status:
        waiting: asyncio.Future[Reply] = asyncio.get_running_loop().create_future()

        def deliver(reply: Reply) -> None:
            if not waiting.done():
                waiting.set_result(reply)

        conn, token = exchange.request.conn, token_of(exchange.request)
        call = None
        hot = range_put_codec.decode(op, body, conn, token)
        if hot is not None:
            self._inbox.put(hot, len(body), deliver)
        else:
            call = self._inbox.put_raw(op, conn, token, body, deliver)
        try:
            reply = await waiting
        except asyncio.CancelledError:
            if call is not None:
                self._inbox.abandon(call)
            raise
        return range_put_codec.encode_reply(self._identity, reply)

    # --- streams ---

    async def _stream(self, exchange: Exchange, route: Route) -> None:
        conn, token = exchange.request.conn, token_of(exchange.request)
        if route.op in CLIENT_STREAMS:
            await self._converse(exchange, route)
            return
        body = await self._request(exchange, route)
        if isinstance(body, Response):
            exchange.respond(body)
            return
        stream, outgoing = self._inbox.open(route.op, conn, token, body)
        await self._send(exchange, route, stream, outgoing)

    async def _converse(self, exchange: Exchange, route: Route) -> None:
        """Serve a bidirectional stream. An invalid first message returns an error, whereas etcd 3.7 does not respond to
        it at all.
        """
        messages = JsonStream(exchange.pieces(), self._body_limit)

        async def listen() -> bytes | None:
            text = await messages.next()
            return None if text is None else await self._long(_asked, route, text)

        try:
            first = await listen()
        except JsonError as problem:
            exchange.respond(failure((INVALID_ARGUMENT, str(problem))))
            return
        stream, outgoing = self._inbox.open(route.op, exchange.request.conn, token_of(exchange.request), b"")
        reading = asyncio.get_running_loop().create_task(self._read(listen, first, stream, outgoing))
        try:
            await self._send(exchange, route, stream, outgoing)
        finally:
            reading.cancel()
            with suppress(asyncio.CancelledError):
                await reading

    async def _read(
        self, listen: Callable[[], Awaitable[bytes | None]], first: bytes | None, stream: StreamId, outgoing: Outgoing
    ) -> None:
        message = first
        while message is not None:
            await self._inbox.room()
            await outgoing.room()
            self._inbox.event(Op.MESSAGE, stream, message)
            # Yield to the event loop so that the handler processes this message first. The backpressure check for the
            # next message then takes this message's response into account.
            await asyncio.sleep(0)
            try:
                message = await listen()
            except JsonError:
                break  # As in etcd, a malformed message closes the client's side of the stream.
        self._inbox.event(Op.HALF_CLOSE, stream)

    async def _send(self, exchange: Exchange, route: Route, stream: StreamId, outgoing: Outgoing) -> None:
        has_begun = False

        async def write(body: bytes) -> None:
            nonlocal has_begun
            if not has_begun:
                exchange.begin(HTTPStatus.OK, ANSWERED)
                has_begun = True
            await exchange.write(await self._long(_line, route, body))

        draining = asyncio.get_running_loop().create_task(outgoing.drain(write))
        leaving = asyncio.get_running_loop().create_task(exchange.gone.wait())
        try:
            await asyncio.wait((draining, leaving), return_when=asyncio.FIRST_COMPLETED)
            if not draining.done():
                return
            status = draining.result()
            if status[0] and not has_begun:
                exchange.respond(Response(_http_status(status), JSON, _error_line(status)))
            elif status[0]:
                await exchange.write(_error_line(status))
            elif not has_begun:
                exchange.begin(HTTPStatus.OK, ())
        finally:
            self._inbox.event(Op.CANCEL, stream)
            for task in (draining, leaving):
                task.cancel()


def _asked(route: Route, body: bytes) -> bytes:
    """Convert a request from JSON to protobuf. Raises `JsonError` if the request is invalid."""
    message = route.request()
    protojson.decode(body, message)
    return message.SerializeToString()


def _answer(route: Route, reply: bytes) -> bytes:
    return protojson.encode(route.response.FromString(reply)).encode()


def _line(route: Route, reply: bytes) -> bytes:
    return f'{{"result":{protojson.encode_compact(route.response.FromString(reply))}}}\n'.encode()


def token_of(request: Request) -> Token:
    """Return the auth token from the `Grpc-Metadata-Token` header, falling back to `Authorization`."""
    found = request.headers.get("grpc-metadata-token", request.headers.get("authorization"))
    return found.encode("latin-1") if found is not None else None


def failure(status: Status) -> Response:
    """Build the HTTP error response for a gRPC status."""
    return Response(_http_status(status), JSON, _error(status))


def _http_status(status: Status) -> int:
    code = status[0]
    return STATUSES[code] if 0 <= code < len(STATUSES) else HTTPStatus.INTERNAL_SERVER_ERROR


def _error(status: Status) -> bytes:
    return f'{{"code":{status[0]}, "message":{protojson.quoted(status[1])}}}'.encode()


def _error_line(status: Status) -> bytes:
    return f'{{"error":{{"code":{status[0]},"message":{protojson.quoted(status[1])}}}}}\n'.encode()


# --- streams of JSON ---
#
# Split the body of a streaming request into JSON values. The body arrives in chunks that may end in the middle of a
# value.
#
#     {"create_request":{"key":"YQ=="}}{"progress_request":{}}  {"cancel_reque
#                                     ^                       ^
#
# The end of each value is found by counting brackets, so each byte is scanned once even if a value spans many chunks.
# The values are then parsed by `protojson`.


_MARKS = re.compile(rb'\\.|["\[\]{}]', re.DOTALL)


class JsonStream:
    """A reader that splits a streamed request body into JSON values of at most `limit_bytes` each."""

    def __init__(self, pieces: AsyncIterator[bytes], limit_bytes: int) -> None:
        self._pieces = pieces
        self._limit = limit_bytes
        self._buffer = bytearray()
        self._ends: deque[int] = deque()
        """The lengths of the complete values in the buffer."""
        self._scanned = 0
        """The number of bytes already scanned in the last, incomplete value."""
        self._depth = 0
        self._is_text = False

    async def next(self) -> bytes | None:
        """Return the next JSON value, or None at the end of the body. Incomplete trailing data is returned as it is.
        Raises `JsonError` if the size limit is exceeded.
        """
        while not self._ends:
            piece = await anext(self._pieces, None)
            if piece is None:
                rest, self._buffer = bytes(self._buffer), bytearray()
                return rest if rest.strip() else None
            self._buffer += piece
            if len(self._buffer) > self._limit:
                raise JsonError("the message is too large")
            self._scan()
        end = self._ends.popleft()
        value = bytes(self._buffer[:end])
        del self._buffer[:end]
        return value

    def _scan(self) -> None:
        """Find value boundaries in the part of the buffer that has not been scanned yet."""
        begin, at = 0, self._scanned
        for found in _MARKS.finditer(self._buffer, self._scanned):
            mark, at = found[0], found.end()
            if mark == b'"':
                self._is_text = not self._is_text
            elif not self._is_text and len(mark) == 1:
                self._depth += 1 if mark in b"{[" else -1
                if self._depth <= 0:
                    self._depth = 0
                    self._ends.append(at - begin)
                    begin = at
        # The buffer ends in the middle of an escape sequence.
        is_half = at < len(self._buffer) and self._buffer.endswith(b"\\")
        self._scanned = len(self._buffer) - is_half - begin
