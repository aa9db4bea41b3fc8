"""A wrapper for a connected socket with optional TLS. Both clients use it to encrypt and decrypt traffic.

TLS is performed in memory (`ssl.MemoryBIO`) because one thread reads from a connection while others write to it, which
Python's `SSLSocket` does not support.
"""

import socket
import threading
lazy import ssl

_RECORD_BYTES = 16384


class Wire:
    """A plaintext socket, for which `opened` and `sealed` return their input unchanged."""

    is_tls = False

    def __init__(self, plain: socket.socket) -> None:
        self.socket = plain

    def opened(self, data: bytes) -> bytes:
        """Decrypt `data` received from the socket. Raises `EOFError` if the peer has closed the TLS session."""
        return data

    def sealed(self, data: bytes) -> bytes:
        """Encrypt `data` for sending on the socket."""
        return data


class SecureWire(Wire):
    """A socket with TLS. Call `shake_hands` before using it."""

    is_tls = True

    def __init__(self, plain: socket.socket, context: ssl.SSLContext, server_name: str) -> None:
        super().__init__(plain)
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=server_name)
        self._lock = threading.Lock()

    def shake_hands(self) -> None:
        """Perform the TLS handshake. Raises `ssl.SSLError` or `OSError` on failure, or `EOFError` if the server closes
        the connection.
        """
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
                # Send the TLS alert so that the server knows why the handshake failed.
                self.socket.sendall(self._outgoing.read())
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
            return b"".join(pieces)  # The next call will detect the end of the stream again.
        raise EOFError("the server closed the connection")

    def sealed(self, data: bytes) -> bytes:
        with self._lock:
            view = memoryview(data)
            while view:
                view = view[self._tls.write(view) :]
            return self._outgoing.read()
