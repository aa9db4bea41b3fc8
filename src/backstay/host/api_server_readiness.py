"""Asks the API server of this machine whether it is ready: over loopback, or at its --bind-address.

recover and doctor use this module. The request needs no credentials: on a kubeadm cluster /readyz answers everyone, and
401 or 403 also show that the server runs.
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
"""The timeout of kubeadm's readiness probe. A ready API server answers late while its controllers start, as after a reboot."""

CLOSED = (401, 403)
"""The HTTP statuses with which a working API server refuses requests without credentials.

While it starts, an API server also refuses everybody until it has read its roles from etcd. So the answer must stay the same for
`CLOSED_SECONDS`.
"""
CLOSED_SECONDS = 15.0

_REPORT_BYTES = 16 << 10
_FAILED_CHECK = re.compile(r"^\[-\]([\w/.-]+) failed", re.MULTILINE)


class Refusals:
    """The latest answers of /readyz, as long as all of them are in `CLOSED`."""

    def __init__(self) -> None:
        self._since = math.inf
        self._seconds = -math.inf

    def record(self, status: int | None, now: float) -> None:
        """Add an answer. `now` is in seconds of a monotonic clock."""
        self._since = min(self._since, now) if status in CLOSED else math.inf
        self._seconds = now - self._since

    @property
    def may_end(self) -> bool:
        """Whether the server refuses, but may still be starting."""
        return 0 <= self._seconds < CLOSED_SECONDS

    @property
    def have_lasted(self) -> bool:
        """Whether the server has refused for so long that waiting is of no use."""
        return self._seconds >= CLOSED_SECONDS


def settled_readiness(port: int, address: str, clock: Clock, seconds: float = BUSY_SECONDS) -> int | None:
    """Like `readiness`, but a 403 counts only if it lasts. A 401 does not depend on roles, so waiting would not change it."""
    status: int | None = None
    for _ in poll(clock, timeout=CLOSED_SECONDS):
        if (status := readiness(port, address, seconds)) != HTTPStatus.FORBIDDEN:
            break
    return status


def is_working(status: int | None) -> bool:
    """Whether a result of `settled_readiness` shows an API server that works."""
    return status is not None and status < HTTPStatus.INTERNAL_SERVER_ERROR


def address_of(flags: Mapping[str, str]) -> str:
    """The address at which an API server with these flags can be reached from its own machine."""
    bound = flags.get("bind-address", "")
    return LOOPBACK if bound in _EVERYWHERE else bound


def readiness(
    port: int, address: str = LOOPBACK, seconds: float = ANSWER_SECONDS, *, certificate: Path | None = None
) -> int | None:
    """The HTTP status of /readyz at an address of this machine; None if there is no answer in time.

    `certificate` is a client certificate, with its key beside it as NAME.key. It is left out if it cannot be read.
    """
    response = _ask(port, address, seconds, certificate=certificate, limit=0)
    return response.status if response is not None else None


def failed_checks(port: int, address: str) -> tuple[str, ...]:
    """The names of the checks that /readyz reports as failed, such as `etcd`; none if it gives no such answer in time."""
    response = _ask(port, address, ANSWER_SECONDS, certificate=None, limit=_REPORT_BYTES)
    return failed_checks_in(response.body.decode(errors="replace")) if response is not None else ()


def failed_checks_in(report: str) -> tuple[str, ...]:
    """The names of the failed checks in an answer of /readyz."""
    return tuple(_FAILED_CHECK.findall(report))


def describe_answer(status: int, failed: Sequence[str]) -> str:
    """An answer of /readyz in words, with the first of its `failed` checks."""
    checks = f": {', '.join(failed[:3])} failed" if failed else ""
    return f"/readyz returns HTTP status {status}{checks}"


def _ask(port: int, address: str, seconds: float, *, certificate: Path | None, limit: int) -> HttpResponse | None:
    context = client_context(trust=Trust.ANY)  # this checks only whether the server runs, not its identity
    if certificate is not None:
        with contextlib.suppress(OSError):
            context.load_cert_chain(certificate, certificate.with_suffix(".key"))
    connection = http_connection(address, port, timeout=seconds, tls=context)
    try:
        return send_once(connection, "GET", "/readyz", limit=limit)
    except HTTP_FAILURES:
        return None
