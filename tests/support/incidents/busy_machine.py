"""A busy machine makes etcd slow, and then a warning of `doctor` is right. The test's own client decides that, and not doctor.

with timed_reads(plane.client):
    ...
    assert judged(report)["cause"] == "none"
"""

import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from statistics import median
from typing import Any

from backstay.errors import BackstayError, EndpointTls, EndpointUnreachable
from backstay.etcd.client import Client

DELAYS = (
    "slow-disk",
    "process-starved",
    "slow-network",
    "member-slow",
    "deadline-exceeded",
    "checks-unfinished",
    "unknown",
)
"""The causes that a busy machine can produce."""
_KEY = b"health"
_PAUSE_SECONDS = 0.3
_STALL_SECONDS = 0.6
"""doctor reports stalls of a second. A read that begins after the pause sees only the rest."""
_SLOW_SECONDS = 0.1
_MANY_SLOW, _SLOW_SHARE = 8, 0.05
"""So many slow requests are a symptom, although the usual one is quick (docs/reference/health.md)."""


def are_slow(seconds: Sequence[float]) -> bool:
    """Whether a client whose requests took so long has a reason to complain."""
    if sum(each >= _SLOW_SECONDS for each in seconds) >= max(_MANY_SLOW, _SLOW_SHARE * len(seconds)):
        return True
    return bool(seconds) and (max(seconds) >= _STALL_SECONDS or median(seconds) >= _SLOW_SECONDS)


class _Reads:
    """The times of the reads from all members. Unlike writes, they leave the data and the log as the test has made them."""

    def __init__(self) -> None:
        self.is_over = threading.Event()
        self._answered: list[float] = []
        self._failed: list[tuple[float, float]] = []
        self._last_outage = 0.0

    @property
    def seconds(self) -> list[float]:
        """A read that has failed while the test had stopped a member says nothing about the machine."""
        return [*self._answered, *(seconds for begun, seconds in self._failed if begun > self._last_outage)]

    def repeat(self, connect: Callable[[], Client]) -> None:
        while not self.is_over.wait(_PAUSE_SECONDS):
            try:
                with connect() as client:
                    client.kv.range(_KEY)  # a member that has just started waits for its election
                    while not self.is_over.wait(_PAUSE_SECONDS):
                        self._read(client)
            except BackstayError:
                self._last_outage = time.monotonic()

    def _read(self, client: Client) -> None:
        begun = time.monotonic()
        try:
            client.kv.range(_KEY)
        except EndpointUnreachable, EndpointTls:
            raise
        except BackstayError:
            self._failed.append((begun, time.monotonic() - begun))
        else:
            self._answered.append(time.monotonic() - begun)


_open_blocks: list[_Reads] = []


@contextmanager
def timed_reads(*members: Callable[[], Client]) -> Iterator[None]:
    """In this block, a client reads from each of the `members`, and `judged` knows its times."""
    reads = _Reads()
    for connect in members:
        threading.Thread(target=reads.repeat, args=(connect,), daemon=True).start()
    _open_blocks.append(reads)
    try:
        yield
    finally:
        _open_blocks.remove(reads)
        reads.is_over.set()


def judged(report: Any) -> Any:
    """The JSON of `doctor`, but without its cause if that is a delay which the test's client has met too."""
    if report["cause"] not in DELAYS or not any(are_slow(reads.seconds) for reads in _open_blocks):
        return report
    others = [finding for finding in report.get("findings", ()) if finding["code"] not in DELAYS]
    return report | {"cause": "none", "decision": None, "next_command": "", "findings": others}
