"""Pure functions that decide which deletions trigger an extra backup and which trigger a notification."""

from collections.abc import Iterable
from datetime import datetime, timedelta

from backstay.policy.retention.policy import DAY

ESTABLISHED = 7 * DAY
"""The minimum age of an object for its deletion to trigger a notification. CI pipelines delete their namespaces sooner
than this.
"""
_DAILY_LIMITS = ((ESTABLISHED, 48), (DAY, 24), (timedelta.min, 12))
"""The daily limits on extra (unscheduled) backups that are triggered by the deletion of an object. Each entry is the
minimum age of the deleted object and the limit for that age. The limit is higher for older objects, so that frequent
deletions of new objects cannot prevent a backup when an old object is deleted.

Every extra backup counts towards every limit, regardless of what triggered it. Hosts therefore need to share only the
times of their extra backups.
"""


def is_within_allowance(age: timedelta, extra_backups: Iterable[datetime], now: datetime) -> bool:
    """Check whether the daily limit allows another extra (unscheduled) backup after an object has been deleted.

    The limit depends on the `age` of the deleted object. `extra_backups` contains the times of the previous extra
    backups.
    """
    limit = next(limit for least, limit in _DAILY_LIMITS if age >= least)
    return len(of_last_day(extra_backups, now)) < limit


def of_last_day(times: Iterable[datetime], now: datetime) -> list[datetime]:
    """Return the distinct `times` that are within a day of `now`, sorted. Future times are included because another
    host's clock may be ahead.
    """
    return sorted({time for time in times if abs(now - time) < DAY})
