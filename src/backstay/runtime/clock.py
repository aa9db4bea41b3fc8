"""An injectable clock. Code takes a `Clock` instead of reading the system time, so that tests can control time."""

import math
import time
from collections.abc import Iterator
from datetime import UTC, datetime
from functools import cache
from pathlib import Path
from typing import Protocol

_BOOT = Path("/proc/sys/kernel/random/boot_id")
_SLICE_SECONDS = 0.25


class Clock(Protocol):
    """A source of wall-clock time for names and records and monotonic time for deadlines, with a method for sleeping."""

    def now(self) -> datetime:
        """Return the current wall-clock time in UTC."""
        ...

    def monotonic(self) -> float:
        """Return the value of a monotonic clock in seconds. Only differences are meaningful."""
        ...

    def sleep(self, seconds: float) -> None:
        """Sleep for the given number of seconds."""
        ...


class SystemClock:
    """A `Clock` that uses the system time."""

    def now(self) -> datetime:
        return datetime.now(UTC)

    def monotonic(self) -> float:
        return time.monotonic()

    def sleep(self, seconds: float) -> None:
        for part in slices(seconds):
            time.sleep(part)


def slices(seconds: float | None) -> Iterator[float]:
    """Split a wait of `seconds` (None for no limit) into short timeouts, yielding at least one.

    Python runs signal handlers only when the main thread wakes up. A signal does not wake it if it is delivered to
    another thread or arrives just before the wait, so long waits must be split.
    """
    ends = math.inf if seconds is None else time.monotonic() + seconds
    while (left := ends - time.monotonic()) > _SLICE_SECONDS:
        yield _SLICE_SECONDS
    yield max(left, 0.0)


@cache
def boot_id() -> str:
    """Return the ID of the current boot, which is the same for all processes, including those in containers. It is
    empty if /proc is unavailable.
    """
    try:
        return _BOOT.read_text(encoding="ascii").strip()
    except OSError:
        return ""
