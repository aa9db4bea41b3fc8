"""One request and its answer: bounded in time and size, without redirects, through the proxy that the environment names."""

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
        raise NoAnswer("the URL does not contain a host")
    variables = proxy_variables(environment)
    request = f"{method} to {parts.netloc.rpartition('@')[2]}"  # the path may be a secret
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
        # The message quotes the header that cannot be sent, which may be a token.
        raise NoAnswer("the URL or a header is invalid (for example, a token contains a line break)") from None
    if len(response.body) > LARGEST_ANSWER:
        raise NoAnswer("the response is too large")
    return response
