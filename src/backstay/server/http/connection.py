"""An HTTP/1.1 server connection that handles requests one at a time.

The h11 library implements the protocol. This module manages the socket, size limits and timeouts, and passes each
request to a `Serve` callback. Once a request has started, its headers must arrive within `HEAD_SECONDS`. Pipelined
requests stay in the socket buffer until the current request has been handled.
"""

import asyncio
import http.client
import logging
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable
from email.utils import formatdate
from http import HTTPStatus
from urllib.parse import parse_qs, unquote

import h11

from backstay.server.calls.contract import Conn
from backstay.server.http.messages import TEXT, Exchange, Headers, Request, Response, TooLarge

HEAD_LIMIT_BYTES = 64 << 10
HEAD_SECONDS = 10.0
IDLE_SECONDS = 300.0
AHEAD_BYTES = 64 << 10
"""The amount of buffered request body, in bytes, at which the connection stops reading from the socket."""
UNWANTED_BYTES = 256 << 10
"""The maximum number of body bytes to discard after an early response before closing the connection. Go's HTTP server
uses the same limit.
"""
PARAMETERS = 64
LARGEST_CHUNK = 2**64 - 1
"""The maximum size of an HTTP chunk. Without this limit, h11 would accept a size of 20 hexadecimal digits and wait for
that many bytes.
"""

Serve = Callable[[Exchange], Awaitable[None]]

_log = logging.getLogger(__name__)


class HttpConnection(asyncio.Protocol):
    """An HTTP/1.1 connection that passes each request to `serve`."""

    def __init__(self, serve: Serve, conn: Conn) -> None:
        self._serve = serve
        self._conn = conn
        self._h11 = h11.Connection(h11.SERVER, max_incomplete_event_size=HEAD_LIMIT_BYTES)
        self._transport: asyncio.Transport | None = None
        self._current: _Exchange | None = None
        self._task: asyncio.Task[None] | None = None
        self._deadline: asyncio.TimerHandle | None = None
        self._head_has_begun = True
        """Whether the header timeout for the current request has started. Receiving more header data does not extend
        the timeout.
        """
        self._unwanted = 0
        """The number of request body bytes received after the response was sent."""
        self._is_paused = False
        self._drained: asyncio.Event = asyncio.Event()
        self._drained.set()

    # --- the socket ---

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        self._expect(HEAD_SECONDS)

    def data_received(self, data: bytes) -> None:
        try:
            self._h11.receive_data(data)
        except h11.RemoteProtocolError as problem:  # Data was received after EOF.
            self._refuse(problem)
            return
        self._advance()

    def eof_received(self) -> bool:
        exchange = self._current
        if exchange is None:
            return False
        try:
            self._h11.receive_data(b"")
        except h11.RemoteProtocolError:
            return False
        self._advance()
        # The client may have closed only its sending side and still be waiting for the response. Marking it as
        # disconnected is safe because this stops only a streaming response, and any other response is still sent.
        exchange.disconnected()
        return (
            self._current is exchange and self._transport is not None and self._transport.can_write_eof()
        )  # TLS connections cannot be half-closed.

    def connection_lost(self, problem: Exception | None) -> None:
        self._expect(None)
        self._drained.set()
        if self._current is not None:
            self._current.disconnected()
        if self._task is not None:
            self._task.cancel()

    def pause_writing(self) -> None:
        self._drained.clear()

    def resume_writing(self) -> None:
        self._drained.set()

    # --- requests ---

    @property
    def _awaits_rest(self) -> bool:
        """Whether the response has been sent while the client is still sending the request body."""
        return self._current is None and self._h11.our_state is h11.DONE and self._h11.their_state is h11.SEND_BODY

    @property
    def _announced_chunk(self) -> int:
        """The remaining size of the chunk being received. h11 does not expose this publicly."""
        reader = getattr(self._h11, "_reader", None)
        return int(getattr(reader, "_bytes_in_chunk", 0))

    def _advance(self) -> None:
        """Process h11 events until more data is needed or the request body buffer is full."""
        if self._awaits_rest:
            self._discard_rest()
            return
        while True:
            if self._current is not None and self._current.is_full:
                self._pause(True)
                return
            try:
                event = self._h11.next_event()
            except h11.RemoteProtocolError as problem:
                self._refuse(problem)
                return
            if event is h11.NEED_DATA:
                if self._announced_chunk > LARGEST_CHUNK:
                    self._refuse(h11.RemoteProtocolError("the chunk is too large"))
                    return
                self._pause(False)
                if self._current is None and not self._head_has_begun:
                    self._head_has_begun = bool(self._h11.trailing_data[0])
                    self._expect(HEAD_SECONDS if self._head_has_begun else IDLE_SECONDS)
                return
            if event is h11.PAUSED or isinstance(event, h11.ConnectionClosed):
                self._pause(self._current is not None and event is h11.PAUSED)
                if isinstance(event, h11.ConnectionClosed) and self._current is None:
                    self._close()
                return
            if isinstance(event, h11.Request):
                self._begin(event)
            elif isinstance(event, h11.Data) and self._current is not None:
                self._current.feed(bytes(event.data))
            elif isinstance(event, h11.EndOfMessage) and self._current is not None:
                self._current.complete()

    def _begin(self, event: h11.Request) -> None:
        self._expect(None)
        self._head_has_begun = False
        try:
            request = _request(event, self._conn)
        except ValueError as problem:
            self._refuse(h11.RemoteProtocolError(str(problem)))
            return
        self._current = _Exchange(self, request)
        self._task = asyncio.get_running_loop().create_task(self._answer(self._current))

    async def _answer(self, exchange: _Exchange) -> None:
        try:
            await self._serve(exchange)
            if self._h11.our_state is h11.SEND_BODY:
                exchange.end()
        except asyncio.CancelledError:
            raise
        except Exception:
            _log.exception("failed to handle an HTTP request: %s %s", exchange.request.method, exchange.request.path)
            if self._h11.our_state is h11.SEND_RESPONSE:
                body = b"Internal Server Error\n"
                exchange.respond(Response(HTTPStatus.INTERNAL_SERVER_ERROR, TEXT, body))
        finally:
            self._current = self._task = None
        self._next()

    def _next(self) -> None:
        """Start the next request after a response has been sent, or close the connection if it cannot be reused."""
        if self._transport is None or self._transport.is_closing():
            return
        if self._awaits_rest:
            self._unwanted = 0
            self._expect(HEAD_SECONDS)
            self._discard_rest()
            return
        if self._h11.our_state is h11.DONE and self._h11.their_state is h11.DONE:
            try:
                self._h11.start_next_cycle()
            except h11.LocalProtocolError:
                self._close()
                return
            self._advance()
            return
        self._close()

    def _discard_rest(self) -> None:
        """Discard the rest of the request body after an early response so that the connection can be reused.

        The connection is closed if the remaining body is too large or arrives too slowly.
        """
        while self._h11.their_state is h11.SEND_BODY:
            try:
                event = self._h11.next_event()
            except h11.RemoteProtocolError:
                self._close()
                return
            if event is h11.NEED_DATA:
                self._pause(False)
                return
            if isinstance(event, h11.Data):
                self._unwanted += len(event.data)
            if self._unwanted > UNWANTED_BYTES:
                self._close()
                return
        self._next()

    def _refuse(self, problem: h11.RemoteProtocolError) -> None:
        """Close the connection after a protocol violation, sending an error response first unless a request is being
        handled or a response has already begun.
        """
        if self._h11.our_state in (h11.IDLE, h11.SEND_RESPONSE) and self._current is None:
            status = HTTPStatus(problem.error_status_hint)
            body = f"{status.value} {status.phrase}".encode()
            self.send(
                h11.Response(status_code=status, headers=_headers(TEXT, len(body), close=True), reason=status.phrase)
            )
            self.send(h11.Data(data=body))
            self.send(h11.EndOfMessage())
        self._close()

    def send(self, *events: h11.Event) -> None:
        """Serialise h11 events and send them in a single write."""
        if self._transport is None or self._transport.is_closing():
            return
        data = b"".join(self._h11.send(event) or b"" for event in events)
        if data:
            self._transport.write(data)

    async def drained(self) -> None:
        """Wait until the socket's write buffer has drained."""
        await self._drained.wait()

    @property
    def awaits_continue(self) -> bool:
        """Whether the client has sent `Expect: 100-continue` and is waiting for the interim response before sending the body."""
        return self._h11.they_are_waiting_for_100_continue

    def read_more(self) -> None:
        """Resume reading from the socket after the handler has consumed part of the request body."""
        if self._is_paused:
            self._advance()

    def _pause(self, paused: bool) -> None:
        if self._transport is not None and paused is not self._is_paused and not self._transport.is_closing():
            (self._transport.pause_reading if paused else self._transport.resume_reading)()
            self._is_paused = paused

    def _close(self) -> None:
        if self._transport is not None:
            self._transport.close()

    def _expect(self, seconds: float | None) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
            self._deadline = None
        if seconds is not None:
            self._deadline = asyncio.get_running_loop().call_later(seconds, self._close)


class _Exchange:
    """The implementation of `Exchange` for one request on an `HttpConnection`."""

    def __init__(self, connection: HttpConnection, request: Request) -> None:
        self.request = request
        self.gone = asyncio.Event()
        self._connection = connection
        self._pieces: deque[bytes] = deque()
        self._size = 0
        self._is_complete = False
        self._arrived = asyncio.Event()

    @property
    def is_full(self) -> bool:
        """Whether at least `AHEAD_BYTES` of the request body are buffered."""
        return self._size >= AHEAD_BYTES

    def feed(self, data: bytes) -> None:
        """Append data to the request body buffer."""
        self._pieces.append(data)
        self._size += len(data)
        self._arrived.set()

    def complete(self) -> None:
        """Mark the request body as complete."""
        self._is_complete = True
        self._arrived.set()

    def disconnected(self) -> None:
        """Mark the client as disconnected."""
        self.gone.set()
        self._arrived.set()

    async def pieces(self) -> AsyncIterator[bytes]:
        if self._connection.awaits_continue:
            self._connection.send(h11.InformationalResponse(status_code=100, headers=[], reason="Continue"))
        while True:
            while self._pieces:
                piece = self._pieces.popleft()
                self._size -= len(piece)
                self._connection.read_more()
                yield piece
            if self._is_complete or self.gone.is_set():
                return
            self._arrived.clear()
            await self._arrived.wait()

    async def body(self, limit_bytes: int) -> bytes:
        found: list[bytes] = []
        size = 0
        async for piece in self.pieces():
            size += len(piece)
            if size > limit_bytes:
                raise TooLarge
            found.append(piece)
        if not self._is_complete:
            raise asyncio.CancelledError  # The client disconnected before sending the whole body.
        return b"".join(found)

    def respond(self, response: Response) -> None:
        # A client that is still waiting for `100 Continue` may or may not send the body. The start of the next request
        # is therefore ambiguous, so close the connection.
        headers = _headers(response.headers, len(response.body), close=self._connection.awaits_continue)
        status = response.status
        head = h11.Response(status_code=status, headers=headers, reason=_phrase(status))
        has_body = response.body and self.request.method != "HEAD"
        body = (h11.Data(data=response.body),) if has_body else ()
        self._connection.send(head, *body, h11.EndOfMessage())

    def begin(self, status: int, headers: Headers) -> None:
        self._connection.send(h11.Response(status_code=status, headers=_headers(headers, None), reason=_phrase(status)))

    async def write(self, data: bytes) -> None:
        await self._connection.drained()
        self._connection.send(h11.Data(data=data))

    def end(self) -> None:
        self._connection.send(h11.EndOfMessage())


def _request(event: h11.Request, conn: Conn) -> Request:
    """Build a `Request` from an h11 event. Raises `ValueError` for ambiguous headers, which could be a request
    smuggling attack.
    """
    if {b"content-length", b"transfer-encoding"} <= {name for name, _ in event.headers}:
        raise ValueError("Content-Length and Transfer-Encoding cannot be used together")  # RFC 9112, section 6.1
    target = event.target.decode("ascii")
    if target.startswith(("http://", "https://")):
        target = "/" + target.split("://", 1)[1].partition("/")[2]
    path, _, query = target.partition("?")
    return Request(
        event.method.decode("ascii"),
        target,
        unquote(path),
        parse_qs(query, keep_blank_values=True, max_num_fields=PARAMETERS),
        {name.decode("ascii"): value.decode("latin-1") for name, value in event.headers},
        conn,
    )


def _phrase(status: int) -> str:
    return http.client.responses.get(status, f"status code {status}")


def _headers(headers: Headers, length: int | None, *, close: bool = False) -> list[tuple[str, str]]:
    found = [*headers, ("Date", formatdate(usegmt=True))]
    if length is not None:
        found.append(("Content-Length", str(length)))
    if close:
        found.append(("Connection", "close"))
    return found
