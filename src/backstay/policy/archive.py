"""Pure functions that decide when a host takes an extra backup to restart continuous archiving after an interruption."""

from collections.abc import Iterable, Sequence
from datetime import datetime, timedelta
from itertools import pairwise

from backstay.policy.deletions import of_last_day

_PAUSES = tuple(timedelta(minutes=minutes) for minutes in (0, 0, 0, 10, 10, 30, 240, 240))
"""The minimum delay before each successive extra backup within a day. The first delays are short because every host may
need an extra backup during a rolling reboot or upgrade, and none should wait an hour. A persistent fault causes at most
eight snapshots a day.
"""
_OVERDUE_SECONDS = 100
"""The time in seconds after which a change that the archiving host has not stored is overdue. It is long enough for
that host's timer to fire again.
"""
_SAME_RUN_SECONDS = 60
"""The tolerance in seconds for comparing timestamps from two hosts. Scheduled runs on two hosts that are this close
together may have seen the same changes.
"""


def may_restart(extra_backups: Iterable[datetime], now: datetime) -> bool:
    """Check whether the rate limit allows another extra backup to restart the change archive. `extra_backups` contains
    the times of all previous extra backups, whatever triggered them.
    """
    times = of_last_day(extra_backups, now)
    if len(times) >= len(_PAUSES):
        return False
    return not times or abs(now - times[-1]) >= _PAUSES[len(times)]


def is_abandoned(archived: int, samples: Sequence[tuple[int, int]]) -> bool:
    """Check whether another host has stopped archiving changes. `archived` is the Unix time of that host's last archive
    batch.

    An old batch is not sufficient evidence, because no batches are written while etcd is idle. `samples` shows whether
    etcd has changed since then: it contains the `(time, revision)` pairs that this host has observed, newest last. A
    wrong result causes an unnecessary snapshot but does not lose data.
    """
    now, newest = samples[-1]
    lacks_change = any(second > archived and revision != newest for second, revision in samples)
    changes = (second for (_, before), (second, after) in pairwise(samples) if before != after)
    return lacks_change and any(archived + _SAME_RUN_SECONDS < second <= now - _OVERDUE_SECONDS for second in changes)
