"""Connects to an API server through a proxy, as kubectl does: `http://` and `https://` with CONNECT, or `socks5://` (RFC 1928)."""

from __future__ import annotations

import contextlib
import select
import socket
import ssl
import threading
from collections.abc import Mapping
from urllib.parse import SplitResult, unquote, urlsplit

from backstay.https.proxies import named_proxy, proxy_at, request_tunnel
from backstay.https.tls import client_context

_PORTS = {"http": 80, "https": 443, "socks5": 1080, "socks5h": 1080}
_PIECE_BYTES = 1 << 16


def proxy_of(server: str, configured: str, environment: Mapping[str, str]) -> str:
    """The proxy for `server`: the `proxy-url` of the kubeconfig, or else that of the environment. Raises `ValueError`."""
    without_all = {name: value for name, value in environment.items() if name.lower() != "all_proxy"}  # Go ignores it
    named = configured or named_proxy(server, without_all)
    parts = urlsplit(named)
    if named and (parts.scheme not in _PORTS or not parts.hostname or parts.port == 0):
        raise ValueError("the address of the proxy must begin with http://, https:// or socks5://, and name a host")
    return named


def connect_through(proxy: str, host: str, port: int, seconds: float) -> socket.socket:
    """A connection to `host`, whose name the proxy resolves. Raises `OSError`."""
    parts = urlsplit(proxy)
    address = proxy_at(parts, _PORTS[parts.scheme])
    with contextlib.ExitStack() as on_failure:
        try:
            connection = on_failure.enter_context(socket.create_connection((address.host, address.port), seconds))
        except OSError as problem:
            raise ConnectionError(f"the proxy {address.host}:{address.port} does not answer: {problem}") from problem
        if parts.scheme == "https":
            connection = on_failure.enter_context(
                client_context().wrap_socket(connection, server_hostname=address.host)
            )
        if parts.scheme.startswith("socks5"):
            _request_socks(connection, parts, host, port)
        else:
            request_tunnel(connection, address, f"[{host}]:{port}" if ":" in host else f"{host}:{port}")
        on_failure.pop_all()
    return _relayed(connection, seconds) if isinstance(connection, ssl.SSLSocket) else connection


def _request_socks(connection: socket.socket, proxy: SplitResult, host: str, port: int) -> None:
    def counted(text: str) -> bytes:
        content = text.encode()[:255]
        return bytes([len(content)]) + content

    def answer(size: int) -> bytes:
        received = b""
        while len(received) < size:
            received += (piece := connection.recv(size - len(received)))
            if not piece:
                raise ConnectionAbortedError(f"the proxy {proxy.hostname} has closed the connection")
        return received

    connection.sendall(b"\x05\x01\x00" if proxy.username is None else b"\x05\x02\x00\x02")
    method = answer(2)[1]
    if method == 2:  # user name and password, RFC 1929
        connection.sendall(b"\x01" + counted(unquote(proxy.username or "")) + counted(unquote(proxy.password or "")))
        method = answer(2)[1]
    if method:
        raise ConnectionRefusedError(f"the proxy {proxy.hostname} does not accept the login")
    connection.sendall(b"\x05\x01\x00\x03" + counted(host) + port.to_bytes(2))
    _, status, _, address_type = answer(4)
    if status:
        raise ConnectionRefusedError(f"the proxy {proxy.hostname} answered with the SOCKS error {status}")
    answer(({1: 4, 4: 16}.get(address_type) or answer(1)[0]) + 2)


def _relayed(secured: ssl.SSLSocket, seconds: float) -> socket.socket:
    """A plain socket with the traffic of `secured`, because `ssl` cannot put one TLS connection inside another."""
    near, far = socket.socketpair()

    def relay() -> None:
        with secured, far, contextlib.suppress(OSError):  # the user of `near` sees the closed connection
            while True:
                for ready in [secured] if secured.pending() else select.select([secured, far], [], [])[0]:
                    if not (piece := ready.recv(_PIECE_BYTES)):
                        return
                    (far if ready is secured else secured).sendall(piece)

    threading.Thread(target=relay, name="proxy", daemon=True).start()
    near.settimeout(seconds)
    return near
