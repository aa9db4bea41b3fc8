"""Follows the number of users' keys through the changes, to find where a mass deletion has begun. Pure.

A change does not tell who owned a deleted key. So a fall only causes a backup, which counts by the rule of `history.key_loss`.
"""

from collections.abc import Iterable
from dataclasses import replace

from backstay.backups.deletions.changes import Change
from backstay.backups.deletions.log import Fall
from backstay.history.fingerprint import is_counted
from backstay.policy.key_loss import PAUSE_SECONDS


def continue_fall(fall: Fall, changes: Iterable[Change], now: float) -> Iterable[tuple[int, Fall]]:
    """The fall after each of the `changes` that creates or deletes a key of users, with the revision of that change."""
    for change in changes:
        if change.version > 1 or not is_counted(change.key, 0):
            continue
        if change.version == 1:
            fall = replace(fall, keys=max(0, fall.keys - 1))
        else:
            fall = Fall(revision=fall.revision if fall.keys else change.revision - 1, keys=fall.keys + 1, time=now)
        yield change.revision, fall


def has_ended(before: Fall, after: Fall, now: float) -> bool:
    """Whether a fall is over, because a look after a pause has found no further one."""
    return not after.keys or (after.keys <= before.keys and now - before.time > PAUSE_SECONDS)
