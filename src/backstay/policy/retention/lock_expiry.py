"""Calculates when the object lock on a repository file expires, based on the file's class and the retention policy.

A lock that is too long wastes storage, and one that is too short does not protect the backup. History files are
therefore locked for the period in which all backups are retained plus a margin, and a backup's other files for the
policy's longest retention period. An expired lock does not cause the file to be deleted.
"""

from datetime import datetime, timedelta

from backstay.policy.retention.policy import Policy

MARGIN = timedelta(days=2)
LOG_LOCK = timedelta(days=2)
HOLD_LOCK = timedelta(days=45)
"""The duration of the object lock on a backup that has a retention hold.

The lock is renewed only after a quarter of this time has passed, so a run may leave it with just three quarters
remaining. That remainder must exceed a month, so that the lock does not expire even if backstay runs only monthly.
"""


def lock_until(kind: str, committed: datetime, policy: Policy) -> datetime:
    """Return the expiry time of an object's lock. `kind` is the name of the object's class in the repository format."""
    if kind == "log":
        return committed + LOG_LOCK
    if kind == "history":
        return committed + policy.all_within + MARGIN
    return committed + policy.window


def renewed_lock(
    locked: datetime | None, now: datetime, length: timedelta, end: datetime | None = None
) -> datetime | None:
    """Return the time to which an object lock should be extended, or None if its current expiry time (`locked`) is late
    enough.

    This is for objects that must stay locked until `end` or until the operator no longer needs them. Because an object
    lock cannot be shortened, it is set to expire at most `length` from now, and is extended again once a quarter of
    that time has passed.
    """
    until = min(filter(None, (now + length, end))).replace(microsecond=0)
    return until if locked is None or locked < min(until, now + 0.75 * length) else None
