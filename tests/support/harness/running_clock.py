"""A fake clock for tests that wait for a process."""

from datetime import UTC, datetime


class RunningClock:
    """A fake clock that only advances when `sleep` is called."""

    def __init__(self) -> None:
        self.seconds = 0.0

    def now(self) -> datetime:
        return datetime.fromtimestamp(1_700_000_000 + self.seconds, UTC)

    def monotonic(self) -> float:
        return self.seconds

    def sleep(self, seconds: float) -> None:
        # Advance the clock by at least one second so that polling loops time out after few iterations. Each iteration
        # is expensive because it scans all processes on the machine.
        self.seconds += max(seconds, 1.0)
