"""Clocks as parameters: code gets a `Clock` instead of reading the system's time, so that tests can set the time."""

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
    """Wall time for names and records, monotonic time for deadlines, and waiting."""

    def now(self) -> datetime:
        """The wall time, in UTC."""
        ...

    def monotonic(self) -> float:
        """Seconds of a clock that never goes back; only differences are meaningful."""
        ...

    def sleep(self, seconds: float) -> None:
        """Wait for `seconds`."""
        ...


class SystemClock:
    """The clock of this machine."""

    def now(self) -> datetime:
        return datetime.now(UTC)

    def monotonic(self) -> float:
        return time.monotonic()

    def sleep(self, seconds: float) -> None:
        for part in slices(seconds):
            time.sleep(part)


def slices(seconds: float | None) -> Iterator[float]:
    """The time limits for the parts of a wait of `seconds`, or without end for None. There is at least one part.

    Python runs a signal's handler only when the main thread wakes. A signal does not wake it if another thread gets the signal, or
    if the signal comes just before the wait. So nothing may wait long in one piece.
    """
    ends = math.inf if seconds is None else time.monotonic() + seconds
    while (left := ends - time.monotonic()) > _SLICE_SECONDS:
        yield _SLICE_SECONDS
    yield max(left, 0.0)


@cache
def boot_id() -> str:
    """Identifies the current boot of this machine: the same for all processes, also in containers; empty without /proc."""
    try:
        return _BOOT.read_text(encoding="ascii").strip()
    except OSError:
        return ""
