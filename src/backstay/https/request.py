"""One request and its answer: bounded in time and size, without redirects, through the proxy that the environment names."""

from __future__ import annotations

import http.client
import os
import ssl
from collections.abc import Mapping
from urllib.parse import SplitResult, urlsplit

from backstay.https.connection import HTTP_FAILURES, HttpResponse, http_connection, send_once
from backstay.https.proxies import Proxy, UnsupportedProxy, proxy_for, proxy_variables
from backstay.https.tls import client_context

TIMEOUT_SECONDS = 10.0
LARGEST_ANSWER = 1 << 20


class NoAnswer(Exception):
    """No answer arrived in time, or the answer is too long; the text gives the reason."""


def exchange(
    method: str,
    address: str,
    body: bytes,
    headers: Mapping[str, str],
    *,
    authority: str = "",
    authority_pem: str = "",
    timeout: float = TIMEOUT_SECONDS,
    environment: Mapping[str, str] = os.environ,
) -> HttpResponse:
    """Send one request. The CAs in the file `authority` or in `authority_pem` replace the machine's CAs. Raises `NoAnswer`."""
    parts = urlsplit(address)
    if parts.hostname is None:
        raise NoAnswer("the address has no host")
    try:
        proxy = proxy_for(address, proxy_variables(environment))
        trusted = client_context(authority, authority_pem) if parts.scheme == "https" else None
        target = f"{parts.path or '/'}{f'?{parts.query}' if parts.query else ''}"
        if proxy is not None and trusted is None:  # a plain http request to a proxy has the complete URL
            target, headers = f"{parts.scheme}://{parts.netloc}{target}", {**headers, **proxy.headers}
        connection = _connection(parts, trusted, proxy, timeout)
        response = send_once(connection, method, target, body, headers, limit=LARGEST_ANSWER + 1)
    except UnsupportedProxy as problem:
        raise NoAnswer(str(problem)) from problem
    except HTTP_FAILURES as problem:
        raise NoAnswer(str(problem) or type(problem).__name__) from problem
    except ValueError:
        # `http.client` quotes a header that it cannot send, possibly a token, so its message is not passed on.
        raise NoAnswer("its address or a header, such as a token with a line break, cannot be sent") from None
    if len(response.body) > LARGEST_ANSWER:
        raise NoAnswer("the answer is too long")
    return response


def _connection(
    parts: SplitResult, trusted: ssl.SSLContext | None, proxy: Proxy | None, timeout: float
) -> http.client.HTTPConnection:
    """A connection that is not open yet."""
    host, port = (parts.hostname or "", parts.port) if proxy is None else (proxy.host, proxy.port)
    connection = http_connection(host, port, timeout=timeout, tls=trusted)
    if proxy is not None and trusted is not None:
        connection.set_tunnel(parts.hostname or "", parts.port or http.client.HTTPS_PORT, dict(proxy.headers))
    return connection
