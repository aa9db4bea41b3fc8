"""Calculates when to start the next backup so that the RPO is met unless backups fail. The result is a pure function of
past runs and the current time.

A backup captures the data at its start time but cannot be restored until it finishes. The next backup must therefore
*finish* within the RPO of the *start* of the last successful one; starting every 15 minutes would violate a 15-minute
RPO each time. The start is brought forward by the sum of:

* `allowance`, the time allowed for a backup: 1.5 times the longest recent successful run, within a lower and an upper
  limit
* `LATENESS`, the delay of a cron job that checks once a minute

With a cron schedule, the next backup starts at the first scheduled time after the last successful start, so any number
of missed backups results in one catch-up backup. A failed backup is retried soon, without waiting for the schedule.
Runs that are dated in the future are ignored because the clock can jump.

`Timing` contains the parameters that are not part of a tier. Demonstrations scale them together with the tier.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import Enum

LATENESS = timedelta(minutes=1)
"""The maximum expected delay between a backup becoming due and the caller starting it."""
USUAL_ALLOWANCE = timedelta(minutes=10)
"""The default time to allow for taking a backup. It is capped at a tenth of the RPO. More time is allowed if recent
backups have needed it.
"""
RECENT_RUNS = 10
FIRST_RETRY = timedelta(seconds=30)
_RETRIES_PER_RPO = 15


@dataclass(frozen=True, slots=True)
class Timing:
    """Timing parameters for the backup scheduler.

    * `lateness`: the maximum delay between a backup becoming due and the caller starting it.
    * `usual_allowance`: the time allowed for a backup by default.
    * `first_retry`: the delay before retrying after the first failure. It doubles with each further failure.
    * `longest_retry`: the limit for this doubling, by default a fifteenth of the RPO.
    """

    lateness: timedelta = LATENESS
    usual_allowance: timedelta = USUAL_ALLOWANCE
    first_retry: timedelta = FIRST_RETRY
    longest_retry: timedelta | None = None

    def faster(self, times: float) -> Timing:
        """Return a copy with every duration divided by `times`."""
        longest = None if self.longest_retry is None else self.longest_retry / times
        return Timing(self.lateness / times, self.usual_allowance / times, self.first_retry / times, longest)


USUAL = Timing()


class Why(Enum):
    """The reason why a backup is scheduled for a particular time."""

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
        """The user-facing description. The enum values themselves must not change, because they appear in JSON output."""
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
    """A finished backup run, with times in UTC. `good` is true if the run produced a restorable backup."""

    started: datetime
    ended: datetime
    good: bool
    problem: str = ""
    """The error code of a failed run, if known."""


@dataclass(frozen=True, slots=True)
class NextRun:
    """When the next backup starts, and why.

    `deadline` is the time by which another backup must succeed to meet the RPO. `holds` is true if the next backup will
    meet that deadline, assuming that it begins at `start` (or now, if overdue) and takes no longer than `allowance`.
    Both fields are None if no backup has succeeded yet.
    """

    start: datetime
    why: Why
    deadline: datetime | None
    holds: bool | None

    def due(self, now: datetime) -> bool:
        """Check whether the backup is due to start."""
        return self.start <= now


def usual_interval(every: timedelta, rpo: timedelta, timing: Timing = USUAL) -> timedelta:
    """Return the interval between backups when they succeed and finish quickly."""
    return _interval(every, rpo, allowance((), rpo, timing), timing)


def allowance(runs: Iterable[Run], rpo: timedelta, timing: Timing = USUAL) -> timedelta:
    """Return the time to allow for a backup, based on recent successful runs and capped at half of the RPO."""
    recent = sorted((run for run in runs if run.good), key=lambda run: run.started)[-RECENT_RUNS:]
    longest = max((run.ended - run.started for run in recent), default=timedelta(0))
    return min(max(longest * 1.5, min(timing.usual_allowance, rpo / 10)), rpo / 2)


def exposure(runs: Iterable[Run], now: datetime) -> timedelta | None:
    """Return the age of the newest restorable backup at `now`, or None if there is none."""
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
    """Calculate when the next backup should start, given the finished `runs`. The start time is in the past if the
    backup is overdue.

    For a fixed schedule, `scheduled` returns the scheduled time that follows a given start, and `every` is ignored.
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
        # Back off between retries to avoid adding load to a cluster that is already unhealthy.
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
