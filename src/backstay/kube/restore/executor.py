"""Execute a restore plan in the order given by `schedule`, writing eight objects at a time.

Writes are attempted in rounds until all succeed or there is no further progress. A temporary failure, such as an
unavailable webhook or a quota that has not been calculated yet, is retried in the next round. A rejected object is
retried only after other objects have been written, because it may depend on one of them. The restore does not wait for
rejected objects.
"""

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from backstay.kube.restore.blocked_steps import waiting_text
from backstay.kube.restore.object_writer import Writer
from backstay.kube.restore.schedule import Schedule, Task
from backstay.kube.restore.steps import Cause, Plan
from backstay.kube.restore.write_failures import NotYet, Refused, WriteFailure

THREADS = 8
_PAUSE_SECONDS = 1.0


def carry_out(
    plan: Plan,
    writer: Writer,
    *,
    wait_seconds: float,
    pause: Callable[[float], None] = time.sleep,
    now: Callable[[], float] = time.monotonic,
) -> bool:
    """Write all objects in the plan, giving up if no write succeeds for `wait_seconds`.

    Steps that fail have their `problem` attribute set. Return True if some of the failures are temporary, so that
    rerunning the restore may succeed.
    """
    pool = ThreadPoolExecutor(THREADS)
    rounds, moved = _Rounds(Schedule(plan.attempted), writer, pool), now()
    try:
        while True:
            if rounds.run():
                moved = now()
            elif not rounds.is_waiting or now() - moved >= wait_seconds:
                return rounds.is_waiting
            else:
                pause(_PAUSE_SECONDS)
    finally:
        pool.shutdown(cancel_futures=True)


class _Rounds:
    def __init__(self, schedule: Schedule, writer: Writer, pool: ThreadPoolExecutor) -> None:
        self._schedule, self._writer, self._pool = schedule, writer, pool
        self._done: set[Task] = set()
        self._failures: dict[Task, WriteFailure] = {}
        self._has_written = False

    @property
    def is_waiting(self) -> bool:
        """Whether any task has failed with a temporary error and may succeed on a retry."""
        return any(isinstance(failure, NotYet) for failure in self._failures.values())

    def run(self) -> bool:
        """Attempt each task that is due once, and return True if at least one succeeded."""
        before = len(self._done)
        for batch in self._schedule.batches:
            tasks = [task for task in batch if self._is_due(task)]
            for task, failure in zip(tasks, list(self._pool.map(self._attempt, tasks)), strict=True):
                self._record(task, failure)
        self._has_written = len(self._done) > before
        return self._has_written

    def _is_due(self, task: Task) -> bool:
        if task in self._done or (task.is_link and Task(task.step) not in self._done):
            return False
        return self._has_written or not isinstance(self._failures.get(task), Refused)

    def _attempt(self, task: Task) -> WriteFailure | None:
        absent = [step for step in self._schedule.blockers(task) if Task(step) not in self._done]
        if refused := [step for step in absent if isinstance(self._failures[Task(step)], Refused)]:
            return Refused(waiting_text(refused[0]), Cause.OTHER_STEP)
        if absent:
            return NotYet(waiting_text(absent[0]), Cause.OTHER_STEP)
        try:
            (self._writer.link if task.is_link else self._writer.write)(task.step)
        except WriteFailure as failure:
            return failure
        return None

    def _record(self, task: Task, failure: WriteFailure | None) -> None:
        if failure is None:
            self._done.add(task)
            self._failures.pop(task, None)
            task.step.problem, task.step.cause = "", None
        else:
            self._failures[task] = failure
            task.step.problem, task.step.cause = str(failure), failure.cause
