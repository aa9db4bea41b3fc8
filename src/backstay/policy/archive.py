"""When the runs of a host restart their archive with an extra backup, and which room they leave to scheduled ones. Pure."""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from datetime import datetime, timedelta
from itertools import pairwise

from backstay.policy.deletions import of_last_day
from backstay.policy.retention.policy import DAY, Policy

_PAUSES = tuple(timedelta(hours=hours) for hours in (0, 0, 1, 4, 4, 4))
"""The pause before each extra backup of a day. A reboot is mended at once, and a lasting fault costs six snapshots a day."""
_OVERDUE_SECONDS = 100
"""The host that keeps the archive has this long to store a change: until the next run of a timer."""
_SAME_RUN_SECONDS = 60
"""The runs of two hosts may be this far apart, by their clocks, and still see the same changes."""
_NEXT_BACKUPS = 3
"""A scheduled backup is stored before the one that it replaces is marked, and that one stays for up to two more days."""


def may_restart(extra_backups: Iterable[datetime], now: datetime) -> bool:
    """Whether the archive may get a new first backup, after the extra backups of any cause at these times."""
    times = of_last_day(extra_backups, now)
    if len(times) >= len(_PAUSES):
        return False
    return not times or abs(now - times[-1]) >= _PAUSES[len(times)]


def is_abandoned(archived: int, looks: Sequence[tuple[int, int]]) -> bool:
    """Whether another host has stopped its archive, whose last batch is of the second `archived`.

    `looks` has the seconds and revisions that this host has seen, the present ones last. The age of the batch alone says nothing,
    because an etcd without changes gets no batch. A wrong answer costs a snapshot, and no data.
    """
    now, newest = looks[-1]
    lacks_change = any(second > archived and revision != newest for second, revision in looks)
    changes = (second for (_, before), (second, after) in pairwise(looks) if before != after)
    return lacks_change and any(archived + _SAME_RUN_SECONDS < second <= now - _OVERDUE_SECONDS for second in changes)


def room_for_backups(policy: Policy, full_backups: Sequence[int], within: timedelta) -> int:
    """The bytes that scheduled backups may add `within` this time. `full_backups` are the sizes of the stored ones, oldest first.

    Each day has one full backup. They add up until the rules begin to delete as many.
    """
    days = (rule.within.length / max(rule.every.length, DAY) for rule in policy.every_rule)
    kept = math.ceil(max(sum(days), policy.all_within / DAY, policy.minimum_points))
    growth = min(max(kept - len(full_backups), 0), math.ceil(within / DAY))
    return (growth + _NEXT_BACKUPS) * max(full_backups[-2:], default=0)
