"""Selects the backups to verify next, so that every backup is verified within the configured interval.

The backups that have gone unverified longest come first. Each round is sized so that all backups are verified within
half of `within`. Rounds grow after a long pause and as backups are added, so the objective is still met while a
repository grows.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime, timedelta


@dataclass(frozen=True, slots=True)
class Checked:
    """A backup's verification status. `verified` is the time at which it last passed verification at the required
    level, or None if it never has.
    """

    id: str
    made: datetime
    verified: datetime | None


def due(points: Iterable[Checked], now: datetime, *, within: timedelta, last_round: datetime | None) -> tuple[str, ...]:
    """Return the IDs of the backups to verify in this round, starting with the one that has gone unverified longest. At
    least one is returned unless `points` is empty.
    """
    waiting = sorted(points, key=_waits_since)
    pause = within / 2 if last_round is None else min(max(now - last_round, timedelta(0)), within / 2)
    share = max(1, -(-len(waiting) * pause // (within / 2)))
    return tuple(checked.id for checked in waiting[:share])


def oldest(points: Iterable[Checked]) -> datetime | None:
    """Return the time at which the most overdue backup was last verified, or its creation time if it has never been
    verified. Returns None if there are no backups.
    """
    return min((_since(point) for point in points), default=None)


def _since(point: Checked) -> datetime:
    return point.verified if point.verified is not None else point.made


def _waits_since(point: Checked) -> tuple[datetime, datetime]:
    # Break ties by age so that consecutive backups are verified in the same round. This saves reads, because such
    # backups share data files and a round reads each file only once.
    return _since(point), point.made
