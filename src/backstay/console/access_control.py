"""Authorises console requests by checking the Host header, the HTTP method and a session cookie. The user obtains the
cookie by opening the login link that is printed in the terminal.

    GET /?token=kX3...      single-use link: sets the cookie and redirects to the same URL without the token
    GET /shop               returns the page if the cookie is present, otherwise 403 with a short message

Browsers send a cookie to every port on a host. To keep the cookie from other local servers, the console uses a random
subdomain of `localhost` that those servers do not know.

The Host header is checked to prevent DNS rebinding. The cookie is `SameSite=Strict`, so the browser does not send it
when the user follows a link from another site. In that case, the console shows a button that reopens the same URL.
"""

import re
import secrets
from collections.abc import Callable
from enum import Enum
from http import HTTPStatus

from backstay.console.urls import without
from backstay.server.http.messages import TEXT, Headers, Request, Response

COOKIE = "backstay-console"
TOKEN = "token"
_HOST = re.compile(r"(?P<name>127\.0\.0\.1|(?:[a-z0-9-]+\.)?localhost|\[::1\])(?P<port>:[0-9]{1,5})?", re.IGNORECASE)
_OTHER_HOST = (
    b"The console answers only to 127.0.0.1 and localhost. To open it on another computer, forward its port there: "
    b"ssh -N -L 23790:127.0.0.1:23790 USER@HOST, or kubectl port-forward POD 23790\n"
)
_METHODS = ("GET", "HEAD")

SAFETY: Headers = (
    (
        "Content-Security-Policy",
        "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; form-action 'self'; "
        "base-uri 'none'; frame-ancestors 'none'",
    ),
    ("Referrer-Policy", "no-referrer"),
    ("X-Content-Type-Options", "nosniff"),
    ("Cross-Origin-Resource-Policy", "same-origin"),
    ("Cache-Control", "no-store"),
)
"""The security headers sent with every response."""


class Visitor(Enum):
    """The authentication status of a request whose host and method are allowed."""

    KNOWN = "has the cookie"
    STRANGER = "has no cookie"
    FROM_ELSEWHERE = "followed a link on another site, so the browser may have held the cookie back"


class Guard:
    """Authorises console requests. Each token is valid once, after which `renewed` is called with the next token."""

    def __init__(self, renewed: Callable[[str], None]) -> None:
        self.token = secrets.token_urlsafe(24)
        self._renewed = renewed
        self._secret = secrets.token_urlsafe(32)
        self.host_name = f"{secrets.token_hex(8)}.localhost"

    def refusal(self, request: Request) -> Response | None:
        """Return an error response if the request's host or method is not allowed, or None otherwise."""
        if not _HOST.fullmatch(request.headers.get("host", "")):
            return Response(HTTPStatus.FORBIDDEN, TEXT, _OTHER_HOST)
        if request.method not in _METHODS:
            allowed = (("Allow", ", ".join(_METHODS)), *TEXT)
            return Response(HTTPStatus.METHOD_NOT_ALLOWED, allowed, b"The console only reads.\n")
        return None

    def admission(self, request: Request) -> Response | None:
        """Handle a login link. Return a redirect if it is a GET with a valid token or if the visitor is logged in.
        Return None for any other request.

        The session cookie is set only on the console's own host name, so a valid link with a different host name is
        first redirected to that name.
        """
        given = request.query.get(TOKEN)
        if given is None:
            return None
        target = ("Location", without(request, TOKEN))
        if request.method == "GET" and secrets.compare_digest(given[-1].encode(), self.token.encode()):
            if _host_of(request)["name"].lower() != self.host_name:
                return self.invitation(request)
            self.token = secrets.token_urlsafe(24)
            self._renewed(self.token)
            cookie = f"{COOKIE}={self._secret}; Path=/; HttpOnly; SameSite=Strict"
            return Response(HTTPStatus.SEE_OTHER, (target, ("Set-Cookie", cookie)), b"")
        return Response(HTTPStatus.SEE_OTHER, (target,), b"") if self.visitor(request) is Visitor.KNOWN else None

    def invitation(self, request: Request) -> Response:
        """Redirect to the same page on the console's own host name, with the current token in the URL. The request's
        port is kept because a tunnel may use a different port from the console's.
        """
        page = without(request, TOKEN)
        link = f"http://{self.host_name}{_host_of(request)['port'] or ''}{page}{'&' if '?' in page else '?'}{TOKEN}={self.token}"
        return Response(HTTPStatus.SEE_OTHER, (("Location", link),), b"")

    def visitor(self, request: Request) -> Visitor:
        """Classify a request by its cookie and by whether it came from another site."""
        for part in request.headers.get("cookie", "").split(";"):
            name, _, value = part.strip().partition("=")
            if name == COOKIE and secrets.compare_digest(value.encode(), self._secret.encode()):
                return Visitor.KNOWN
        site = request.headers.get("sec-fetch-site", "")
        return Visitor.FROM_ELSEWHERE if site in ("cross-site", "same-site") else Visitor.STRANGER


def _host_of(request: Request) -> re.Match[str]:
    host = _HOST.fullmatch(request.headers["host"])
    assert host is not None  # `Guard.refusal` has already validated the Host header.
    return host
