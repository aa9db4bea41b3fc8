"""Determine which destinations are due for a backup, and why. This module performs no I/O; the caller supplies the
state of the host and of etcd.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import partial

from backstay.backups.agent.journal import CopyMemory
from backstay.backups.agent.objectives import Promised
from backstay.policy.schedule import NextRun, Why, exposure, next_run

OWN_REASONS = frozenset((Why.REQUESTED, Why.HISTORY, Why.KEYS, Why.AUTH, Why.ALERT))
"""The reasons for which this host must take a backup itself instead of leaving it to another host. Another host cannot
back up this host's files or record the result of this host's revision history check.
"""

_JOINS_EARLY = 10
"""A destination that will be due within a tenth of its backup interval is normally backed up early, together with those
that are due now. This does not apply with a cron schedule.
"""
_LONGER_WHILE_FRESH = 5
"""The factor that is applied to the retry delay while any destination has a recent backup. A retry is less urgent in that case."""


@dataclass(frozen=True, slots=True)
class Triggers:
    """Conditions that trigger a backup ahead of schedule."""

    is_requested: bool = False
    has_other_history: bool = False
    """Whether the running etcd has diverged from the revision history of the latest backups, so that they no longer
    count as current.
    """
    changed_files: Collection[str] = ()
    """The destinations whose last backup from this host does not include a control-plane file that now exists."""
    has_unsaved_auth: bool = False
    """Whether this host must back up a change to etcd's users or roles, which the change archive does not capture."""
    has_open_alert: bool = False
    """Whether to retry a failed run now that etcd is healthy. Only a successful backup can resolve its alert."""


def due_backups(
    promised: Promised, copies: Mapping[str, CopyMemory], triggers: Triggers, now: datetime
) -> dict[str, Why]:
    """Return the destinations that need a backup now, each with its most urgent reason."""
    if triggers.is_requested:
        return dict.fromkeys(copies, Why.REQUESTED)
    due = _due_by_time(promised, plans_of(promised, copies, now), now)
    for name in working_copies(copies):
        if triggers.has_other_history:
            due[name] = Why.HISTORY
        elif name in triggers.changed_files:
            due[name] = Why.KEYS
        elif triggers.has_unsaved_auth and promised.every_of(name) == min(map(promised.every_of, copies)):
            due[name] = Why.AUTH
        elif triggers.has_open_alert:
            due.setdefault(name, Why.ALERT)
    return due


def working_copies(copies: Mapping[str, CopyMemory]) -> list[str]:
    """Return the destinations whose last backup did not fail.

    Most triggers for an early backup apply only to these destinations. A trigger stays active until a backup succeeds,
    so a failing destination would otherwise be retried without any backoff.
    """
    return [name for name, copy in copies.items() if not copy.failures]


def timeout_of(promised: Promised, plans: Mapping[str, NextRun], due: Mapping[str, Why], now: datetime) -> timedelta:
    """Return how long to wait for the `due` destinations. The timeout is shortened for retries so that failing
    destinations do not delay the others.
    """
    if _is_mere_retry(promised, plans, due, now):
        return min(promised.copy_timeout, _until_others(promised, plans, due, now))
    return promised.copy_timeout


def plans_of(promised: Promised, copies: Mapping[str, CopyMemory], now: datetime) -> Mapping[str, NextRun]:
    """Return the time at which the next backup is due for each destination."""
    lost = [exposure(copy.runs, now) for copy in copies.values()]
    is_fresh = any(age is not None and age <= promised.interval for age in lost)
    timing = promised.timing
    if is_fresh:
        timing = replace(timing, longest_retry=min(promised.catch_up, promised.interval))
    return {
        name: next_run(
            promised.every_of(name),
            promised.rpo_of(name),
            copy.runs,
            now,
            timing,
            None if promised.schedule is None else partial(promised.scheduled, name),
            _earliest_retry(promised, name, copy, now, is_fresh=is_fresh),
        )
        for name, copy in copies.items()
    }


def _earliest_retry(
    promised: Promised, name: str, copy: CopyMemory, now: datetime, *, is_fresh: bool
) -> datetime | None:
    """Return the earliest time at which a failed backup may be retried. The backoff prevents a persistent fault from
    putting a constant load on etcd. Return None if this backoff does not apply (see `CopyMemory.wasted_since`).

    The delay is proportional to how long the fault has lasted, so it grows regardless of the timer frequency or the
    duration of an attempt. A retry is never delayed beyond the next regular backup, which reads the cluster anyway.
    """
    last = max(copy.until(now).runs, key=lambda run: run.started, default=None)
    if copy.wasted_since is None or last is None:
        return None
    pause = (last.started - copy.wasted_since) * (_LONGER_WHILE_FRESH if is_fresh else 1)
    regular = promised.scheduled(name, last.started) if promised.schedule else last.started + promised.interval
    return min(last.ended + pause, regular)


def _due_by_time(promised: Promised, plans: Mapping[str, NextRun], now: datetime) -> dict[str, Why]:
    due = {name: plan.why for name, plan in plans.items() if plan.due(now)}
    if not due or _is_mere_retry(promised, plans, due, now):
        return due
    # Include destinations that are due soon, to avoid reading the cluster again for them.
    served = (name for name, plan in plans.items() if name in due or _joins(promised, name, plan.start - now))
    return {name: due.get(name, Why.INTERVAL) for name in served}


def _is_mere_retry(promised: Promised, plans: Mapping[str, NextRun], due: Mapping[str, Why], now: datetime) -> bool:
    """Check whether the only backups due are retries of failed ones, and no other destination will need a backup soon."""
    is_other_near = _until_others(promised, plans, due, now) < promised.interval / _JOINS_EARLY
    return set(due.values()) == {Why.RETRY} and not is_other_near


def _until_others(promised: Promised, plans: Mapping[str, NextRun], due: Collection[str], now: datetime) -> timedelta:
    return min((plan.start - now for name, plan in plans.items() if name not in due), default=promised.interval)


def _joins(promised: Promised, name: str, until_due: timedelta) -> bool:
    """Check whether the current run should also back up to a destination that is not due yet. `until_due` is the time
    remaining until it is due.
    """
    if promised.schedule is not None:
        return False
    interval = promised.interval_of(name)
    return interval <= promised.interval or until_due < interval / _JOINS_EARLY
