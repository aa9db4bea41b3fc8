"""Open a connection to an endpoint: DNS lookup, TCP connection, TLS handshake and HTTP/2 preface.

Both clients use this module. A hostname may have several addresses, and a load balancer may route a connection to a
member that is down. Addresses are therefore tried in parallel, and a refused or immediately closed connection is
normally retried a few times. Like etcdctl 3.5 and later, the clients use the proxy in `HTTPS_PROXY`. If the proxy
cannot reach the member, they connect directly.
"""

import contextlib
import errno
import ipaddress
import os
import queue
import selectors
import socket
import sys
import threading
import time
from collections.abc import Sequence
from typing import Any
lazy import ssl

from backstay.etcd.connection_options import Endpoint
from backstay.etcd.http2.frames import ProtocolError
from backstay.etcd.http2.session import Session
from backstay.etcd.transport.tls_socket import SecureWire, Wire
from backstay.https.proxies import UnsupportedProxy, proxy_for, tunnel

NEXT_ADDRESS_SECONDS = 0.25
"""The delay before the next address of a hostname is tried in parallel (Happy Eyeballs, RFC 8305)."""
_PAUSES = (0.02, 0.05, 0.1, 0.2)
"""The delays between connection attempts, in seconds."""
_READ_BYTES = 65536

_Address = tuple[Any, ...]


class NoGreeting(Exception):
    """The server accepted the connection but did not complete the HTTP/2 handshake. `__cause__` holds the underlying error."""


def open_wire(
    endpoint: Endpoint, context: ssl.SSLContext | None, server_name: str, seconds: float, *, waits: bool = False
) -> tuple[Wire, Session]:
    """Connect to `endpoint` and complete the HTTP/2 handshake. Raises `OSError`, `ssl.SSLError` or `NoGreeting` on
    failure.

    Set `waits` for a member that has responded before and may be restarting. Failed attempts are then retried for up to
    `seconds`, except after a TLS or DNS error.

    A Python audit event is emitted before a TCP connection is opened, so that a test environment can block connections
    to outside addresses.
    """
    if not endpoint.is_unix:
        sys.audit("backstay.connect", endpoint.host, endpoint.port)
    ends = time.monotonic() + seconds
    pauses = iter(_PAUSES)
    while True:
        try:
            return _attempt(endpoint, context, server_name, ends)
        except ssl.SSLError, socket.gaierror:
            raise
        except (OSError, NoGreeting) as problem:
            pause = next(pauses, _PAUSES[-1] if waits else None)
            is_definite = isinstance(problem, OSError) and not waits and not _may_be_balanced(endpoint)
            if pause is None or is_definite or time.monotonic() + pause >= ends:
                raise
        time.sleep(pause)


def _may_be_balanced(endpoint: Endpoint) -> bool:
    """Check whether `endpoint` may be a load balancer, so that a retry could reach a different server. This is ruled
    out for Unix sockets and localhost, where a refused connection means that nothing is listening.
    """
    return not endpoint.is_unix and endpoint.host not in ("127.0.0.1", "::1", "localhost")


def _attempt(endpoint: Endpoint, context: ssl.SSLContext | None, server_name: str, ends: float) -> tuple[Wire, Session]:
    plain = _through_proxy(endpoint, ends) or connect(endpoint, max(0.001, ends - time.monotonic()))
    try:
        wire = Wire(plain) if context is None else SecureWire(plain, context, server_name)
        try:
            if isinstance(wire, SecureWire):
                wire.shake_hands()
            return wire, _greet(wire)
        except ssl.SSLError:
            raise
        except (OSError, EOFError, ProtocolError) as problem:
            raise NoGreeting(str(problem)) from problem
    except BaseException:
        plain.close()
        raise


def _through_proxy(endpoint: Endpoint, ends: float) -> socket.socket | None:
    """Connect through the proxy configured in the environment. Return `None` if there is no proxy or it cannot reach
    the endpoint.
    """
    if endpoint.is_unix:
        return None
    try:
        proxy = proxy_for(f"https://{endpoint.address}")
        return tunnel(proxy, endpoint.address, max(0.001, ends - time.monotonic()) / 2) if proxy is not None else None
    except OSError, UnsupportedProxy:
        return None


def _greet(wire: Wire) -> Session:
    session = Session()
    while not session.is_ready:
        wire.socket.sendall(wire.sealed(bytes(session.out)))
        session.out.clear()
        data = wire.socket.recv(_READ_BYTES)
        if not data:
            raise EOFError("the server closed the connection")
        session.receive(wire.opened(data))
    return session


def connect(endpoint: Endpoint, seconds: float) -> socket.socket:
    """Connect to `endpoint` and return a socket with a timeout of `seconds`. Raises `OSError` on failure."""
    if endpoint.is_unix:
        plain = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        plain.settimeout(seconds)
        try:
            plain.connect(os.fspath(endpoint.host))
        except OSError:
            plain.close()
            raise
        return plain
    begun = time.monotonic()
    plain = _first_to_accept(_addresses(endpoint, seconds), begun + seconds)
    plain.settimeout(seconds)
    plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return plain


def _addresses(endpoint: Endpoint, seconds: float) -> Sequence[_Address]:
    """Resolve the endpoint's hostname, giving up after `seconds` if the DNS server does not respond."""
    ask = (endpoint.host, endpoint.port, 0, socket.SOCK_STREAM)
    with contextlib.suppress(ValueError):
        ipaddress.ip_address(endpoint.host)
        return socket.getaddrinfo(*ask)
    answer: queue.SimpleQueue[Sequence[_Address] | OSError] = queue.SimpleQueue()

    def look_up() -> None:
        try:
            answer.put(socket.getaddrinfo(*ask))
        except OSError as problem:
            answer.put(problem)

    threading.Thread(target=look_up, name="backstay-name", daemon=True).start()
    try:
        found = answer.get(timeout=seconds)
    except queue.Empty:
        raise socket.gaierror(socket.EAI_AGAIN, "the DNS server is not responding") from None
    if isinstance(found, OSError):
        raise found
    return found


def _first_to_accept(addresses: Sequence[_Address], ends: float) -> socket.socket:
    """Return the first connection that succeeds. If an address fails or is slow to respond, the next address is tried
    in parallel.
    """
    untried, trying = list(reversed(addresses)), dict[int, socket.socket]()
    problem: OSError = TimeoutError("timed out")
    selector = new_selector()
    try:
        while (left := ends - time.monotonic()) > 0 and (untried or trying):
            if untried:
                try:
                    plain = _begin(untried.pop())
                except OSError as failure:
                    problem = failure
                    continue
                trying[plain.fileno()] = plain
                selector.register(plain, selectors.EVENT_WRITE)
            for ready, _event in selector.select(min(left, NEXT_ADDRESS_SECONDS) if untried else left):
                plain = trying.pop(ready.fd)
                selector.unregister(plain)
                code = plain.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
                if not code:
                    return plain
                plain.close()
                problem = OSError(code, os.strerror(code))
        raise TimeoutError("timed out") if trying else problem
    finally:
        for plain in trying.values():
            plain.close()


def new_selector() -> selectors.BaseSelector:
    """Return a selector that has no file descriptor and so does not need closing.

    `poll` is preferred. The fallback is `select`, because eventlet removes `poll` but patches `select`.
    """
    kind: type[selectors.BaseSelector] = getattr(selectors, "PollSelector", selectors.SelectSelector)
    return kind()


def _begin(address: _Address) -> socket.socket:
    """Start a non-blocking connection to `address` and return the socket."""
    family, kind, protocol, _, socket_address = address
    plain = socket.socket(family, kind, protocol)
    plain.setblocking(False)
    code = plain.connect_ex(socket_address)
    if code not in (0, errno.EINPROGRESS):
        plain.close()
        raise OSError(code, os.strerror(code))
    return plain
