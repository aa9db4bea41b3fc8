"""A sequential replacement for concurrent workers, for simulations that use their own clock."""

from collections.abc import Callable, Mapping

from backstay import errors
from backstay.runtime.workers import outcome


class SequentialWorkers:
    """Runs jobs sequentially and ignores the timeout."""

    def work[Result](
        self, jobs: Mapping[str, Callable[[], Result]], seconds: float
    ) -> Mapping[str, Result | errors.BackstayError]:
        return {name: outcome(job) for name, job in jobs.items()}
