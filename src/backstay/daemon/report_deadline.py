"""Computes when a role must publish its metrics again, so that Prometheus can detect a dead timer from a stale file."""

import re
from contextlib import suppress
from datetime import timedelta

from backstay.backups.agent.objectives import Promised
from backstay.backups.agent.unsaved_changes import LONGEST_PAUSE
from backstay.backups.deploy.deployment import LONGEST_MAINTENANCE, SCHEDULE_VARIABLE, longest_run
from backstay.config.model import Cluster
from backstay.findings.backups import CHANGES_UNSAVED
from backstay.jobs.status.timer import timer_period
from backstay.resolve.repositories import Access
from backstay.text.cron import longest_pause, read_schedule

SERVICE_PAUSE = timedelta(minutes=1)
LONGEST_SERVICE_PAUSE = timedelta(hours=1)
"""The longest pause of a maintenance service, which equals the period of a maintenance timer."""
_CLOCK_CHANGE = timedelta(hours=1)
_EVERY_FEW_MINUTES = re.compile(r"\*(?:/([1-5]?[0-9]))? \* \* \* \*")


def time_to_next_run(
    cluster: Cluster, promised: Promised, access: Access, *, is_maintainer: bool, is_service: bool
) -> timedelta:
    """Return the longest time from the end of a run to the start of the next one.

    If it is unknown what starts the runs, return the longest pause that backstay.toml allows.
    """
    if is_service:
        return LONGEST_SERVICE_PAUSE if is_maintainer else SERVICE_PAUSE
    period = _pause_of(access.environment.get(SCHEDULE_VARIABLE, ""))
    if period := period or timer_period(cluster, access, is_maintainer=is_maintainer):
        return period
    if is_maintainer:
        return promised.rebuild_every + _CLOCK_CHANGE
    keeps_changes = promised.changes_kept is not None and CHANGES_UNSAVED.code not in cluster.accept_warnings
    return min(LONGEST_PAUSE, promised.rpo) if keeps_changes else promised.rpo


def time_limit(promised: Promised, *, is_maintainer: bool) -> timedelta:
    """Return how long a run may take before its unit or CronJob stops it."""
    if is_maintainer:
        return LONGEST_MAINTENANCE
    return longest_run(promised.rpo, None if promised.schedule is None else promised.schedule.cron)


def _pause_of(schedule: str) -> timedelta | None:
    """Return the longest pause of a cron schedule whose time zone is unknown, or None if it is invalid."""
    if found := _EVERY_FEW_MINUTES.fullmatch(schedule):  # enumerating a year of such starts would be slow
        return timedelta(minutes=int(found[1] or 1))
    with suppress(ValueError):
        pause = longest_pause(read_schedule(schedule))
        return pause + _CLOCK_CHANGE if pause > _CLOCK_CHANGE else pause
    return None
