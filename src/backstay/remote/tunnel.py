"""Lets a joining host reach members that accept clients only on their loopback address, as in k0s.

    joining host: a loopback port  ->  its session  ->  the caller  ->  the member's session  ->  the member's etcd

    {"stream": ID, "host": NAME, "data": BASE64}      empty data opens a stream; null closes it

NAME is the receiving host, which the caller replaces with the sending host when it relays the frame. The caller only
forwards bytes, so TLS and client certificates work end to end, and no host opens a port to the network.
"""

import base64
import contextlib
import secrets
import socket
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from backstay import errors
from backstay.etcd.connection_options import Endpoint
from backstay.https.loopback import is_loopback

FRAME = b'{"stream"'
"""The prefix that identifies a line as a tunnel frame."""
_PIECE_BYTES = 1 << 16
_CONNECT_SECONDS = 3.0


def needs_tunnel(url: str, peer_urls: Sequence[str]) -> bool:
    """Check whether a tunnel is needed because `url` is a loopback address on another machine. `peer_urls` are the peer
    URLs of the host that needs to connect.
    """
    return is_loopback(Endpoint.parse(url).host) and not all(is_loopback(Endpoint.parse(own).host) for own in peer_urls)


class Tunnel:
    """One host's end of a tunnel. Other hosts can connect only to `target`, and cannot connect at all while it is None."""

    def __init__(self, send: Callable[..., None]) -> None:
        self.target: Endpoint | None = None
        self._send = send
        self._streams: dict[str, socket.socket] = {}

    @contextlib.contextmanager
    def listen(self, host: str, at: Endpoint) -> Iterator[str]:
        """Listen at `at` and yield a URL that forwards to etcd on `host`. Port 0 selects any free port. Raises
        `HostRefused` if the port cannot be opened.
        """
        try:
            server = socket.create_server(
                (at.host, at.port), family=socket.AF_INET6 if ":" in at.host else socket.AF_INET
            )
        except OSError as problem:
            raise errors.HostRefused(
                f"cannot listen on {at.address}, which is needed for a tunnel to {host} while the member joins the cluster",
                why=str(problem.strerror),
                next_step="rerun the command when that port is free",
            ) from problem
        with server:
            _start(self._accept, server, host)
            try:
                yield str(replace(at, port=server.getsockname()[1]))
            finally:
                _shut_down(server)

    def receive(self, frame: Mapping[str, Any]) -> None:
        """Handle a frame from another host."""
        stream, data = frame["stream"], frame["data"]
        if data == "":
            self._connect(stream, frame["host"])
        elif (connection := self._streams.get(stream)) is None:
            return
        elif data is None:
            _shut_down(connection)
        else:
            with contextlib.suppress(OSError):  # `_forward` notifies the other end when the connection closes.
                connection.sendall(base64.b64decode(data))

    def _accept(self, server: socket.socket, host: str) -> None:
        with contextlib.suppress(OSError):  # The loop ends with an `OSError` when `listen` shuts down the socket.
            while True:
                stream = secrets.token_hex(8)
                self._streams[stream], _ = server.accept()
                self._send(stream=stream, host=host, data="")
                _start(self._forward, stream, host)

    def _connect(self, stream: str, host: str) -> None:
        with contextlib.suppress(OSError):
            if self.target is not None:
                self._streams[stream] = socket.create_connection((self.target.host, self.target.port), _CONNECT_SECONDS)
                self._streams[stream].settimeout(None)
                _start(self._forward, stream, host)
                return
        self._send(stream=stream, host=host, data=None)

    def _forward(self, stream: str, host: str) -> None:
        with self._streams[stream] as connection, contextlib.suppress(OSError):
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while piece := connection.recv(_PIECE_BYTES):
                self._send(stream=stream, host=host, data=base64.b64encode(piece).decode())
        del self._streams[stream]
        self._send(stream=stream, host=host, data=None)


def _start(work: Callable[..., None], *arguments: object) -> None:
    threading.Thread(target=work, args=arguments, name="backstay-tunnel", daemon=True).start()


def _shut_down(connection: socket.socket) -> None:
    """Shut down the socket. Unlike `close`, this wakes any thread that is blocked on it."""
    with contextlib.suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)
