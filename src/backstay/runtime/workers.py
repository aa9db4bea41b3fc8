"""Runs work at several places at once, so that a place that fails or hangs does not stop the others.

`ThreadedWorkers` gives each place a thread, and waits for a limited time. A place that is not done by then has failed
for this run. Its thread continues, but does not delay the end of the process. That is safe because every write is
atomic.
"""

import logging
import operator
import queue
import threading
import time
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Protocol

from backstay import errors
from backstay.errors.known_values import with_known_values
from backstay.runtime.out_of_memory import is_out_of_memory, memory_error
from backstay.telemetry.log import describe_failure

_log = logging.getLogger(__name__)


CLUSTERS_AT_ONCE = 2
"""Threads help because storages wait, and signatures are checked without Python's global lock. More threads only
compete for that lock."""


class Workers(Protocol):
    """Runs jobs in parallel. In tests, another class runs them one after the other."""

    def work[Result](
        self, jobs: Mapping[str, Callable[[], Result]], seconds: float
    ) -> Mapping[str, Result | errors.BackstayError]:
        """Run `jobs`, for at most `seconds`. Returns the result or the error of each, in the same order. Raises nothing."""
        ...


class ThreadedWorkers:
    """Runs each job on its own thread."""

    def work[Result](
        self, jobs: Mapping[str, Callable[[], Result]], seconds: float
    ) -> Mapping[str, Result | errors.BackstayError]:
        done: queue.SimpleQueue[tuple[str, Result | errors.BackstayError]] = queue.SimpleQueue()

        def run(name: str, job: Callable[[], Result]) -> None:
            done.put((name, outcome(job)))

        for name, job in jobs.items():
            threading.Thread(
                target=run, args=(name, with_known_values(job)), name=f"backstay-copy-{name}", daemon=True
            ).start()
        end = time.monotonic() + seconds
        found: dict[str, Result | errors.BackstayError] = {}
        while len(found) < len(jobs):
            try:
                name, ended = done.get(timeout=max(end - time.monotonic(), 0))
            except queue.Empty:
                break
            found[name] = ended
        results = {name: found[name] if name in found else _late(name, seconds) for name in jobs}
        for name, result in results.items():
            if isinstance(result, errors.BackstayError):
                _log.info("%s failed: %s", name, describe_failure(result))
        return results


def of_all_clusters[Result](jobs: Iterable[Callable[[], Result]]) -> list[Result]:
    """Run one job for each cluster, two at a time. Returns the results in the same order, or raises the first error."""
    pool = ThreadPoolExecutor(CLUSTERS_AT_ONCE, thread_name_prefix="backstay-cluster")
    try:
        return list(pool.map(with_known_values(operator.call), jobs))
    finally:
        pool.shutdown(wait=False, cancel_futures=True)  # Ctrl-C does not wait for a storage that hangs


def unexpected(defect: Exception) -> errors.BackstayError:
    """Convert an unexpected exception into an error for the report, so that the run continues with the other copies."""
    problem = memory_error() if is_out_of_memory(defect) else errors.Unexpected(f"{type(defect).__name__}: {defect}")
    problem.__cause__ = defect
    return problem


def outcome[Result](job: Callable[[], Result]) -> Result | errors.BackstayError:
    """Run `job`. Returns its result or its error."""
    try:
        return job()
    except errors.BackstayError as problem:
        return problem
    except Exception as defect:
        return unexpected(defect)


def _late(name: str, seconds: float) -> errors.BackstayError:
    return errors.CopyLate(
        f"storage for {name} is too slow: writing or checking its backups took more than {seconds:.0f} seconds",
        where=name,
    )
