"""Work at several places for a simulation, whose clock is its own."""

from collections.abc import Callable, Mapping

from backstay import errors
from backstay.runtime.workers import outcome


class SequentialWorkers:
    """One after the other, however long that takes."""

    def work[Result](
        self, jobs: Mapping[str, Callable[[], Result]], seconds: float
    ) -> Mapping[str, Result | errors.BackstayError]:
        return {name: outcome(job) for name, job in jobs.items()}
