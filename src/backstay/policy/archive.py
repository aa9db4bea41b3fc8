"""When the runs of a host restart their archive with an extra backup. Pure."""

from collections.abc import Iterable, Sequence
from datetime import datetime, timedelta
from itertools import pairwise

from backstay.policy.deletions import of_last_day

_PAUSES = tuple(timedelta(minutes=minutes) for minutes in (0, 0, 0, 10, 10, 30, 240, 240))
"""The pause before each extra backup of a day. In a rolling reboot or upgrade, each host may need one, and none may wait for an
hour. A lasting fault costs eight snapshots a day."""
_OVERDUE_SECONDS = 100
"""The host that keeps the archive has this long to store a change: until the next run of a timer."""
_SAME_RUN_SECONDS = 60
"""The runs of two hosts may be this far apart, by their clocks, and still see the same changes."""


def may_restart(extra_backups: Iterable[datetime], now: datetime) -> bool:
    """Whether the archive may get a new first backup, after the extra backups of any cause at these times."""
    times = of_last_day(extra_backups, now)
    if len(times) >= len(_PAUSES):
        return False
    return not times or abs(now - times[-1]) >= _PAUSES[len(times)]


def is_abandoned(archived: int, samples: Sequence[tuple[int, int]]) -> bool:
    """Whether another host has stopped its archive, whose last batch is of the second `archived`.

    `looks` has the seconds and revisions that this host has seen, the present ones last. The age of the batch alone says nothing,
    because an etcd without changes gets no batch. A wrong answer costs a snapshot, and no data.
    """
    now, newest = samples[-1]
    lacks_change = any(second > archived and revision != newest for second, revision in samples)
    changes = (second for (_, before), (second, after) in pairwise(samples) if before != after)
    return lacks_change and any(archived + _SAME_RUN_SECONDS < second <= now - _OVERDUE_SECONDS for second in changes)
