"""A connected socket and its TLS encryption, if any. Both clients use this module to encrypt and decrypt.

TLS runs in memory (`ssl.MemoryBIO`), because one thread reads a connection while others write to it, and Python's own TLS
socket does not allow that.
"""

import socket
import threading
lazy import ssl

_RECORD_BYTES = 16384


class Wire:
    """A socket without TLS, so `opened` and `sealed` change nothing."""

    is_tls = False

    def __init__(self, plain: socket.socket) -> None:
        self.socket = plain

    def opened(self, data: bytes) -> bytes:
        """Decrypt `data` from the socket. Raises `EOFError` if `data` ends the connection."""
        return data

    def sealed(self, data: bytes) -> bytes:
        """Encrypt `data` for the socket."""
        return data


class SecureWire(Wire):
    """A socket with TLS. Call `shake_hands` first."""

    is_tls = True

    def __init__(self, plain: socket.socket, context: ssl.SSLContext, server_name: str) -> None:
        super().__init__(plain)
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=server_name)
        self._lock = threading.Lock()

    def shake_hands(self) -> None:
        """Make the TLS handshake. Raises `ssl.SSLError`, `OSError`, or `EOFError` if the server closes the connection."""
        while True:
            try:
                self._tls.do_handshake()
            except ssl.SSLWantReadError:
                self.socket.sendall(self._outgoing.read())
                data = self.socket.recv(_RECORD_BYTES)
                if not data:
                    raise EOFError("the server closed the connection during the handshake") from None
                self._incoming.write(data)
            except ssl.SSLError:
                self.socket.sendall(self._outgoing.read())  # the alert tells the server the reason
                raise
            else:
                return

    def opened(self, data: bytes) -> bytes:
        pieces = []
        with self._lock:
            self._incoming.write(data)
            try:
                while piece := self._tls.read(_RECORD_BYTES):
                    pieces.append(piece)
            except ssl.SSLWantReadError:
                return b"".join(pieces)
        if pieces:
            return b"".join(pieces)  # the next call finds the end again
        raise EOFError("the server closed the connection")

    def sealed(self, data: bytes) -> bytes:
        with self._lock:
            view = memoryview(data)
            while view:
                view = view[self._tls.write(view) :]
            return self._outgoing.read()
