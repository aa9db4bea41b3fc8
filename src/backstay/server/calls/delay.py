"""Measure stalls of the database thread so that a lease does not expire while its renewal is waiting to be read.

Any stall delays a tick, whether it is caused by a large request, a page fault or a paused machine.
"""

import math
from collections import deque

TICK_SECONDS = 0.1
CATCH_UP_TICKS = 20
"""The number of ticks for which a stall continues to count towards the measured delay. This gives the server time to
handle the calls that queued up during the stall.
"""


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
        """Return how long the database thread has recently been stalled, in seconds. This is the cumulative delay of
        the recent ticks, including the next tick if it is already overdue.
        """
        return sum(self._lateness) + self._late_by(now)

    def _late_by(self, now: float) -> float:
        return max(0.0, now - self._last_tick - TICK_SECONDS)
