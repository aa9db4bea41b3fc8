"""Sends POST requests to a key management service. Plain HTTP is allowed only for loopback addresses."""

import json
import random
from collections.abc import Mapping
from typing import Any
from urllib.parse import urljoin, urlsplit

from backstay import errors
from backstay.https.connection import HttpResponse
from backstay.https.loopback import is_loopback
from backstay.https.request import NoAnswer, exchange
from backstay.runtime.clock import Clock

_PAUSES_SECONDS = (0.5, 1.0, 2.0, 4.0)
_BUSY = (412, 429, 500, 502, 503, 504)
"""The HTTP status codes that are retried. Vault returns 412 if a node has not yet replicated the latest data."""
_ELSEWHERE = (307, 308)
_NEXT_STEP = "specify the key service address as https://HOST:PORT"


def require_address(address: str, what: str) -> str:
    """Return `address` if it is safe to send keys and tokens to it. Otherwise raise `RecipientInvalid`."""
    try:
        parts = urlsplit(address)
        parts.port  # noqa: B018  # raises for an invalid port
    except ValueError as problem:
        raise errors.RecipientInvalid(
            f"invalid address for the key service `{what[:100]}`", why=str(problem), next_step=_NEXT_STEP
        ) from problem
    why = ""
    if parts.scheme not in ("http", "https") or not parts.hostname or parts.username is not None or parts.query:
        why = "the address must be a URL such as `https://vault.example.org:8200`"
    elif parts.scheme == "http" and not is_loopback(parts.hostname):
        why = "the address uses plain HTTP, so keys would be sent unencrypted"
    if why:
        raise errors.RecipientInvalid(
            f"invalid address for the key service `{what[:100]}`", why=why, next_step=_NEXT_STEP
        )
    return address.rstrip("/")


def post(
    address: str,
    body: bytes,
    headers: Mapping[str, str],
    clock: Clock,
    *,
    authority: str = "",
    environment: Mapping[str, str],
) -> HttpResponse:
    """POST `body`, retrying while the service is busy. `authority` is the path of a file with trusted CA certificates.

    A Vault standby node redirects to the active node, so one redirect is followed if its target passes
    `require_address`. Raise `KeyServiceFailed` if the service does not respond in time.
    """
    parts = urlsplit(address)

    def ask(url: str) -> HttpResponse:
        for pause in (*_PAUSES_SECONDS, 0):
            response = exchange("POST", url, body, headers, authority=authority, environment=environment)
            if response.status not in _BUSY or not pause:
                break
            clock.sleep(pause * random.uniform(0.5, 1))  # Add jitter so that hosts do not all retry at the same time.
        return response

    try:
        answer = ask(address)
        if answer.status not in _ELSEWHERE or "Location" not in answer.headers:
            return answer
        active = urlsplit(require_address(urljoin(address, answer.headers["Location"]), address))
        return ask(active.geturl())
    except NoAnswer as problem:
        raise unreachable(f"{parts.scheme}://{parts.netloc}", problem) from problem


def unreachable(where: str, problem: NoAnswer) -> errors.BackstayError:
    """Return the error for a key management service that did not respond."""
    return errors.KeyServiceFailed("the key service is not responding", where=where, why=str(problem))


def object_of(answer: HttpResponse) -> dict[str, Any] | None:
    """Parse a response body as a JSON object. Return an empty dict if the body is empty, or None if it is not a JSON object."""
    try:
        parsed = json.loads(answer.body or b"{}")
    except ValueError, RecursionError:
        return None
    return parsed if isinstance(parsed, dict) else None
