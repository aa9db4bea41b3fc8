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
"""How long the object lock for a retention hold lasts.

A run renews the lock only if a quarter of this time has passed, so as little as three quarters may be left after a run.
That must be longer than the interval between monthly runs, so that the lock is renewed in time.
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
    """Return the new expiry time for an object lock, or None if the current expiry time `locked` is late enough.

    This is for objects that must stay locked until `end` or until the operator no longer needs them. An object lock
    cannot be shortened, so it is set for only `length` at a time. It is renewed once a quarter of that time has passed.
    """
    until = min(filter(None, (now + length, end))).replace(microsecond=0)
    return until if locked is None or locked < min(until, now + 0.75 * length) else None
