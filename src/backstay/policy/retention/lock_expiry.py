"""Computes until when an object is locked against deletion, from its class and the policy.

A lock that is too long costs storage, and one that is too short does not protect. So its length depends on the class: a
history is locked for the time in which every point is kept, and the other objects of a point for the time of the longest rule. The
end of a lock deletes nothing.
"""

from datetime import datetime, timedelta

from backstay.policy.retention.policy import Policy

MARGIN = timedelta(days=2)
LOG_LOCK = timedelta(days=2)
HOLD_LOCK = timedelta(days=45)
"""Three quarters of it are longer than the time between two monthly runs."""


def lock_until(kind: str, committed: datetime, policy: Policy) -> datetime:
    """The end of the lock of an object. `kind` is the name of its class in the repository format."""
    if kind == "log":
        return committed + LOG_LOCK
    if kind == "history":
        return committed + policy.all_within + MARGIN
    return committed + policy.window


def renewed_lock(
    locked: datetime | None, now: datetime, length: timedelta, end: datetime | None = None
) -> datetime | None:
    """The new end of a lock that must last until somebody decides, or until `end`. None if the lock `locked` is still long enough.

    A lock cannot be shortened, so it is set for `length`, and renewed when a quarter of that has passed.
    """
    until = min(filter(None, (now + length, end))).replace(microsecond=0)
    return until if locked is None or locked < min(until, now + 0.75 * length) else None
