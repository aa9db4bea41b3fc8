"""Computes when the next run starts, so that the RPO is met unless runs fail. A pure function of past runs and the time.

A run that starts at `s` saves the state of `s`, but nobody can restore it before the run has ended. Until the next run has
ended, everything since `s` would be lost. So the next run must *end* within the RPO after the last good *start*. To end in
time, the run starts earlier by the sum of

* `allowance`, the time for a run: one and a half times the longest of the last good runs, and
* `LATENESS`, the delay of a cron job that looks once a minute.

With a schedule, a run starts at the first of its times after the last good start. So a missed run is made up once, however
many were missed.

A run "every 15 minutes" would break an RPO of 15 minutes each time. After a failure the next try is soon, and does not wait
for the schedule. Runs from the future are ignored, because clocks can step.

`Timing` holds values that no tier promises. A demonstration scales them together with its tier.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import Enum

LATENESS = timedelta(minutes=1)
"""How late the caller may start a run that is due."""
USUAL_ALLOWANCE = timedelta(minutes=10)
"""The allowance for a run until the first run has ended, or a tenth of the RPO if that is shorter."""
RECENT_RUNS = 10
FIRST_RETRY = timedelta(seconds=30)
_RETRIES_PER_RPO = 15


@dataclass(frozen=True, slots=True)
class Timing:
    """`lateness` is how late the caller may start a run, and `usual_allowance` the time for the first run.

    `first_retry` is the pause after the first failure. It doubles up to `longest_retry`, by default a fifteenth of the RPO.
    """

    lateness: timedelta = LATENESS
    usual_allowance: timedelta = USUAL_ALLOWANCE
    first_retry: timedelta = FIRST_RETRY
    longest_retry: timedelta | None = None

    def faster(self, times: float) -> Timing:
        """The same timing, with every duration divided by `times`."""
        longest = None if self.longest_retry is None else self.longest_retry / times
        return Timing(self.lateness / times, self.usual_allowance / times, self.first_retry / times, longest)


USUAL = Timing()


class Why(Enum):
    """Why a run starts when it does."""

    FIRST = "nothing is saved yet"
    INTERVAL = "the interval of the tier"
    SCHEDULE = "the schedule of the tier"
    RPO = "it has to end within the RPO"
    RETRY = "the last run failed"
    CLOCK = "all saved backups are from the future"
    HISTORY = "etcd does not continue the last backup"
    KEYS = "the keys of the cluster have changed"
    AUTH = "etcd's users or roles have changed"
    REQUESTED = "it was requested"
    ALERT = "only a backup can end the open alert"

    @property
    def description(self) -> str:
        """The text for messages. The values cannot change, because they appear in JSON output."""
        return _DESCRIPTIONS[self]


_DESCRIPTIONS = {
    Why.FIRST: "no backup exists yet",
    Why.INTERVAL: "periodic backup",
    Why.SCHEDULE: "scheduled backup",
    Why.RPO: "needed to meet the RPO",
    Why.RETRY: "the last run failed",
    Why.CLOCK: "all backups are dated in the future",
    Why.HISTORY: "etcd's history has diverged from the last backup",
    Why.KEYS: "the cluster's keys have changed",
    Why.AUTH: "etcd's users or roles have changed",
    Why.REQUESTED: "requested manually",
    Why.ALERT: "needed to resolve the open alert",
}


@dataclass(frozen=True, slots=True)
class Run:
    """A run that has ended, in UTC. `good` means that it made a point that can be restored."""

    started: datetime
    ended: datetime
    good: bool
    problem: str = ""
    """The code of the error with which it failed, if it is known."""


@dataclass(frozen=True, slots=True)
class NextRun:
    """When the next run starts, and why. The RPO is broken if no further run has succeeded by `deadline`.

    `holds` tells whether a run that begins at `start` ends before `deadline`, if the run takes no longer than `allowance`.
    `deadline` and `holds` are None if no run has succeeded yet.
    """

    start: datetime
    why: Why
    deadline: datetime | None
    holds: bool | None

    def due(self, now: datetime) -> bool:
        """Whether to start the run now."""
        return self.start <= now


def usual_interval(every: timedelta, rpo: timedelta, timing: Timing = USUAL) -> timedelta:
    """The time between two starts if nothing fails and runs are short."""
    return _interval(every, rpo, allowance((), rpo, timing), timing)


def allowance(runs: Iterable[Run], rpo: timedelta, timing: Timing = USUAL) -> timedelta:
    """How long a run may take, computed from the last good runs; at most half of the RPO."""
    recent = sorted((run for run in runs if run.good), key=lambda run: run.started)[-RECENT_RUNS:]
    longest = max((run.ended - run.started for run in recent), default=timedelta(0))
    return min(max(longest * 1.5, min(timing.usual_allowance, rpo / 10)), rpo / 2)


def exposure(runs: Iterable[Run], now: datetime) -> timedelta | None:
    """The age of the newest state that can be restored at the time `now`; None if nothing can be restored."""
    newest = _newest(run for run in runs if run.good and run.ended <= now)
    return None if newest is None else now - newest.started


def next_run(
    every: timedelta,
    rpo: timedelta,
    runs: Iterable[Run],
    now: datetime,
    timing: Timing = USUAL,
    scheduled: Callable[[datetime], datetime] | None = None,
    earliest_retry: datetime | None = None,
) -> NextRun:
    """When the next run starts; `start` is in the past if the run is overdue. `runs` are runs that have ended.

    If runs have fixed times, `scheduled` returns the one that follows a start, and `every` is not used.
    """
    known = tuple(runs)
    past = [run for run in known if run.ended <= now]
    good = _newest(run for run in past if run.good)
    deadline = None if good is None else good.started + rpo
    if good is None:
        start, why = now, Why.FIRST if len(past) == len(known) else Why.CLOCK
    elif scheduled is not None:
        start, why = scheduled(good.started), Why.SCHEDULE
    else:
        start = good.started + _interval(every, rpo, allowance(past, rpo, timing), timing)
        why = Why.INTERVAL if start == good.started + every else Why.RPO
    failed = [run for run in past if not run.good and (good is None or run.started > good.started)]
    if failed:
        # Retries without a pause would put load on a cluster that has trouble already.
        longest_pause = timing.longest_retry if timing.longest_retry is not None else rpo / _RETRIES_PER_RPO
        first = timing.first_retry
        pause = min(first * 2 ** min(len(failed) - 1, 10), max(first, longest_pause))
        start, why = max(run.ended for run in failed) + pause, Why.RETRY
        start = max(start, earliest_retry or start)
    holds = None if deadline is None else max(start, now) + allowance(past, rpo, timing) <= deadline
    return NextRun(start, why, deadline, holds)


def _interval(every: timedelta, rpo: timedelta, allowed: timedelta, timing: Timing) -> timedelta:
    return max(min(every, rpo - allowed - timing.lateness), timedelta(0))


def _newest(runs: Iterable[Run]) -> Run | None:
    return max(runs, key=lambda run: run.started, default=None)
