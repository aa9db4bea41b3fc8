"""Computes the deadline by which an agent or maintenance host must publish its metrics again. If the deadline passes,
Prometheus can detect that the timer has stopped and the metrics file is stale.
"""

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
"""The maximum interval between runs of a maintenance service, which equals the period of the maintenance timer."""
_CLOCK_CHANGE = timedelta(hours=1)
_EVERY_FEW_MINUTES = re.compile(r"\*(?:/([1-5]?[0-9]))? \* \* \* \*")


def time_to_next_run(
    cluster: Cluster, promised: Promised, access: Access, *, is_maintainer: bool, is_service: bool
) -> timedelta:
    """Return the maximum time between the end of one run and the start of the next.

    If the scheduler is unknown, return the longest interval that backstay.toml allows.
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
    """Return the maximum duration of a run before its systemd unit or CronJob stops it."""
    if is_maintainer:
        return LONGEST_MAINTENANCE
    return longest_run(promised.rpo, None if promised.schedule is None else promised.schedule.cron)


def _pause_of(schedule: str) -> timedelta | None:
    """Return the longest interval between runs of a cron schedule in an unknown time zone, or None if the schedule is invalid."""
    # Shortcut, because enumerating a year of such frequent runs would be slow.
    if found := _EVERY_FEW_MINUTES.fullmatch(schedule):
        return timedelta(minutes=int(found[1] or 1))
    with suppress(ValueError):
        pause = longest_pause(read_schedule(schedule))
        return pause + _CLOCK_CHANGE if pause > _CLOCK_CHANGE else pause
    return None
