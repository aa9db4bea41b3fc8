"""Chooses the points that are verified next, so that none stays unverified for longer than promised.

The points that have waited longest come first. A round is large enough that all points are verified within half of `within`. After
a longer pause, the round is larger. New points also make it larger, so the promise holds while a repository grows.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime, timedelta


@dataclass(frozen=True, slots=True)
class Checked:
    """A point. `verified` is when the point last passed verification at the wanted level; None if it never did."""

    id: str
    made: datetime
    verified: datetime | None


def due(points: Iterable[Checked], now: datetime, *, within: timedelta, last_round: datetime | None) -> tuple[str, ...]:
    """The ids of the points to verify in a round at `now`, longest wait first. At least one, unless `points` is empty."""
    waiting = sorted(points, key=_waits_since)
    pause = within / 2 if last_round is None else min(max(now - last_round, timedelta(0)), within / 2)
    share = max(1, -(-len(waiting) * pause // (within / 2)))
    return tuple(checked.id for checked in waiting[:share])


def oldest(points: Iterable[Checked]) -> datetime | None:
    """When the longest wait for a verification began; None without points."""
    return min((_since(point) for point in points), default=None)


def _since(point: Checked) -> datetime:
    return point.verified if point.verified is not None else point.made


def _waits_since(point: Checked) -> tuple[datetime, datetime]:
    # Points that follow each other share objects, and a round reads each object once. So points with equal waits are sorted by age.
    return _since(point), point.made
