"""A request of HTTP/1.1 and its response, as types for the services behind `HttpConnection`."""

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
    """A complete response. The connection adds the headers Date and Content-Length."""

    status: int
    headers: Headers
    body: bytes


@dataclass(frozen=True, slots=True)
class Request:
    """A request's head. Header names are in lower case. `path` is decoded, and does not include the query."""

    method: str
    target: str
    """The path with the query, as the client has sent them."""
    path: str
    query: Mapping[str, Sequence[str]]
    headers: Mapping[str, str]
    conn: Conn

    def moved(self, old: str, new: str) -> Request:
        """A copy of this request whose path begins with `new` instead of `old`."""
        return replace(self, path=new + self.path.removeprefix(old), target=new + self.target.removeprefix(old))


class Exchange(Protocol):
    """A request, its body as it arrives, and the answer."""

    @property
    def request(self) -> Request:
        """The head of the request."""
        ...

    @property
    def gone(self) -> asyncio.Event:
        """Set when the client has disconnected."""
        ...

    async def body(self, limit_bytes: int) -> bytes:
        """The whole body. Raises `TooLarge`, or `asyncio.CancelledError` if the client has disconnected."""
        ...

    def pieces(self) -> AsyncIterator[bytes]:
        """The pieces of the body, as they arrive."""
        ...

    def respond(self, response: Response) -> None:
        """Send a complete response."""
        ...

    def begin(self, status: int, headers: Headers) -> None:
        """Begin a response of unknown length."""
        ...

    async def write(self, data: bytes) -> None:
        """Wait until the client has read most of the earlier data, then send `data`."""
        ...

    def end(self) -> None:
        """End the response."""
        ...


class TooLarge(Exception):
    """The body is larger than the limit."""


def text(status: HTTPStatus, body: str, headers: Headers = TEXT_AS_IS) -> Response:
    """A response with plain text."""
    return Response(status, headers, body.encode())


def not_found() -> Response:
    """The response for an unknown path, with the text of Go's server."""
    return text(HTTPStatus.NOT_FOUND, "404 page not found\n")


def only(method: str) -> Response:
    """The response for a path that supports only `method`."""
    return text(HTTPStatus.METHOD_NOT_ALLOWED, "Method Not Allowed\n", (("Allow", method), *TEXT_AS_IS))


def moved(request: Request, target: str) -> Response:
    """A redirect to another path, with the text of Go's server."""
    headers: Headers = (("Location", target),)
    if request.method not in ("GET", "HEAD"):
        return text(HTTPStatus.TEMPORARY_REDIRECT, "", headers)
    link = f'<a href="{html.escape(target)}">Temporary Redirect</a>.\n\n'
    return text(HTTPStatus.TEMPORARY_REDIRECT, link, (("Content-Type", "text/html; charset=utf-8"), *headers))
