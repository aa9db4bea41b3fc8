"""Which deletions get an extra backup, and which a notice. Pure."""

from collections.abc import Iterable
from datetime import datetime, timedelta

from backstay.policy.retention.policy import DAY

ESTABLISHED = 7 * DAY
"""Pipelines delete their namespaces earlier. From this age on, a deletion sends a notice."""
_DAILY_LIMITS = ((ESTABLISHED, 48), (DAY, 24), (timedelta.min, 12))
"""By the age of what was deleted: how many extra backups, of any cause, end its allowance.

The limits are nested, so the young can never use up the allowance of the old. And hosts need to share only the times.
"""


def is_within_allowance(age: timedelta, extra_backups: Iterable[datetime], now: datetime) -> bool:
    """Whether the deletion of something of this `age` may cause another extra backup, after those at the given times."""
    limit = next(limit for least, limit in _DAILY_LIMITS if age >= least)
    return len(of_last_day(extra_backups, now)) < limit


def of_last_day(times: Iterable[datetime], now: datetime) -> list[datetime]:
    """The distinct `times` that count for the allowance. The clock of another host may be ahead."""
    return sorted({time for time in times if abs(now - time) < DAY})
