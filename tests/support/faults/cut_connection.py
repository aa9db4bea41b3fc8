"""A plain HTTP proxy in front of a test API server. It kills the client with SIGKILL once the client exceeds a given
number of write requests.

    with CutConnection(plane.ports.api_server, authority) as proxy:
        proxy.run([sys.executable, "-m", "backstay", ...], writes=1)  # returns -9 if killed
"""

import contextlib
import http.client
import http.server
import ssl
import subprocess
import threading
from collections.abc import Sequence
from pathlib import Path
from types import TracebackType
from typing import Any, Self

COMMAND_SECONDS = 120.0
_READS = ("GET", "HEAD")


class CutConnection:
    """A loopback proxy that forwards requests and their headers to the API server, and kills the client when it exceeds
    a write limit.
    """

    def __init__(self, port: int, authority: Path) -> None:
        self._trust = ssl.create_default_context(cafile=str(authority))
        self._left = 0
        self._process: subprocess.Popen[str] | None = None
        self._lock = threading.Lock()
        proxy = self

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_GET(self) -> None:
                body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
                if not proxy._may_pass(self.command, self.path):
                    self.close_connection = True
                    return
                connection = http.client.HTTPSConnection("127.0.0.1", port, timeout=70, context=proxy._trust)
                headers = {name: value for name, value in self.headers.items() if name != "Host"}
                connection.request(self.command, self.path, body or None, headers)
                answer = connection.getresponse()
                text = answer.read()
                connection.close()
                with contextlib.suppress(BrokenPipeError, ConnectionResetError):  # The command may have been killed.
                    self.send_response(answer.status)
                    self.send_header("Content-Length", str(len(text)))
                    self.end_headers()
                    self.wfile.write(text)

            do_POST = do_PUT = do_PATCH = do_DELETE = do_GET

            def log_message(self, format: str, *arguments: Any) -> None:
                pass

        self._server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self._thread = threading.Thread(target=self._server.serve_forever, daemon=True)

    @property
    def address(self) -> str:
        return f"http://127.0.0.1:{self._server.server_port}"

    def run(self, command: Sequence[str], writes: int) -> int:
        """Run `command` and return its exit status. The command is killed if it sends more than `writes` write
        requests, not counting dry runs and access reviews.
        """
        with self._lock:
            self._left = writes
            self._process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self.said, _ = self._process.communicate(timeout=COMMAND_SECONDS)
        return self._process.returncode

    def _may_pass(self, method: str, path: str) -> bool:
        if method in _READS or "selfsubjectaccessreviews" in path or "dryRun=All" in path:
            return True
        with self._lock:
            self._left -= 1
            if self._left < 0 and self._process is not None:
                self._process.kill()
            return self._left >= 0

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, problem: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._server.shutdown()
        self._server.server_close()
        self._thread.join()
