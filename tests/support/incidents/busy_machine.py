"""Prevents tests from failing when `doctor` correctly warns about latency because the test machine is busy. A separate
client measures read latency to confirm that etcd really was slow.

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
"""The causes that `doctor` can report because the test machine is busy."""
_KEY = b"health"
_PAUSE_SECONDS = 0.3
_STALL_SECONDS = 0.6
"""The read latency that counts as a stall. It is below doctor's one-second threshold, because a read can start partway
through a stall.
"""
_SLOW_SECONDS = 0.1
_MANY_SLOW, _SLOW_SHARE = 8, 0.05
"""The minimum number and fraction of slow requests that indicate a problem even if the median request is fast (see
docs/reference/health.md).
"""


def are_slow(seconds: Sequence[float]) -> bool:
    """Check whether the request latencies in `seconds` indicate that etcd is slow."""
    if sum(each >= _SLOW_SECONDS for each in seconds) >= max(_MANY_SLOW, _SLOW_SHARE * len(seconds)):
        return True
    return bool(seconds) and (max(seconds) >= _STALL_SECONDS or median(seconds) >= _SLOW_SECONDS)


class _Reads:
    """Measures read latency on all members. Reads are used because, unlike writes, they do not change the data or the WAL."""

    def __init__(self) -> None:
        self.is_over = threading.Event()
        self._answered: list[float] = []
        self._failed: list[tuple[float, float]] = []
        self._last_outage = 0.0

    @property
    def seconds(self) -> list[float]:
        """The read latencies in seconds. A failed read is only included if it began after the last outage, because
        earlier failures do not reflect the machine's load.
        """
        return [*self._answered, *(seconds for begun, seconds in self._failed if begun > self._last_outage)]

    def repeat(self, connect: Callable[[], Client]) -> None:
        while not self.is_over.wait(_PAUSE_SECONDS):
            try:
                with connect() as client:
                    # Do not time the first read, because a member that has just started waits for an election.
                    client.kv.range(_KEY)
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
    """Measure each member's read latency in the background while the block runs. `judged` uses the measurements to tell
    whether etcd really was slow when `doctor` reported a latency problem.
    """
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
    """Remove a latency-related diagnosis from the JSON report of `doctor` if the test's own reads were also slow, which
    indicates a busy test machine. Return the resulting report.
    """
    if report["cause"] not in DELAYS or not any(are_slow(reads.seconds) for reads in _open_blocks):
        return report
    others = [finding for finding in report.get("findings", ()) if finding["code"] not in DELAYS]
    return report | {"cause": "none", "decision": None, "next_command": "", "findings": others}
