"""An in-memory mock S3 server. Each test configures how it deviates from correct behaviour, to imitate real
S3-compatible servers.
"""

import http.server
import re
import ssl
import threading
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from pathlib import Path
from types import TracebackType
from typing import Self
from urllib.parse import parse_qs, unquote, urlsplit
from xml.sax.saxutils import escape

Refusal = tuple[int, str]
"""The HTTP status and S3 error code of an error response."""


class S3StandIn:
    """A mock S3 server with one bucket. The `refuse` hook can reject any request; it receives the method, path and
    lower-cased headers.
    """

    BUCKET = "backups"

    def __init__(
        self, refuse: Callable[[str, str, Mapping[str, str]], Refusal | None] = lambda method, path, headers: None,
        *, certificate: Path | None = None, key: Path | None = None,
    ) -> None:  # fmt: skip
        self.objects: dict[str, bytes] = {}
        self.asked: list[tuple[str, str, Mapping[str, str]]] = []
        stand_in = self

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            disable_nagle_algorithm = True

            def do_GET(self) -> None:
                headers = {name.lower(): value for name, value in self.headers.items()}
                body = self.rfile.read(int(headers.get("content-length") or 0))
                place = urlsplit(self.path)
                stand_in.asked.append((self.command, self.path, headers))
                refused = refuse(self.command, place.path, headers)
                if refused is not None:
                    status, code = refused
                    self._answer(
                        status, f"<Error><Code>{code}</Code><Message>no</Message></Error>".encode() if code else b""
                    )
                    return
                name = unquote(place.path).partition("/")[2].removeprefix(f"{stand_in.BUCKET}/")
                query = parse_qs(place.query, keep_blank_values=True)
                status, content = stand_in._answer(self.command, name, query, headers, body)
                part = re.fullmatch(r"bytes=(\d+)-(\d*)", headers.get("range", ""))
                if part and status == 200:
                    first, end = int(part[1]), min(int(part[2] or len(content)) + 1, len(content))
                    self._answer(206, content[first:end], f"bytes {first}-{end - 1}/{len(content)}")
                else:
                    self._answer(status, content)

            do_PUT = do_POST = do_HEAD = do_DELETE = do_GET

            def _answer(self, status: int, content: bytes, part: str = "") -> None:
                self.send_response(status)
                self.send_header("Content-Length", str(len(content)))
                self.send_header("ETag", '"1"')
                self.send_header("Last-Modified", "Wed, 25 Nov 2026 18:30:00 GMT")
                if part:
                    self.send_header("Content-Range", part)
                self.end_headers()
                if self.command != "HEAD":
                    self.wfile.write(content)

            def log_message(self, format: str, *arguments: object) -> None:
                """Suppress request logging."""

        self._server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self._server.handle_error = lambda request, address: None  # type: ignore[method-assign]  # a client may refuse the certificate
        self.scheme = "http"
        if certificate is not None:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificate, key)
            self._server.socket = context.wrap_socket(self._server.socket, server_side=True)
            self.scheme = "https"

    @property
    def endpoint(self) -> str:
        """The server's URL."""
        return f"{self.scheme}://127.0.0.1:{self._server.server_port}"

    def location(self, *more: str) -> str:
        """Return the repository URL for the test prefix in the bucket, with `more` as additional query parameters."""
        return "&".join((f"s3://{self.BUCKET}/pre?endpoint={self.endpoint}", *more))

    def __enter__(self) -> Self:
        threading.Thread(target=self._server.serve_forever, daemon=True).start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._server.shutdown()
        self._server.server_close()

    def _answer(
        self, method: str, name: str, query: Mapping[str, list[str]], headers: Mapping[str, str], body: bytes
    ) -> tuple[int, bytes]:
        if "object-lock" in query or "retention" in query:
            return 404, b"<Error><Code>ObjectLockConfigurationNotFoundError</Code></Error>"
        if "list-type" in query:
            return 200, self._listing(query.get("prefix", [""])[0])
        if "uploads" in query:  # Multipart uploads are supported, but only with a single part.
            return 200, b"<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>"
        if method != "PUT" and "uploadId" in query:
            return 200, b"<CompleteMultipartUploadResult><ETag>1</ETag></CompleteMultipartUploadResult>"
        if method == "PUT":
            if headers.get("if-none-match") == "*" and name in self.objects:
                return 412, b"<Error><Code>PreconditionFailed</Code></Error>"
            self.objects[name] = body
            return 200, b""
        if name not in self.objects:
            return 404, b"<Error><Code>NoSuchKey</Code></Error>"
        if method == "DELETE":
            del self.objects[name]
            return 204, b""
        return 200, self.objects[name]

    def _listing(self, prefix: str) -> bytes:
        now = f"{datetime(2026, 11, 25, tzinfo=UTC):%Y-%m-%dT%H:%M:%S.000Z}"
        found = "".join(
            f"<Contents><Key>{escape(name)}</Key><LastModified>{now}</LastModified><Size>{len(content)}</Size></Contents>"
            for name, content in sorted(self.objects.items())
            if name.startswith(prefix)
        )
        namespace = "http://s3.amazonaws.com/doc/2006-03-01/"
        return (
            f'<ListBucketResult xmlns="{namespace}"><IsTruncated>false</IsTruncated>{found}</ListBucketResult>'.encode()
        )
