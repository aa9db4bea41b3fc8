"""A connection to a server whose certificate is its own CA, which is the default of `openssl req -x509`.

obstore's TLS rejects such a certificate even if it is explicitly trusted; OpenSSL, Go and curl accept it. So obstore sends
plain HTTP to this relay on the loopback of this host, as to a proxy. The relay connects to the server with TLS, and
verifies it with the given certificate. It only forwards bytes. Another user of this host could reach the server through the relay,
but has no credentials for the server.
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
    """Whether one of the given certificates names the server at `address`, and is also a CA."""
    url = urlsplit(address)
    if url.scheme != "https" or not authority_pem:
        return False
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")  # CA bundles contain certificates that violate today's rules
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
    """Listens on a port of its own, from its creation until `close`."""

    def __init__(self, server: str, authority_pem: bytes, proxy: Proxy | None) -> None:
        self._proxy = proxy
        url = urlsplit(server)
        self._server = (url.hostname or "", url.port or 443)
        self._context = client_context(authority_pem=authority_pem.decode("ascii", "replace"), trust=Trust.NONE)
        self._listening = socket.create_server(("127.0.0.1", 0))
        self.address = f"http://127.0.0.1:{self._listening.getsockname()[1]}"
        threading.Thread(target=self._accept, name="backstay-relay", daemon=True).start()

    def close(self) -> None:
        """Accept no more connections. Open connections end when their clients close them."""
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
        """Forward both directions on one thread, because two threads must not use a TLS connection at once."""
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
    """Forward the data that has arrived on either side; returns whether the connection continues."""
    if client in ready:
        piece = client.recv(_PIECE)
        if not piece:
            return False
        server.settimeout(None)
        server.sendall(piece)
    # The server's side can be ready because of half a record or a session ticket; a blocking read could then wait forever.
    server.settimeout(0)
    with contextlib.suppress(ssl.SSLWantReadError):
        while piece := server.recv(_PIECE):
            client.sendall(piece)
        return False
    return True
