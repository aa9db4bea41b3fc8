"""Measures how long the store's thread was held up, so that no lease expires while its renewal is waiting to be read.

The cause does not matter: a large request, a page fault, or a paused machine. Each of them makes a tick late.
"""

import math
from collections import deque

TICK_SECONDS = 0.1
CATCH_UP_TICKS = 20
"""A delay counts for this many more ticks. Meanwhile, the store handles the calls that had to wait."""


class DelayMeter:
    """How late the last ticks were, by a monotonic clock."""

    def __init__(self) -> None:
        self._last_tick = math.inf
        self._lateness: deque[float] = deque(maxlen=CATCH_UP_TICKS)

    def tick(self, now: float) -> None:
        """Record a tick."""
        self._lateness.append(self._late_by(now))
        self._last_tick = now

    def seconds(self, now: float) -> float:
        """By how much the last ticks and the next one are late, in total."""
        return sum(self._lateness) + self._late_by(now)

    def _late_by(self, now: float) -> float:
        return max(0.0, now - self._last_tick - TICK_SECONDS)
