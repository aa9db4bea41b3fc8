"""Clocks as parameters: code gets a `Clock` instead of reading the system's time, so that tests can set the time."""

from __future__ import annotations

import time
from datetime import UTC, datetime
from functools import cache
from pathlib import Path
from typing import Protocol

_BOOT = Path("/proc/sys/kernel/random/boot_id")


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
        time.sleep(seconds)


@cache
def boot_id() -> str:
    """Identifies the current boot of this machine: the same for all processes, also in containers; empty without /proc."""
    try:
        return _BOOT.read_text(encoding="ascii").strip()
    except OSError:
        return ""
