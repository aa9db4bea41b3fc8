"""Safety checks that block a retention decision if it looks like a mistake or an attack. The operator can override each
check by name.
"""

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
    """A safety check that can block a retention decision. Its value is the name that the user specifies to override the check."""

    WINDOW_REDUCED = "window-reduced"
    HISTORY_REDUCED = "history-reduced"
    MANY_POINTS = "many-points"
    YOUNG_POINTS = "young-points"
    HEAD_SHRANK = "head-shrank"
    HEAD_UNVERIFIED = "head-unverified"


class Reach(NamedTuple):
    """The retention periods of a policy: `window` for backups and `history` for their full revision history."""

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
    """Return the safety checks that a retention decision fails. The result is empty if the decision deletes neither
    backups nor revision history.

    * `promise`: the retention periods of the current policy.
    * `before`: the retention periods of the previous policy, or None if there was none.
    * `fading`: the backups that will lose their revision history.
    * `verified_enough`: the verification level that a cluster's newest backup must have reached before any of the
      cluster's backups or history are deleted.
    * `extra`: the extra (unscheduled) backups, which are normally ignored when looking for the newest backup.
    """
    drop = decision.drop
    found = []
    if before is not None and drop and promise.window < before.window:
        found.append(Guard.WINDOW_REDUCED)
    if before is not None and fading and promise.history < before.history:
        found.append(Guard.HISTORY_REDUCED)
    if len(drop) > LARGEST_SHARE * len(decision.points):
        found.append(Guard.MANY_POINTS)
    # Also check the timestamp that the backup host signed. The corrected time depends on the storage service's clock,
    # which could make today's backups look old if it runs behind.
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
    """Return the failed safety checks that the operator has not overridden."""
    return tuple(guard for guard in guards if guard not in allowed)


def _shrank(points: Sequence[Point]) -> bool:
    """Check whether the latest known key count is less than half of the previous one."""
    known = [point.keys for point in points if point.keys is not None]
    return len(known) > 1 and known[-1] < LEAST_KEYS_LEFT * known[-2]
