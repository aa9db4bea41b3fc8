"""Checks whether the local Kubernetes API server is ready, using the loopback address or its `--bind-address`.

Used by `recover` and `doctor`. No credentials are needed: kubeadm clusters allow anonymous access to `/readyz`, and a
401 or 403 response also shows that the server is running.
"""

import contextlib
import math
import re
from collections.abc import Mapping, Sequence
from http import HTTPStatus
from pathlib import Path

from backstay.https.connection import HTTP_FAILURES, HttpResponse, http_connection, send_once
from backstay.https.tls import Trust, client_context
from backstay.runtime.clock import Clock
from backstay.runtime.wait import poll

DEFAULT_PORT = 6443
LOOPBACK = "127.0.0.1"
_EVERYWHERE = ("", "0.0.0.0", "::")
ANSWER_SECONDS = 2.0
BUSY_SECONDS = 15.0
"""The timeout of kubeadm's readiness probe. A ready API server can respond slowly while its controllers are starting,
for example after a reboot.
"""

CLOSED = (401, 403)
"""The HTTP status codes with which a healthy API server rejects anonymous requests.

An API server that is starting also returns 403 until it has loaded its roles from etcd, so that status must persist for
`CLOSED_SECONDS`.
"""
CLOSED_SECONDS = 15.0

_REPORT_BYTES = 16 << 10
_FAILED_CHECK = re.compile(r"^\[-\]([\w/.-]+) failed", re.MULTILINE)


class Refusals:
    """Tracks how long `/readyz` has continuously returned 401 or 403."""

    def __init__(self) -> None:
        self._since = math.inf
        self._seconds = -math.inf

    def record(self, status: int | None, now: float) -> None:
        """Record a response status. `now` is a monotonic time in seconds."""
        self._since = min(self._since, now) if status in CLOSED else math.inf
        self._seconds = now - self._since

    @property
    def may_end(self) -> bool:
        """Whether the API server is rejecting requests but may still be starting."""
        return 0 <= self._seconds < CLOSED_SECONDS

    @property
    def have_lasted(self) -> bool:
        """Whether the API server has rejected requests for so long that there is no point in waiting."""
        return self._seconds >= CLOSED_SECONDS


def settled_readiness(port: int, address: str, clock: Clock, seconds: float = BUSY_SECONDS) -> int | None:
    """Return the HTTP status of `/readyz`, retrying a 403 for up to `CLOSED_SECONDS`. A 401 is not retried because it
    does not depend on roles being loaded.
    """
    status: int | None = None
    for _ in poll(clock, timeout=CLOSED_SECONDS):
        if (status := readiness(port, address, seconds)) != HTTPStatus.FORBIDDEN:
            break
    return status


def is_working(status: int | None) -> bool:
    """Check whether a status returned by `settled_readiness` indicates a working API server."""
    return status is not None and status < HTTPStatus.INTERNAL_SERVER_ERROR


def address_of(flags: Mapping[str, str]) -> str:
    """Return the address at which an API server with these flags is reachable from its own host."""
    bound = flags.get("bind-address", "")
    return LOOPBACK if bound in _EVERYWHERE else bound


def readiness(
    port: int, address: str = LOOPBACK, seconds: float = ANSWER_SECONDS, *, certificate: Path | None = None
) -> int | None:
    """Return the HTTP status of `/readyz` at a local address, or None if the request fails or times out.

    `certificate` is an optional client certificate, whose key must be next to it as NAME.key. It is ignored if it
    cannot be read.
    """
    response = _ask(port, address, seconds, certificate=certificate, limit=0)
    return response.status if response is not None else None


def failed_checks(port: int, address: str) -> tuple[str, ...]:
    """Return the names of the failed checks reported by `/readyz`, such as `etcd`. The result is empty if the request
    fails or times out.
    """
    response = _ask(port, address, ANSWER_SECONDS, certificate=None, limit=_REPORT_BYTES)
    return failed_checks_in(response.body.decode(errors="replace")) if response is not None else ()


def failed_checks_in(report: str) -> tuple[str, ...]:
    """Extract the names of the failed checks from a `/readyz` response body."""
    return tuple(_FAILED_CHECK.findall(report))


def describe_answer(status: int, failed: Sequence[str]) -> str:
    """Describe a `/readyz` response, including up to three of its failed checks."""
    checks = f": {', '.join(failed[:3])} failed" if failed else ""
    return f"/readyz returns HTTP status {status}{checks}"


def _ask(port: int, address: str, seconds: float, *, certificate: Path | None, limit: int) -> HttpResponse | None:
    context = client_context(trust=Trust.ANY)  # Only the server's health matters here, not its identity.
    if certificate is not None:
        with contextlib.suppress(OSError):
            context.load_cert_chain(certificate, certificate.with_suffix(".key"))
    connection = http_connection(address, port, timeout=seconds, tls=context)
    try:
        return send_once(connection, "GET", "/readyz", limit=limit)
    except HTTP_FAILURES:
        return None
