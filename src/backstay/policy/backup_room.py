"""Pure functions that calculate the disk space to reserve for scheduled backups. The change archive and extra backups
must not use this space.
"""

import math
from collections.abc import Sequence
from datetime import datetime, timedelta

from backstay.policy.retention.policy import DAY, Policy

_NEXT_BACKUPS = 3
"""The number of backups to reserve space for in addition to the retained ones. The space is needed because a new backup
is stored before an old one is marked for deletion, and a marked backup stays in storage for up to two more days.
"""


def days_kept(policy: Policy) -> int:
    """Estimate how many different days are represented in the backups that `policy` retains."""
    days = (rule.within.length / max(rule.every.length, DAY) for rule in policy.every_rule)
    return math.ceil(max(sum(days), policy.all_within / DAY, policy.minimum_points))


def room_for_backups(kept: int, full_backups: Sequence[int], within: timedelta) -> int:
    """Estimate how many more bytes scheduled backups may occupy over the period `within`. `full_backups` contains the
    sizes of the existing full backups, oldest first.

    One full backup is taken each day. Usage grows until the number of full backups reaches `kept`. After that,
    retention deletes them as fast as they are added.
    """
    return (_growing_days(kept, len(full_backups), within) + _NEXT_BACKUPS) * max(full_backups[-2:], default=0)


def room_for_plain_backups(kept: int, files: Sequence[tuple[datetime, int]], within: timedelta) -> int:
    """Estimate how many more bytes plain snapshot files may occupy over the period `within`.

    `files` contains the time and size of each existing file. Each file is a full snapshot, and there may be many per
    day.
    """
    if not files:
        return 0
    newest = max(time for time, _ in files)
    # Use slightly less than a day because a nightly backup may start late.
    last_day = [size for time, size in files if newest - time < 0.9 * DAY]
    days = len({time.date() for time, _ in files})
    return _growing_days(kept, days, within) * sum(last_day) + _NEXT_BACKUPS * max(last_day)


def _growing_days(kept: int, stored: int, within: timedelta) -> int:
    return min(max(kept - stored, 0), math.ceil(within / DAY))
