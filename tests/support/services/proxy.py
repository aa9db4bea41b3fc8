"""A local HTTP, HTTPS or SOCKS5 proxy for tests, and the CA that issues its certificate."""

import contextlib
import select
import socket
import socketserver
import ssl
import threading
from collections.abc import Iterator

import trustme

AUTHORITY = trustme.CA()


def context_for(name: str) -> ssl.SSLContext:
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    AUTHORITY.issue_cert(name).configure_cert(context)
    return context


@contextlib.contextmanager
def proxy(scheme: str, port: int, requests: list[bytes]) -> Iterator[str]:
    """Run a proxy that forwards every connection to the local `port`, and yield its URL, including credentials."""

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            near = (
                context_for("127.0.0.1").wrap_socket(self.request, server_side=True)
                if scheme == "https"
                else self.request
            )
            answers = (
                (b"\5\2", b"\1\0", b"\5\0\0\1" + bytes(6)) if scheme == "socks5" else (b"HTTP/1.1 200 OK\r\n\r\n",)
            )
            for answer in answers:
                requests.append(near.recv(4096))
                near.sendall(answer)
            with near, socket.create_connection(("127.0.0.1", port)) as far, contextlib.suppress(OSError):
                while piece := (ready := select.select([near, far], [], [])[0][0]).recv(1 << 16):
                    (far if ready is near else near).sendall(piece)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as server:
        server.daemon_threads = True  # A client may keep its connection open.
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield f"{scheme}://ann:secret@127.0.0.1:{server.server_address[1]}"
        finally:
            server.shutdown()
            thread.join()
