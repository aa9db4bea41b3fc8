"""Decide when to compact automatically and at which revision, following etcd's rules. `runner` performs the compaction.

* Periodic mode keeps the history of the last `period`. It compacts once per period, but at least once an hour. It
  samples the current revision ten times per compaction interval to determine which revision was current when the period
  began.
* Revision mode keeps the last `revisions` revisions and compacts every five minutes.
"""

from collections import deque
from typing import Protocol

from backstay.text.values import Revision

HOUR = 3600.0
REVISION_INTERVAL = 300.0
_SAMPLES_PER_INTERVAL = 10


class AutoCompaction(Protocol):
    """An automatic compaction policy."""

    def due(self, now: float, current: Revision) -> Revision | None:
        """Return the revision to compact at, or None if no compaction is due. This is called on every tick with the
        monotonic time.
        """
        ...

    def compacted(self, now: float, at: Revision) -> None:
        """Record that the compaction has completed or was no longer needed."""
        ...


class PeriodicCompaction:
    """A compaction policy that keeps the history of the last `period` seconds."""

    def __init__(self, period: float, now: float) -> None:
        self._interval = min(period, HOUR)
        self._pause = self._interval / _SAMPLES_PER_INTERVAL
        self._samples: deque[Revision] = deque(maxlen=int(period / self._pause) + 1)
        self._next_sample = now
        self._wait = period  # Wait a full period before the first compaction.
        self._last_success = now
        self._last_revision = Revision(0)

    def due(self, now: float, current: Revision) -> Revision | None:
        if now < self._next_sample:
            return None
        self._next_sample = now + self._pause
        oldest = self._samples[0] if self._samples else None
        self._samples.append(current)
        if oldest is None or now - self._last_success < self._wait or oldest == self._last_revision:
            return None
        self._wait = self._interval
        return oldest

    def compacted(self, now: float, at: Revision) -> None:
        self._last_success, self._last_revision = now, at


class RevisionCompaction:
    """A compaction policy that keeps the last `revisions` revisions."""

    def __init__(self, revisions: int, now: float) -> None:
        self._revisions = revisions
        self._next_check = now + REVISION_INTERVAL
        self._last_revision = Revision(0)

    def due(self, now: float, current: Revision) -> Revision | None:
        if now < self._next_check:
            return None
        self._next_check = now + REVISION_INTERVAL
        wanted = Revision(current - self._revisions)
        return wanted if wanted > 0 and wanted != self._last_revision else None

    def compacted(self, now: float, at: Revision) -> None:
        self._last_revision = at
