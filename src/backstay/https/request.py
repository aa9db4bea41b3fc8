"""Sends a single HTTP request with a timeout and a response size limit. Uses the proxy from the environment and does
not follow redirects.
"""

import logging
import os
from collections.abc import Mapping
from contextlib import closing
from urllib.parse import urlsplit

from backstay.https.connection import HTTP_FAILURES, HttpResponse
from backstay.https.pools import Pool
from backstay.https.proxies import UnsupportedProxy, named_proxy, proxy_for, proxy_variables
from backstay.https.tls import client_context
from backstay.telemetry.log import log_request

_log = logging.getLogger(__name__)

TIMEOUT_SECONDS = 10.0
LARGEST_ANSWER = 1 << 20


class NoAnswer(Exception):
    """The request failed or timed out, or the response was too large. The message contains the reason."""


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
    """Send one request. CAs given in the file `authority` or in `authority_pem` are used instead of the system CAs.
    Raises `NoAnswer`.
    """
    parts = urlsplit(address)
    if parts.hostname is None:
        raise NoAnswer("the URL does not contain a host")
    variables = proxy_variables(environment)
    request = f"{method} to {parts.netloc.rpartition('@')[2]}"  # Do not log the path, which may contain a secret.
    try:
        proxy = named_proxy(address, variables) if proxy_for(address, variables) else ""
        tls = client_context(authority, authority_pem) if parts.scheme == "https" else None
        with closing(Pool(address, tls, proxy=proxy)) as pool, log_request(_log, request):
            response = pool.send(method, address, body, headers.items(), timeout=timeout, limit=LARGEST_ANSWER + 1)
            _log.log(
                logging.INFO if response.status >= 400 else logging.DEBUG, "%s: status %d", request, response.status
            )
    except UnsupportedProxy as problem:
        raise NoAnswer(str(problem)) from problem
    except HTTP_FAILURES as problem:
        raise NoAnswer(str(problem) or type(problem).__name__) from problem
    except ValueError:
        # Discard the original message, because it includes the invalid header, which may contain a token.
        raise NoAnswer("the URL or a header is invalid (for example, a token contains a line break)") from None
    if len(response.body) > LARGEST_ANSWER:
        raise NoAnswer("the response is too large")
    return response
