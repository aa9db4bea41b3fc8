"""Builds the console's headline for a cluster: whether its latest backup is valid and how thoroughly it was verified.

This module only chooses the wording. The health assessment comes from `backups.agent.status`.
"""

from collections.abc import Sequence
from datetime import datetime, timedelta
from itertools import pairwise
from typing import NamedTuple

from backstay.backups.agent.status import ClusterStatus
from backstay.backups.agent.status_summary import retirement_text, summary
from backstay.console.backup_list import Backup
from backstay.console.text_format import moment, span
from backstay.findings.backup_contents import BACKUP_DIVERGED, BACKUP_INCOMPLETE, BACKUP_UNREADABLE, SNAPSHOT_STALE
from backstay.findings.backups import (
    ATTEMPT_FAILED,
    BACKUP_IN_FUTURE,
    COPY_TAMPERED,
    COPY_UNREACHABLE,
    NOTHING_SAVED,
    RPO_BREACHED,
    VERIFICATION_FAILED,
)
from backstay.repository.notes.verification_results import rank

_NIGHT = timedelta(hours=6)
"""The number of hours before and after midnight UTC that count as night."""
_PROOFS = {
    "drilled": "A real etcd was started from it",
    "rebuilt": "It was restored to a file",
    "coherent": "Every byte was verified",
    "authentic": "Every byte was verified",
    "intact": "Every byte was verified",
}
_FLAWS = {
    BACKUP_UNREADABLE.code: "contains values that cannot be decrypted",
    SNAPSHOT_STALE.code: "may be missing the latest writes",
    BACKUP_INCOMPLETE.code: "is missing a file",
    BACKUP_DIVERGED.code: "was taken from a member with inconsistent data",
}
LARGE_LOSS = 0.05
"""The fraction of keys that must disappear between two backups for the console to link to a comparison.

The link only helps the user find the deleted keys; it does not affect the health assessment.
"""


class Headline(NamedTuple):
    """The headline for a cluster. `backup` is the backup that it describes, and `code` may identify a problem with the backups."""

    sentence: str
    backup: Backup | None = None
    code: str = ""
    is_verified: bool = True


class Drop(NamedTuple):
    """A decrease in the number of keys between two backups. This is the net change, so more keys may have been deleted."""

    before: Backup
    after: Backup
    keys: int

    def lowest_point(self, backups: Sequence[Backup]) -> Backup:
        """Return the backup with the fewest keys since the key count dropped, preferring the latest if there is a tie.

        The first backup after the drop may not have the fewest keys, because a deletion can continue across several
        backups. The newest backup may not either, because the keys may have been restored since.
        """
        since = [backup for backup in backups[backups.index(self.after) :] if backup.keys is not None]
        return min(reversed(since), key=lambda backup: backup.keys or 0)


def verdict(backups: Sequence[Backup], status: ClusterStatus | None, now: datetime) -> Headline:
    """Return the headline that summarises `status` for `backups`, which must be sorted oldest first."""
    regular = [backup for backup in backups if not backup.is_extra]
    found = _about_backups(regular or backups, status, now)
    if status is None or not summary(status):
        return found
    if not found.code:
        return found._replace(sentence=f"{found.sentence}, but {summary(status)}")
    if found.code == RPO_BREACHED.code and ATTEMPT_FAILED.code in _codes(status):
        return found._replace(sentence=f"{found.sentence}, and the last attempt failed")
    return found


def _codes(status: ClusterStatus | None) -> set[str]:
    return {finding.code for finding in status.problems} if status is not None else set()


def _about_backups(backups: Sequence[Backup], status: ClusterStatus | None, now: datetime) -> Headline:
    codes = _codes(status)
    if COPY_TAMPERED.code in codes:
        return Headline("The backups are corrupt or have been tampered with", code=COPY_TAMPERED.code)
    if status is not None and status.retired is not None:
        return Headline(f"The cluster was {retirement_text(status.retired, now)}", next(reversed(backups), None))
    if not backups:
        is_elsewhere = status is not None and any(copy.is_elsewhere for copy in status.copies)
        is_unread = (is_elsewhere or COPY_UNREACHABLE.code in codes) and NOTHING_SAVED.code not in codes
        return Headline("The backups cannot be read" if is_unread else "No backups exist", code=NOTHING_SAVED.code)
    newest, failed = backups[-1], failed_ids(status)
    if newest.id in failed:
        return Headline(f"{_subject(newest, now, 'The latest')} is corrupt", newest, VERIFICATION_FAILED.code)
    if BACKUP_IN_FUTURE.code in codes:
        return Headline(
            "The latest backup has a timestamp in the future; check the system clocks", newest, BACKUP_IN_FUTURE.code
        )
    if status is not None and status.newest is not None and RPO_BREACHED.code in codes:
        return Headline(f"No backup for {span(now - status.newest)}", newest, RPO_BREACHED.code)
    for code, phrase in _FLAWS.items():
        if code in codes:
            return Headline(f"{_subject(newest, now, 'The latest')} {phrase}", newest, code)
    best = _of_last_night([backup for backup in backups if backup.id not in failed], now) or newest
    if rank(best.level) > 0:
        found = Headline(f"{_subject(best, now, 'The latest')} is verified", best)
    else:
        found = Headline("The latest backup has not been verified yet", newest, is_verified=False)
    if failed:
        damaged = next((backup for backup in reversed(backups) if backup.id in failed), None)
        # The corrupt backup may be in another repository, in which case it is not in `backups`.
        which = "another backup" if damaged is None else f"the backup from {moment(damaged.time, now)}"
        return found._replace(sentence=f"{found.sentence}, but {which} is corrupt", code=VERIFICATION_FAILED.code)
    return found


def proof(backup: Backup) -> str:
    """Describe how a backup was verified, without a trailing full stop. Return an empty string if it has never been verified."""
    return _PROOFS.get(backup.level, "")


def largest_drop(backups: Sequence[Backup], now: datetime, within: timedelta = timedelta(days=7)) -> Drop | None:
    """Return the largest decrease in the number of keys between two consecutive backups, or None if it is too small to
    be significant.

    Only decreases during the period `within` before `now` are considered.
    """
    drops = [
        Drop(before, after, before.keys - after.keys)
        for before, after in pairwise(backups)
        if before.keys and after.keys is not None and now - after.time <= within
    ]
    worst = max(drops, key=lambda drop: drop.keys, default=None)
    return worst if worst is not None and worst.keys >= max(5, LARGE_LOSS * (worst.before.keys or 0)) else None


def is_only_newest_readable(backups: Sequence[Backup]) -> bool:
    """Check whether the latest backup can be decrypted but the previous one cannot. If so, the latest backup has to be
    compared with the running etcd instead of with the previous backup.
    """
    return len(backups) > 1 and backups[-2].keys is None and backups[-1].keys is not None


def failed_ids(status: ClusterStatus | None) -> frozenset[str]:
    """Return the IDs of the backups that are known to be corrupt."""
    states = [copy.state for copy in status.copies if copy.state is not None] if status is not None else []
    failed = (state.failed.point for state in states if state.failed is not None)
    return frozenset(failed).union(*(state.corrupt for state in states))


def _subject(backup: Backup, now: datetime, otherwise: str) -> str:
    return "Last night’s backup" if _is_of_last_night(backup, now) else f"{otherwise} backup"


def _is_of_last_night(backup: Backup, now: datetime) -> bool:
    midnight = now.replace(hour=0, minute=0, second=0, microsecond=0)
    return midnight - _NIGHT <= backup.time < midnight + _NIGHT


def _of_last_night(backups: Sequence[Backup], now: datetime) -> Backup | None:
    """Return last night's backup with the highest verification level, or None if there is none."""
    found = [backup for backup in backups if _is_of_last_night(backup, now)]
    return max(found, key=lambda backup: (rank(backup.level), backup.time), default=None)
