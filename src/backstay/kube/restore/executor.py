"""Carries out a plan: eight objects at a time, in order, and in rounds until everything is written or no round succeeds any more.

An object waits for the next round if it needs something that comes later: its owner, a webhook whose Service does not run yet, a
quota that is not counted yet. A refused object is tried again only after other objects were written: it may need one of them.
"""

from __future__ import annotations

import itertools
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor

from backstay.kube.restore.object_writer import NotYet, WriteFailure, Writer
from backstay.kube.restore.order import rank
from backstay.kube.restore.steps import Plan, Step

THREADS = 8
_PAUSE_SECONDS = 1.0


def carry_out(
    plan: Plan,
    writer: Writer,
    *,
    wait_seconds: float,
    report: Callable[[int], None] = lambda done: None,
    pause: Callable[[float], None] = time.sleep,
    now: Callable[[], float] = time.monotonic,
) -> bool:
    """Write all objects of the plan.

    Gives up when no object could be written for `wait_seconds`. Steps that could not be done have a `problem`. Returns whether a
    later run may do them.
    """
    waiting, refused = plan.writing, list[Step]()
    done, moved = 0, now()
    pool = ThreadPoolExecutor(THREADS)
    try:
        while waiting:
            later, refusals = _round(pool, writer, waiting)
            written = len(waiting) - len(later) - len(refusals)
            refused += refusals
            waiting = later
            if written:
                done, moved = done + written, now()
                report(done)
                waiting, refused = later + refused, []
                continue
            if waiting and now() - moved >= wait_seconds:
                return True
            if waiting:
                pause(_PAUSE_SECONDS)
        return False
    finally:
        pool.shutdown(cancel_futures=True)


def _round(pool: ThreadPoolExecutor, writer: Writer, steps: Iterable[Step]) -> tuple[list[Step], list[Step]]:
    """Try each step once. Returns the steps that must wait, and the steps that the server refuses."""
    later, refused = [], []

    def attempt(step: Step) -> WriteFailure | None:
        try:
            writer.write(step)
        except WriteFailure as problem:
            return problem
        return None

    ordered = sorted(steps, key=lambda planned: rank(planned.identity))
    for _, group in itertools.groupby(ordered, key=lambda planned: rank(planned.identity)):
        batch = list(group)
        for step, problem in zip(batch, pool.map(attempt, batch), strict=True):
            step.problem, step.cause = (str(problem), problem.cause) if problem is not None else ("", None)
            if isinstance(problem, NotYet):
                later.append(step)
            elif problem is not None:
                refused.append(step)
    return later, refused
