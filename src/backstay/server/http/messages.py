"""HTTP/1.1 request and response types for the handlers behind `HttpConnection`."""

import asyncio
import html
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import dataclass, replace
from http import HTTPStatus
from typing import Protocol

from backstay.server.calls.contract import Conn

Headers = Sequence[tuple[str, str]]

TEXT: Headers = (("Content-Type", "text/plain; charset=utf-8"),)
TEXT_AS_IS: Headers = (*TEXT, ("X-Content-Type-Options", "nosniff"))
JSON: Headers = (("Content-Type", "application/json"),)


@dataclass(frozen=True, slots=True)
class Response:
    """A complete HTTP response. The connection adds the `Date` and `Content-Length` headers."""

    status: int
    headers: Headers
    body: bytes


@dataclass(frozen=True, slots=True)
class Request:
    """An HTTP request line and headers. Header names are lower case, and `path` is percent-decoded and excludes the
    query string.
    """

    method: str
    target: str
    """The raw path and query string, as sent by the client."""
    path: str
    query: Mapping[str, Sequence[str]]
    headers: Mapping[str, str]
    conn: Conn

    def moved(self, old: str, new: str) -> Request:
        """Return a copy of this request with the path prefix `old` replaced by `new`."""
        return replace(self, path=new + self.path.removeprefix(old), target=new + self.target.removeprefix(old))


class Exchange(Protocol):
    """One HTTP request-response exchange, with streaming access to the request body and the response."""

    @property
    def request(self) -> Request:
        """The request line and headers."""
        ...

    @property
    def gone(self) -> asyncio.Event:
        """An event that is set when the client disconnects."""
        ...

    async def body(self, limit_bytes: int) -> bytes:
        """Read the entire body. Raises `TooLarge` if it exceeds `limit_bytes`, or `asyncio.CancelledError` if the
        client disconnects.
        """
        ...

    def pieces(self) -> AsyncIterator[bytes]:
        """Yield chunks of the request body as they arrive."""
        ...

    def respond(self, response: Response) -> None:
        """Send a complete response."""
        ...

    def begin(self, status: int, headers: Headers) -> None:
        """Start a streaming response of unknown length."""
        ...

    async def write(self, data: bytes) -> None:
        """Wait for the write buffer to drain, and then send `data`."""
        ...

    def end(self) -> None:
        """Finish the streaming response."""
        ...


class TooLarge(Exception):
    """Raised if the request body exceeds the size limit."""


def text(status: HTTPStatus, body: str, headers: Headers = TEXT_AS_IS) -> Response:
    """Build a plain-text response."""
    return Response(status, headers, body.encode())


def not_found() -> Response:
    """Build a 404 response with the same body as Go's HTTP server."""
    return text(HTTPStatus.NOT_FOUND, "404 page not found\n")


def only(method: str) -> Response:
    """Build a 405 response for a path that supports only `method`."""
    return text(HTTPStatus.METHOD_NOT_ALLOWED, "Method Not Allowed\n", (("Allow", method), *TEXT_AS_IS))


def moved(request: Request, target: str) -> Response:
    """Build a temporary redirect to `target`, with the same body as Go's HTTP server."""
    headers: Headers = (("Location", target),)
    if request.method not in ("GET", "HEAD"):
        return text(HTTPStatus.TEMPORARY_REDIRECT, "", headers)
    link = f'<a href="{html.escape(target)}">Temporary Redirect</a>.\n\n'
    return text(HTTPStatus.TEMPORARY_REDIRECT, link, (("Content-Type", "text/html; charset=utf-8"), *headers))
