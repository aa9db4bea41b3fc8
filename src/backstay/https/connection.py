"""Direct, single-use connections of `http.client`, for health checks and metrics.

An idle `run` and the probes of `doctor` use them, and importing urllib3 would add 40 ms of CPU time to each run. Requests that
may need a proxy use `request.py` or `pools.py`.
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
"""What a request raises if the server cannot be reached, or does not answer in HTTP."""


class HttpResponse(NamedTuple):
    """The answer."""

    status: int
    body: bytes
    headers: Mapping[str, str]


def http_connection(
    host: str, port: int | None, *, timeout: float, tls: ssl.SSLContext | None = None
) -> http.client.HTTPConnection:
    """Return a connection that is not open yet."""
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
    request = f"{method} to {connection.host}:{connection.port}"  # the target may be a secret
    with contextlib.closing(connection), log_request(_log, request):
        connection.request(method, target, body, headers or {})
        response = connection.getresponse()
        _log.log(logging.INFO if response.status >= 400 else logging.DEBUG, "%s: status %d", request, response.status)
        content = response.read(limit) if limit else b""  # even `read(0)` waits for the size of the first chunk
        return HttpResponse(response.status, content, dict(response.headers))
