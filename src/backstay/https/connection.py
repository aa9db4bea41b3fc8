"""Connections of `http.client`, straight to a server. `request.py` adds proxies and the choice of CAs."""

from __future__ import annotations

import contextlib
import http.client
import logging
import ssl
from collections.abc import Mapping
from typing import NamedTuple

from backstay.telemetry.log import log_request

_log = logging.getLogger(__name__)

HTTP_FAILURES = (OSError, http.client.HTTPException)
"""What a request raises if the server cannot be reached, or does not answer in HTTP."""


class HttpResponse(NamedTuple):
    """The answer."""

    status: int
    body: bytes
    location: str = ""  # the target of a redirect


def http_connection(
    host: str, port: int | None, *, timeout: float, tls: ssl.SSLContext | None = None, server_name: str = ""
) -> http.client.HTTPConnection:
    """A connection that is not open yet. With `server_name`, the certificate must have this name instead of `host`."""
    if tls is None:
        return http.client.HTTPConnection(host, port, timeout=timeout)
    if not server_name:
        return http.client.HTTPSConnection(host, port, timeout=timeout, context=tls)
    connection = _ServerNameConnection(host, port, timeout=timeout, context=tls)
    connection.server_name = server_name
    return connection


def send_once(
    connection: http.client.HTTPConnection,
    method: str,
    target: str,
    body: bytes | None = None,
    headers: Mapping[str, str] | None = None,
    *,
    limit: int,
) -> HttpResponse:
    """Send one request, read at most `limit` bytes of the response's body, and close the connection. Raises `HTTP_FAILURES`."""
    request = f"{method} to {connection.host}:{connection.port}"  # the target may be a secret
    with contextlib.closing(connection), log_request(_log, request):
        connection.request(method, target, body, headers or {})
        response = connection.getresponse()
        _log.log(logging.INFO if response.status >= 400 else logging.DEBUG, "%s: status %d", request, response.status)
        content = response.read(limit) if limit else b""  # even `read(0)` waits for the size of the first chunk
        return HttpResponse(response.status, content, response.headers.get("Location", ""))


class _ServerNameConnection(http.client.HTTPSConnection):
    """A connection to a server whose certificate has another name than its address."""

    server_name = ""

    def connect(self) -> None:
        http.client.HTTPConnection.connect(self)
        context: ssl.SSLContext = self._context  # type: ignore[attr-defined] # http.client has no other way to it
        self.sock = context.wrap_socket(self.sock, server_hostname=self.server_name)
