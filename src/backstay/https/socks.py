"""A SOCKS5 client (RFC 1928). urllib3's own SOCKS support requires PySocks, which was last released in 2019."""

import contextlib
import socket
from urllib.parse import SplitResult, unquote

import urllib3

_DEFAULT_PORT = 1080


def route_through_socks(pool: urllib3.HTTPConnectionPool, proxy: SplitResult) -> None:
    """Make `pool` open its connections through `proxy`, which also resolves the server's name."""

    class SocksConnection(pool.ConnectionCls):  # type: ignore[name-defined,misc]
        def _new_conn(self) -> socket.socket:  # `urllib3.contrib.socks` overrides the same hook.
            return _connect(proxy, self.host, self.port, self.timeout)

    pool.ConnectionCls = SocksConnection


def _connect(proxy: SplitResult, host: str, port: int, seconds: float) -> socket.socket:
    proxy_port = proxy.port or _DEFAULT_PORT
    with contextlib.ExitStack() as on_failure:
        try:
            connection = on_failure.enter_context(socket.create_connection((proxy.hostname, proxy_port), seconds))
        except OSError as problem:
            raise ConnectionError(
                f"cannot connect through the proxy {proxy.hostname}:{proxy_port}: {problem}"
            ) from problem
        _request_socks(connection, proxy, host, port)
        on_failure.pop_all()
    return connection


def _request_socks(connection: socket.socket, proxy: SplitResult, host: str, port: int) -> None:
    def counted(text: str) -> bytes:
        content = text.encode()[:255]
        return bytes([len(content)]) + content

    def answer(size: int) -> bytes:
        received = b""
        while len(received) < size:
            received += (piece := connection.recv(size - len(received)))
            if not piece:
                raise ConnectionAbortedError(f"the proxy {proxy.hostname} closed the connection")
        return received

    connection.sendall(b"\x05\x01\x00" if proxy.username is None else b"\x05\x02\x00\x02")
    method = answer(2)[1]
    if method == 2:  # Username/password authentication (RFC 1929).
        connection.sendall(b"\x01" + counted(unquote(proxy.username or "")) + counted(unquote(proxy.password or "")))
        method = answer(2)[1]
    if method:
        raise ConnectionRefusedError(f"authentication with the proxy {proxy.hostname} failed")
    connection.sendall(b"\x05\x01\x00\x03" + counted(host) + port.to_bytes(2))
    _, status, _, address_type = answer(4)
    if status:
        raise ConnectionRefusedError(f"the proxy {proxy.hostname} returned SOCKS error {status}")
    answer(({1: 4, 4: 16}.get(address_type) or answer(1)[0]) + 2)
