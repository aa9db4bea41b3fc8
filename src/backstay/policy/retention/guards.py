"""Refuses decisions that look like a mistake or an attack, until somebody allows each reason by its name."""

from collections.abc import Collection, Sequence
from datetime import datetime, timedelta
from enum import Enum
from typing import NamedTuple

from backstay.policy.retention.decide import Decision
from backstay.policy.retention.points import Point, grouped

LARGEST_SHARE = 0.2
YOUNG = timedelta(hours=24)
LEAST_KEYS_LEFT = 0.5


class Guard(Enum):
    """A reason to refuse a decision. Users type its value to allow the decision in spite of this reason."""

    WINDOW_REDUCED = "window-reduced"
    HISTORY_REDUCED = "history-reduced"
    MANY_POINTS = "many-points"
    YOUNG_POINTS = "young-points"
    HEAD_SHRANK = "head-shrank"
    HEAD_UNVERIFIED = "head-unverified"


class Reach(NamedTuple):
    """How far back a policy keeps any point, and how far back it keeps every revision."""

    window: timedelta
    history: timedelta


def guards_of(
    decision: Decision,
    now: datetime,
    *,
    promise: Reach,
    before: Reach | None,
    verified_enough: int,
    fading: Sequence[Point] = (),
    extra: Collection[str] = (),
) -> tuple[Guard, ...]:
    """The reasons to refuse a decision. There are none if no point is deleted and no point loses its history (`fading`).

    `promise` is the reach of the policy, `before` the reach of the previous policy (None for the first). If a
    cluster loses points or history, its newest point must be verified at least to the level `verified_enough`.
    The `extra` backups do not count as the newest, because they replace no other.
    """
    drop = decision.drop
    found = []
    if before is not None and drop and promise.window < before.window:
        found.append(Guard.WINDOW_REDUCED)
    if before is not None and fading and promise.history < before.history:
        found.append(Guard.HISTORY_REDUCED)
    if len(drop) > LARGEST_SHARE * len(decision.points):
        found.append(Guard.MANY_POINTS)
    # The signed time counts too: a storage whose clock is far behind must not make today's points look old.
    if any(max(decision.times[point.id], point.signed) > now - YOUNG for point in (*drop, *fading)):
        found.append(Guard.YOUNG_POINTS)
    past = grouped((point for point in decision.points if decision.times[point.id] <= now), lambda point: point.cluster)
    for cluster in sorted({point.cluster for point in (*drop, *fading)}):
        own = [point for point in past[cluster] if point.id not in extra] or past[cluster]
        if _shrank(own):
            found.append(Guard.HEAD_SHRANK)
        if own[-1].verified < verified_enough:
            found.append(Guard.HEAD_UNVERIFIED)
    return tuple(dict.fromkeys(found))


def refusing(guards: Collection[Guard], allowed: Collection[Guard]) -> tuple[Guard, ...]:
    """The guards that nobody has allowed."""
    return tuple(guard for guard in guards if guard not in allowed)


def _shrank(points: Sequence[Point]) -> bool:
    """Whether the newest point has less than half of the keys of the previous one."""
    known = [point.keys for point in points if point.keys is not None]
    return len(known) > 1 and known[-1] < LEAST_KEYS_LEFT * known[-2]
