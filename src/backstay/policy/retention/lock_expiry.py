"""Computes until when an object is locked against deletion, from its class and the policy.

A lock that is too long costs storage, and one that is too short does not protect. So its length depends on the class: a
history is locked for the time in which every point is kept, and the other objects of a point for the time of the longest rule. The
end of a lock deletes nothing.
"""

from __future__ import annotations

from datetime import datetime, timedelta

from backstay.policy.retention.policy import Policy

MARGIN = timedelta(days=2)
LOG_LOCK = timedelta(days=2)


def lock_until(kind: str, committed: datetime, policy: Policy) -> datetime:
    """The end of the lock of an object. `kind` is the name of its class in the repository format."""
    if kind == "log":
        return committed + LOG_LOCK
    if kind == "history":
        return committed + policy.all_within + MARGIN
    return committed + policy.window
