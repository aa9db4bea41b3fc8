"""A fake clock for tests. Time advances only through `sleep`, so tests do not wait and can check the duration of every sleep."""

from datetime import UTC, datetime, timedelta


class SteppingClock:
    """A fake clock that starts on a Friday evening by default. `naps` records the duration of each `sleep` call in seconds."""

    def __init__(self, start: datetime = datetime(2026, 11, 27, 18, 30, tzinfo=UTC)) -> None:
        self._start = start
        self.elapsed = 0.0
        self.naps: list[float] = []

    def now(self) -> datetime:
        """Return the start time plus the total time slept."""
        return self._start + timedelta(seconds=self.elapsed)

    def monotonic(self) -> float:
        """Return the simulated seconds elapsed since the start."""
        return self.elapsed

    def sleep(self, seconds: float) -> None:
        """Advance the clock without actually sleeping."""
        self.naps.append(seconds)
        self.elapsed += seconds
