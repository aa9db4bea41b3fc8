"""Pure functions that decide when a host takes an extra backup to restart continuous archiving after an interruption."""

from collections.abc import Iterable, Sequence
from datetime import datetime, timedelta
from itertools import pairwise

from backstay.policy.deletions import of_last_day

_PAUSES = tuple(timedelta(minutes=minutes) for minutes in (0, 0, 0, 10, 10, 30, 240, 240))
"""The minimum wait before the first, second and later extra (unscheduled) backups of a day. The first waits are short
because every host may need an extra backup during a rolling reboot or upgrade, and none should have to wait an hour.
There are eight entries, so a persistent fault causes at most eight snapshots a day.
"""
_OVERDUE_SECONDS = 100
"""The number of seconds that the archiving host has to store a change before the change is considered overdue. This is
long enough for that host's timer to fire again.
"""
_SAME_RUN_SECONDS = 60
"""The tolerance in seconds for comparing timestamps from two hosts. If their scheduled runs are no further apart than
this, both runs may have seen the same changes.
"""


def may_restart(extra_backups: Iterable[datetime], now: datetime) -> bool:
    """Check whether the rate limit allows another extra backup to restart the change archive. `extra_backups` contains
    the times of the previous extra backups or attempts to count.
    """
    times = of_last_day(extra_backups, now)
    if len(times) >= len(_PAUSES):
        return False
    return not times or abs(now - times[-1]) >= _PAUSES[len(times)]


def is_abandoned(archived: int, samples: Sequence[tuple[int, int]]) -> bool:
    """Check whether another host has stopped archiving changes. `archived` is the Unix time at which that host last
    wrote to the change archive.

    An old timestamp is not enough to conclude this, because nothing is archived while etcd is idle. etcd must also have
    changed since then. This is determined from `samples`, the `(time, revision)` pairs that this host has observed,
    newest last. A false alarm causes an unnecessary snapshot but does not lose data.
    """
    now, newest = samples[-1]
    lacks_change = any(second > archived and revision != newest for second, revision in samples)
    changes = (second for (_, before), (second, after) in pairwise(samples) if before != after)
    return lacks_change and any(archived + _SAME_RUN_SECONDS < second <= now - _OVERDUE_SECONDS for second in changes)
