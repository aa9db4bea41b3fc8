r"""Serve gRPC and HTTP/1.1 on the same port, with or without TLS.

The protocol is detected from the first bytes of a connection. If they are the HTTP/2 preface (`PRI * HTTP/2.0`), the
multiplexer proxies the connection to grpcio over an internal Unix socket, and `Http2Guard` validates the data from the
client. Any other connection is treated as HTTP/1.1 and handled by backstay's own HTTP server. With TLS, ALPN selects
HTTP/1.1 if the client offers it and `h2` otherwise. gRPC clients offer only `h2`.

    client --TCP[, TLS]--> multiplexer --unix socket--> grpcio
                             \--> HTTP/1.1: gateway, health, metrics

The gRPC handlers need the client's address and certificate. The multiplexer therefore binds its end of the internal
socket to a random name, which grpcio reports as the peer and `ProxiedClients` maps back to the client. Other processes
cannot find the internal socket (see `InnerSocket`), and calls from unknown names are rejected.

The multiplexer terminates TLS itself because grpcio cannot restrict TLS versions and cipher suites, check certificate
names and revocation lists before the first call, or share the port.
"""

import asyncio
import logging
import socket
from typing import Any

from backstay.server.calls.contract import Peer
from backstay.server.grpcio.http2_guard import Http2Guard
from backstay.server.grpcio.inner_socket import InnerSocket
from backstay.server.grpcio.proxied_clients import ProxiedClients
from backstay.server.listeners import timeouts
from backstay.server.listeners.frontend import HTTP2_LOG, HttpProtocol
from backstay.server.listeners.listener import Listener, Serves, TlsFiles
from backstay.server.listeners.sockets import SocketFile, bind
lazy from backstay.server.listeners.tls import ServerTls

PREFACE_BEGIN = b"PRI"
"""The start of the HTTP/2 connection preface. No HTTP/1.1 method begins with these letters."""
CLOSE_SECONDS = 1.0
"""How long a client has to read any remaining data when the server closes its connection."""
INNER_ATTEMPTS, INNER_PAUSE_SECONDS = 300, 0.01
"""Retry settings for connecting to the internal socket, which fails immediately while the listen backlog is full."""

_http2_log = logging.getLogger(HTTP2_LOG)


class Multiplexer:
    """A listener that serves gRPC and HTTP/1.1 on one address. `inner` is the socket on which grpcio listens."""

    def __init__(
        self,
        listener: Listener,
        clients: ProxiedClients,
        inner: InnerSocket,
        bound: socket.socket | None = None,
    ) -> None:
        self.listener = listener
        self.clients = clients
        self.inner = inner
        self.http: HttpProtocol | None = None
        """The protocol factory for HTTP/1.1 connections, set by `start`."""
        self.tls = _server_tls(listener.tls) if listener.tls is not None else None
        self.port = 0
        """The bound port, which may have been chosen by the operating system, or 0 for a Unix socket."""
        self.connections: set[asyncio.Transport] = set()
        self.is_hushed = False
        self._changed = asyncio.Event()
        self._bound = bound
        """The socket to listen on, if the caller has already opened it."""
        self._server: asyncio.Server | None = None
        self._name: SocketFile | None = None

    async def start(self, http: HttpProtocol) -> None:
        """Start listening, and pass HTTP/1.1 connections to `http`. Raises `ListeningFailed` on error."""
        self.http = http
        listening = self._bound or bind(self.listener)
        options: dict[str, Any] = {}
        if self.tls is not None:
            options = {
                "ssl": self.tls.context,
                "ssl_handshake_timeout": timeouts.HANDSHAKE_SECONDS,
                "ssl_shutdown_timeout": 1.0,
            }
        loop = asyncio.get_running_loop()
        if self.listener.unix_path:
            self._name = SocketFile(self.listener.unix_path)
            self._server = await loop.create_unix_server(
                lambda: ClientConnection(self), sock=listening, backlog=4096, **options
            )
        else:
            self.port = listening.getsockname()[1]
            self._server = await loop.create_server(
                lambda: ClientConnection(self), sock=listening, backlog=4096, **options
            )

    def refuse_new(self) -> None:
        """Stop listening."""
        if self._server is not None:
            if self._name is not None:
                self._name.remove()
            self._server.close()
            self._server = None

    def stop_reading(self) -> None:
        """Discard further gRPC data from clients, but continue to send responses."""
        self.is_hushed = True

    async def close(self) -> None:
        """Stop listening and close all connections, giving clients up to `CLOSE_SECONDS` to read their remaining responses."""
        self.refuse_new()
        for transport in list(self.connections):
            transport.close()
        late = asyncio.get_running_loop().call_later(CLOSE_SECONDS, self._abort)
        while self.connections:
            self._changed.clear()
            await self._changed.wait()
        late.cancel()

    def opened(self, transport: asyncio.Transport) -> None:
        """Start tracking a connection from a client or to grpcio."""
        self.connections.add(transport)

    def ended(self, transport: asyncio.Transport) -> None:
        """Stop tracking a connection that has been closed."""
        self.connections.discard(transport)
        self._changed.set()

    def _abort(self) -> None:
        for transport in list(self.connections):
            transport.abort()


class ClientConnection(asyncio.Protocol):
    """A client connection that detects the protocol and then forwards data to grpcio or to the HTTP/1.1 server."""

    def __init__(self, multiplexer: Multiplexer) -> None:
        self._multiplexer = multiplexer
        self._first = b""
        self._name = ""
        self._peer = Peer("")
        self._transport: asyncio.Transport | None = None
        self._inner: asyncio.Transport | None = None
        self._waiting: asyncio.TimerHandle | None = None
        self._joining: asyncio.Task[None] | None = None
        self._http: asyncio.Protocol | None = None
        self._guard = Http2Guard(_log_authority if _http2_log.isEnabledFor(logging.DEBUG) else None)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        peer: Peer | None = Peer(_address(transport))
        if self._multiplexer.tls is not None:
            certificate = transport.get_extra_info("ssl_object").getpeercert(binary_form=True)
            peer = self._multiplexer.tls.peer(_address(transport), certificate)
        if peer is None:
            transport.abort()
            return
        self._transport, self._peer = transport, peer
        self._multiplexer.opened(transport)
        self._wait(timeouts.SILENCE_SECONDS)

    def data_received(self, data: bytes) -> None:
        if self._inner is not None:
            if self._multiplexer.is_hushed:
                return
            if self._guard.allows(data):
                self._inner.write(data)
            else:
                self._refuse()
        elif self._http is not None:
            self._http.data_received(data)
        else:
            self._first += data
            self._decide()

    def eof_received(self) -> bool | None:
        if self._http is not None:
            return (
                self._http.eof_received() and self._multiplexer.tls is None
            )  # asyncio cannot half-close a TLS connection.
        if self._inner is None:
            return None
        if self._multiplexer.tls is not None:
            return None  # Returning None closes the client connection, and with it the connection to grpcio.
        self._inner.write_eof()
        return True

    def connection_lost(self, problem: Exception | None) -> None:
        self._stop_waiting()
        if self._transport is not None:
            self._multiplexer.ended(self._transport)
        self._multiplexer.clients.remove(self._name)
        if self._http is not None:
            self._http.connection_lost(problem)
        if self._inner is not None:
            self._inner.close()

    def pause_writing(self) -> None:
        if self._http is not None:
            self._http.pause_writing()
        elif self._inner is not None:
            self._inner.pause_reading()

    def resume_writing(self) -> None:
        if self._http is not None:
            self._http.resume_writing()
        elif self._inner is not None:
            self._inner.resume_reading()

    # --- the first bytes ---

    def _decide(self) -> None:
        assert self._transport is not None
        if len(self._first) < len(PREFACE_BEGIN):
            self._wait(timeouts.HANDSHAKE_SECONDS)
            return
        self._stop_waiting()
        serves = self._multiplexer.listener.serves
        if self._first.startswith(PREFACE_BEGIN):
            if Serves.GRPC not in serves:
                self._transport.abort()
                return
            self._transport.pause_reading()
            self._name, _ = self._multiplexer.clients.add(self._peer)
            self._joining = asyncio.get_running_loop().create_task(self._join())
        elif serves & (Serves.HTTP | Serves.METRICS):
            first, self._first = self._first, b""
            nameless = Peer(
                self._peer.address
            )  # As in etcd, the HTTP gateway ignores the common name in the client certificate.
            self._name, conn = self._multiplexer.clients.add(nameless)
            assert self._multiplexer.http is not None  # Set by `start`.
            self._http = self._multiplexer.http(conn, serves, self._peer, self._multiplexer.tls is not None)
            self._http.connection_made(self._transport)
            self._http.data_received(first)
        else:
            self._transport.abort()

    async def _join(self) -> None:
        outer = self._transport
        assert outer is not None
        try:
            inner = await _connected(self._name, self._multiplexer.inner.path)
        except OSError:
            outer.abort()
            return
        loop = asyncio.get_running_loop()
        transport, _ = await loop.create_unix_connection(lambda: _Inner(self._multiplexer, outer), sock=inner)
        if outer.is_closing():  # The client disconnected while the connection to grpcio was being established.
            transport.close()
            return
        self._inner = transport
        outer.resume_reading()
        first, self._first = self._first, b""
        self.data_received(first)

    def _refuse(self) -> None:
        assert self._transport is not None
        self._transport.abort()

    def _wait(self, seconds: float) -> None:
        self._stop_waiting()
        assert self._transport is not None
        self._waiting = asyncio.get_running_loop().call_later(seconds, self._transport.abort)

    def _stop_waiting(self) -> None:
        if self._waiting is not None:
            self._waiting.cancel()
            self._waiting = None


class _Inner(asyncio.Protocol):
    """The connection to grpcio, which forwards received data to the client."""

    def __init__(self, multiplexer: Multiplexer, outer: asyncio.Transport) -> None:
        self._multiplexer = multiplexer
        self._outer = outer
        self._transport: asyncio.Transport | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        self._multiplexer.opened(transport)

    def data_received(self, data: bytes) -> None:
        self._outer.write(data)

    def connection_lost(self, problem: Exception | None) -> None:
        if self._transport is not None:
            self._multiplexer.ended(self._transport)
        self._outer.close()

    def pause_writing(self) -> None:
        self._outer.pause_reading()

    def resume_writing(self) -> None:
        if not self._outer.is_closing():
            self._outer.resume_reading()


async def _connected(name: str, to: str) -> socket.socket:
    """Connect to grpcio from a socket bound to the abstract address `name`. Raises `OSError` if too many files are open
    or the listen backlog stays full.
    """
    inner = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        inner.setblocking(False)
        inner.bind(f"\0{name}")
        for attempt in range(INNER_ATTEMPTS):
            try:
                inner.connect(to)
                break
            except BlockingIOError:
                if attempt == INNER_ATTEMPTS - 1:
                    raise
                await asyncio.sleep(INNER_PAUSE_SECONDS)
    except BaseException:
        inner.close()
        raise
    return inner


def _server_tls(files: TlsFiles) -> ServerTls:
    return ServerTls(files)


def _log_authority(name: str) -> None:
    _http2_log.debug('http2: decoded hpack field header field ":authority" = "%s"', name)


def _address(transport: asyncio.Transport) -> str:
    name = transport.get_extra_info("peername")
    if not isinstance(name, tuple):
        return "@"  # etcd logs this address for Unix socket clients.
    host, port = name[:2]
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
