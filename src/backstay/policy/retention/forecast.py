"""Pure functions that predict when backups will expire by applying the retention rules to future scheduled backups."""

from bisect import bisect_left
from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from datetime import datetime, timedelta

from backstay.formats.assessment import NOT_ASSESSED
from backstay.policy.retention.policy import Policy
lazy from backstay.policy import plain_retention
lazy from backstay.policy.plain_retention import BackupFile, Retention
lazy from backstay.policy.retention.decide import Kept, decide
lazy from backstay.policy.retention.points import Point

NextBackup = Callable[[datetime], datetime]
"""A function that returns the time of the first scheduled backup after the given time."""

_EXACT_BACKUPS = 200
"""The number of future backups that the expiry forecast simulates at their exact scheduled times. After that, it
simulates only one backup per day, which can make the predicted expiry later but not earlier.
"""
_ALMOST_A_DAY = timedelta(hours=22)
_MARGIN = timedelta(days=62)


def expiry_of_points(
    ids: Collection[str], points: Sequence[Point], policy: Policy, kept: Kept, next_backup: NextBackup, now: datetime
) -> datetime | None:
    """Predict when the last of the backups in `ids` will expire, or return None if one of them will be retained.
    `points` contains the backups of one cluster, oldest first.
    """
    newest = points[-1]
    best = max(point.verified for point in points)
    model = replace(newest, stored=None, verified=best, assessment=NOT_ASSESSED, is_extra=False, replaces_in="")

    def have_expired(times: Sequence[datetime]) -> bool:
        added = [replace(model, sequence=number, signed=time) for number, time in enumerate(times, 1 << 60)]
        decision = decide([*points, *added], times[-1], policy, kept)
        return not any(point.id in ids for point in decision.keep)

    return _first_time(have_expired, _future_backups(next_backup, now, policy.window))


def expiry_of_files(
    names: Collection[str], files: Sequence[BackupFile], retention: Retention, next_backup: NextBackup, now: datetime
) -> datetime | None:
    """Predict when the last of the plain snapshot files in `names` will expire, or return None if one of them will be retained."""
    revision = max((file.revision or 0 for file in files), default=0) + 1

    def have_expired(times: Sequence[datetime]) -> bool:
        added = [BackupFile(time.isoformat(), time, good=True, revision=revision) for time in times]
        decision = plain_retention.decide([*files, *added], times[-1], retention)
        return not any(name in names for name in decision.keep)

    window = retention.keep if retention.policy is None else retention.policy.window
    return _first_time(have_expired, _future_backups(next_backup, now, window))


def _future_backups(next_backup: NextBackup, now: datetime, window: timedelta) -> list[datetime]:
    times = [next_backup(now)]
    while len(times) < _EXACT_BACKUPS:
        times.append(next_backup(times[-1]))
    while times[-1] < now + 2 * window + _MARGIN:
        times.append(next_backup(times[-1] + _ALMOST_A_DAY))
    return times


def _first_time(have_expired: Callable[[Sequence[datetime]], bool], times: Sequence[datetime]) -> datetime | None:
    index = bisect_left(range(len(times)), True, key=lambda last: have_expired(times[: last + 1]))
    return times[index] if index < len(times) else None
