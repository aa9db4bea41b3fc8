"""Pure functions that decide when a host's scheduled runs restart the change archive by taking an extra backup."""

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
"""The time that the archiving host has to store a change before it is considered overdue. It allows for the next timer run."""
_SAME_RUN_SECONDS = 60
"""The maximum difference between the timestamps of two hosts' scheduled runs at which both runs may still observe the
same changes.
"""


def may_restart(extra_backups: Iterable[datetime], now: datetime) -> bool:
    """Check whether another extra backup may be taken to restart the change archive, given the times of previous extra
    backups of any kind.
    """
    times = of_last_day(extra_backups, now)
    if len(times) >= len(_PAUSES):
        return False
    return not times or abs(now - times[-1]) >= _PAUSES[len(times)]


def is_abandoned(archived: int, samples: Sequence[tuple[int, int]]) -> bool:
    """Check whether another host has stopped archiving changes. `archived` is the Unix time of its last archive batch.

    `looks` contains the `(time, revision)` pairs that this host has observed, newest last. The age of the batch is not
    sufficient evidence, because no batches are written while etcd is idle. A wrong result costs an additional snapshot
    but does not lose data.
    """
    now, newest = samples[-1]
    lacks_change = any(second > archived and revision != newest for second, revision in samples)
    changes = (second for (_, before), (second, after) in pairwise(samples) if before != after)
    return lacks_change and any(archived + _SAME_RUN_SECONDS < second <= now - _OVERDUE_SECONDS for second in changes)
