"""Measure stalls of the database thread so that a lease does not expire while its renewal is waiting to be read.

Any stall delays a tick, whether it is caused by a large request, a page fault or a paused machine.
"""

import math
from collections import deque

TICK_SECONDS = 0.1
CATCH_UP_TICKS = 20
"""The number of ticks for which a stall is still counted, which gives the server time to handle the delayed calls."""


class DelayMeter:
    """Measures how late recent ticks were, using a monotonic clock."""

    def __init__(self) -> None:
        self._last_tick = math.inf
        self._lateness: deque[float] = deque(maxlen=CATCH_UP_TICKS)

    def tick(self, now: float) -> None:
        """Record a tick."""
        self._lateness.append(self._late_by(now))
        self._last_tick = now

    def seconds(self, now: float) -> float:
        """Return the total delay of the recent ticks and the next tick, in seconds."""
        return sum(self._lateness) + self._late_by(now)

    def _late_by(self, now: float) -> float:
        return max(0.0, now - self._last_tick - TICK_SECONDS)
