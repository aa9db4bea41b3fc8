"""How much room scheduled backups need on their disk. The archive and extra backups must leave it to them. Pure."""

import math
from collections.abc import Sequence
from datetime import datetime, timedelta

from backstay.policy.retention.policy import DAY, Policy

_NEXT_BACKUPS = 3
"""A scheduled backup is stored before the one that it replaces is marked, and that one stays for up to two more days."""


def days_kept(policy: Policy) -> int:
    """Of how many days `policy` keeps a backup."""
    days = (rule.within.length / max(rule.every.length, DAY) for rule in policy.every_rule)
    return math.ceil(max(sum(days), policy.all_within / DAY, policy.minimum_points))


def room_for_backups(kept: int, full_backups: Sequence[int], within: timedelta) -> int:
    """The bytes that scheduled backups may add `within` this time. `full_backups` are the sizes of the stored ones, oldest first.

    Each day has one full backup. They add up until those of `kept` days exist; then the rules delete as many.
    """
    return (_growing_days(kept, len(full_backups), within) + _NEXT_BACKUPS) * max(full_backups[-2:], default=0)


def room_for_plain_backups(kept: int, files: Sequence[tuple[datetime, int]], within: timedelta) -> int:
    """The same for plain `files`, each with its time and its size. A day may have many, and each is a whole snapshot."""
    if not files:
        return 0
    newest = max(time for time, _ in files)
    last_day = [size for time, size in files if newest - time < 0.9 * DAY]  # a nightly backup may begin a little late
    days = len({time.date() for time, _ in files})
    return _growing_days(kept, days, within) * sum(last_day) + _NEXT_BACKUPS * max(last_day)


def _growing_days(kept: int, stored: int, within: timedelta) -> int:
    return min(max(kept - stored, 0), math.ceil(within / DAY))
