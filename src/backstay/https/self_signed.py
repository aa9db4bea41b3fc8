"""A local relay for servers whose certificate is also its own CA, as created by `openssl req -x509` by default.

obstore's TLS library rejects these certificates even if they are explicitly trusted, although OpenSSL, Go and curl
accept them. obstore therefore sends plain HTTP to this loopback relay, using it as a proxy. The relay connects to the
server over TLS, verifies it against the given certificate, and forwards bytes unchanged. Other local users could reach
the server through the relay, but do not have credentials for it.
"""

import contextlib
import selectors
import socket
import ssl
import threading
import warnings
from urllib.parse import urlsplit

from cryptography import x509

from backstay.https.certificate_names import names_of
from backstay.https.proxies import Proxy, tunnel
from backstay.https.tls import Trust, client_context

CONNECT_SECONDS = 10.0
_PIECE = 1 << 18


def is_own_authority(authority_pem: bytes, address: str) -> bool:
    """Check whether one of the given certificates is both a CA and valid for the server at `address`."""
    url = urlsplit(address)
    if url.scheme != "https" or not authority_pem:
        return False
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")  # CA bundles contain certificates that do not conform to current standards.
        try:
            certificates = x509.load_pem_x509_certificates(authority_pem)
            host = url.hostname or ""
            fitting = {host, f"*.{host.partition('.')[2]}"}
            return any(_signs(certificate) and fitting & names_of(certificate) for certificate in certificates)
        except ValueError:
            return False


def _signs(certificate: x509.Certificate) -> bool:
    try:
        return certificate.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    except x509.ExtensionNotFound:
        return False


class Relay:
    """A TLS relay that listens on an ephemeral loopback port until `close` is called."""

    def __init__(self, server: str, authority_pem: bytes, proxy: Proxy | None) -> None:
        self._proxy = proxy
        url = urlsplit(server)
        self._server = (url.hostname or "", url.port or 443)
        self._context = client_context(authority_pem=authority_pem.decode("ascii", "replace"), trust=Trust.NONE)
        self._listening = socket.create_server(("127.0.0.1", 0))
        self.address = f"http://127.0.0.1:{self._listening.getsockname()[1]}"
        threading.Thread(target=self._accept, name="backstay-relay", daemon=True).start()

    def close(self) -> None:
        """Stop accepting connections. Existing connections stay open until their clients close them."""
        with contextlib.suppress(OSError):
            self._listening.shutdown(socket.SHUT_RDWR)
        self._listening.close()

    def _accept(self) -> None:
        while True:
            try:
                client, _ = self._listening.accept()
            except OSError:
                return
            threading.Thread(target=self._carry, args=(client,), name="backstay-relay", daemon=True).start()

    def _connect(self) -> socket.socket:
        if self._proxy is None:
            return socket.create_connection(self._server, timeout=CONNECT_SECONDS)
        host, port = self._server
        return tunnel(self._proxy, f"[{host}]:{port}" if ":" in host else f"{host}:{port}", CONNECT_SECONDS)

    def _carry(self, client: socket.socket) -> None:
        """Forward data in both directions on one thread, because a TLS connection must not be used by two threads at once."""
        with client, contextlib.suppress(OSError):
            plain = self._connect()
            for side in (client, plain):
                side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            with (
                self._context.wrap_socket(plain, server_hostname=self._server[0]) as server,
                selectors.DefaultSelector() as either,
            ):
                for side in (client, server):
                    either.register(side, selectors.EVENT_READ)
                while _carry_once(client, server, {key.fileobj for key, _ in either.select()}):
                    pass


def _carry_once(client: socket.socket, server: ssl.SSLSocket, ready: set[object]) -> bool:
    """Forward pending data in both directions. Return False once either side has closed the connection."""
    if client in ready:
        piece = client.recv(_PIECE)
        if not piece:
            return False
        server.settimeout(None)
        server.sendall(piece)
    # Use a non-blocking read, because the socket may be readable with only a partial TLS record or a session ticket. A
    # blocking read could then hang forever.
    server.settimeout(0)
    with contextlib.suppress(ssl.SSLWantReadError):
        while piece := server.recv(_PIECE):
            client.sendall(piece)
        return False
    return True
