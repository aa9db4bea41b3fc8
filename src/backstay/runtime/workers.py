"""Run jobs for several destinations concurrently so that one that fails or hangs does not block the others.

`ThreadedWorkers` starts a thread for each destination and waits until a timeout. A job that has not finished by then is
treated as failed. Its thread keeps running but does not delay process exit, which is safe because every write is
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
"""The number of clusters processed concurrently. Threads help because storage I/O and signature verification release
the GIL, but more threads would only contend for it.
"""


class Workers(Protocol):
    """Runs jobs in parallel. Tests use a sequential implementation."""

    def work[Result](
        self, jobs: Mapping[str, Callable[[], Result]], seconds: float
    ) -> Mapping[str, Result | errors.BackstayError]:
        """Run `jobs` for at most `seconds` and return each job's result or error, in the same order. This method does
        not raise.
        """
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
    """Run one job per cluster, two at a time. Return the results in order, or raise the first error."""
    pool = ThreadPoolExecutor(CLUSTERS_AT_ONCE, thread_name_prefix="backstay-cluster")
    try:
        return list(pool.map(with_known_values(operator.call), jobs))
    finally:
        pool.shutdown(wait=False, cancel_futures=True)  # Do not wait, so that Ctrl-C is not blocked by hung storage.


def unexpected(defect: Exception) -> errors.BackstayError:
    """Convert an unexpected exception into a reportable error so that work can continue on the other destinations."""
    problem = memory_error() if is_out_of_memory(defect) else errors.Unexpected(f"{type(defect).__name__}: {defect}")
    problem.__cause__ = defect
    return problem


def outcome[Result](job: Callable[[], Result]) -> Result | errors.BackstayError:
    """Run `job` and return its result, or its error instead of raising it."""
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
