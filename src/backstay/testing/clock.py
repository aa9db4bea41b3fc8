"""A clock for tests. Only `sleep` moves its time, so a test never waits and can check every pause."""

from datetime import UTC, datetime, timedelta


class SteppingClock:
    """A clock that starts on a Friday evening. `naps` lists the seconds of each `sleep`."""

    def __init__(self, start: datetime = datetime(2026, 11, 27, 18, 30, tzinfo=UTC)) -> None:
        self._start = start
        self.elapsed = 0.0
        self.naps: list[float] = []

    def now(self) -> datetime:
        """The start time plus all naps."""
        return self._start + timedelta(seconds=self.elapsed)

    def monotonic(self) -> float:
        """The seconds since the start."""
        return self.elapsed

    def sleep(self, seconds: float) -> None:
        """Advance the time without waiting."""
        self.naps.append(seconds)
        self.elapsed += seconds
