"""Says in which copies a backup is due, and why. Pure: the caller has looked at the host and at etcd."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import partial

from backstay.backups.agent.journal import CopyMemory
from backstay.backups.agent.objectives import Promised
from backstay.policy.schedule import NextRun, Why, exposure, next_run

OWN_REASONS = frozenset((Why.REQUESTED, Why.HISTORY, Why.KEYS, Why.AUTH, Why.ALERT))
"""For these reasons, a host makes the backup itself. Another host's backup has neither its files nor its comparison."""

_JOINS_EARLY = 10
"""A copy that is due within a tenth of its interval gets its backup now, together with the others."""
_LONGER_WHILE_FRESH = 5
"""While another copy has a fresh backup, a retry is worth less, and waits so many times longer."""


@dataclass(frozen=True, slots=True)
class Triggers:
    """What makes a backup due before its time."""

    is_requested: bool = False
    has_other_history: bool = False
    """Whether the running etcd has left the history of the last backups, which then do not count."""
    changed_files: Collection[str] = ()
    """The copies whose last backup lacks a key or a manifest that the host has now."""
    has_unsaved_auth: bool = False
    """Whether this host has to save a change to etcd's users or roles, which the change archive does not contain."""
    has_open_alert: bool = False
    """Whether people were told that the runs fail, and etcd serves. Only a backup proves the opposite."""


def due_backups(
    promised: Promised, copies: Mapping[str, CopyMemory], triggers: Triggers, now: datetime
) -> dict[str, Why]:
    """The copies that need a backup now, each with the most urgent reason."""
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
    """The copies whose last backup has not failed. The others keep their pause: a trigger lasts until a backup succeeds."""
    return [name for name, copy in copies.items() if not copy.failures]


def timeout_of(promised: Promised, plans: Mapping[str, NextRun], due: Mapping[str, Why], now: datetime) -> timedelta:
    """How long a run waits for the `due` copies. Those that have failed before must not delay the others."""
    if _is_mere_retry(promised, plans, due, now):
        return min(promised.copy_timeout, _until_others(promised, plans, due, now))
    return promised.copy_timeout


def plans_of(promised: Promised, copies: Mapping[str, CopyMemory], now: datetime) -> Mapping[str, NextRun]:
    """The time at which each copy is due."""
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
    """Keeps a lasting fault from becoming a lasting load on etcd. None if the failures have cost no snapshot.

    The pause is as long as the fault has lasted, so it grows however seldom a timer starts the run, and however long a run takes.
    It ends with the next regular backup, which reads the cluster anyway.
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
    # Copies that are due soon join this run. Otherwise the cluster would be read once more for them.
    served = (name for name, plan in plans.items() if name in due or _joins(promised, name, plan.start - now))
    return {name: due.get(name, Why.INTERVAL) for name in served}


def _is_mere_retry(promised: Promised, plans: Mapping[str, NextRun], due: Mapping[str, Why], now: datetime) -> bool:
    """Whether only failed copies are due, and no other one will be soon."""
    is_other_near = _until_others(promised, plans, due, now) < promised.interval / _JOINS_EARLY
    return set(due.values()) == {Why.RETRY} and not is_other_near


def _until_others(promised: Promised, plans: Mapping[str, NextRun], due: Collection[str], now: datetime) -> timedelta:
    return min((plan.start - now for name, plan in plans.items() if name not in due), default=promised.interval)


def _joins(promised: Promised, name: str, until_due: timedelta) -> bool:
    """Whether a copy that is due after the time `until_due` already gets its backup in this run."""
    if promised.schedule is not None:
        return False
    interval = promised.interval_of(name)
    return interval <= promised.interval or until_due < interval / _JOINS_EARLY
