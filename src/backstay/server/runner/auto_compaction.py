"""Decides when to compact automatically, and at which revision, by etcd's rules. `runner` then compacts.

periodic   keeps the history of the last `period`. It compacts after each period, but at least once per hour. To know
           which revision was the newest when the period began, it notes the current revision ten times per compaction
revision   keeps the last `revisions` revisions, and compacts every five minutes
"""

from collections import deque
from typing import Protocol

from backstay.text.values import Revision

HOUR = 3600.0
REVISION_INTERVAL = 300.0
_SAMPLES_PER_INTERVAL = 10


class AutoCompaction(Protocol):
    """A mode of automatic compaction."""

    def due(self, now: float, current: Revision) -> Revision | None:
        """The revision to compact at, or None if no compaction is due. Called at every tick with the time of a monotonic clock."""
        ...

    def compacted(self, now: float, at: Revision) -> None:
        """Note that the compaction was done, or was no longer necessary."""
        ...


class PeriodicCompaction:
    """Keeps the history of the last `period` seconds."""

    def __init__(self, period: float, now: float) -> None:
        self._interval = min(period, HOUR)
        self._pause = self._interval / _SAMPLES_PER_INTERVAL
        self._samples: deque[Revision] = deque(maxlen=int(period / self._pause) + 1)
        self._next_sample = now
        self._wait = period  # the first compaction comes after a whole period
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
    """Keeps the last `revisions` revisions."""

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
