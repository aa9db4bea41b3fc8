"""Direct, single-use `http.client` connections for health checks and metrics.

They are used by the probes in `doctor` and by scheduled runs that have nothing to do, because importing urllib3 would
add 40 ms of CPU time to each run. Requests that may need a proxy use `request.py` or `pools.py`.
"""

import contextlib
import http.client
import logging
import ssl
from collections.abc import Mapping
from typing import NamedTuple

from backstay.telemetry.log import log_request

_log = logging.getLogger(__name__)

HTTP_FAILURES = (OSError, http.client.HTTPException)
"""The exceptions raised if the server is unreachable or does not return a valid HTTP response."""


class HttpResponse(NamedTuple):
    """The status, body and headers of an HTTP response."""

    status: int
    body: bytes
    headers: Mapping[str, str]


def http_connection(
    host: str, port: int | None, *, timeout: float, tls: ssl.SSLContext | None = None
) -> http.client.HTTPConnection:
    """Create an HTTP or HTTPS connection without opening it."""
    if tls is None:
        return http.client.HTTPConnection(host, port, timeout=timeout)
    return http.client.HTTPSConnection(host, port, timeout=timeout, context=tls)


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
    # Do not log the request target, which may contain a secret.
    request = f"{method} to {connection.host}:{connection.port}"
    with contextlib.closing(connection), log_request(_log, request):
        connection.request(method, target, body, headers or {})
        response = connection.getresponse()
        _log.log(logging.INFO if response.status >= 400 else logging.DEBUG, "%s: status %d", request, response.status)
        # Even `read(0)` would block until the size of the first chunk arrives.
        content = response.read(limit) if limit else b""
        return HttpResponse(response.status, content, dict(response.headers))
