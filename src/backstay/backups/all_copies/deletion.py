"""Plan the manual deletion of backups at one destination: what blocks the deletion, and where the data will remain
(decision 0100).
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from enum import Enum
from typing import NamedTuple

from backstay.backups.all_copies.backups import BackupCopy, State
from backstay.backups.all_copies.place import Place
from backstay.policy.retention.last_readable import last_readable
from backstay.repository.retention.holds import Hold, held_backups
from backstay.telemetry import Progress


class Protection(Enum):
    """The reason why a backup cannot be deleted."""

    HOLD = "hold"
    LOSS = "loss"
    LOCK = "lock"
    LAST_GOOD = "last-good"


class Obstacle(NamedTuple):
    """Something that prevents a backup from being deleted. If it is a storage lock, `until` is the time at which the
    lock expires.
    """

    protection: Protection
    copy: BackupCopy
    hold: Hold | None = None
    until: datetime | None = None


class Holder(Enum):
    """A place where the data of a deleted backup may remain."""

    SHARED_FILES = "shared-files"
    """Later backups depend on the deleted backup's data files, so all of its data remains in storage."""
    LATER_BACKUPS = "later-backups"
    EARLIER_BACKUPS = "earlier-backups"
    ARCHIVE = "archive"


class Remainder(NamedTuple):
    """Data that remains at a destination after a deletion, with the IDs of the `backups` that contain it. `until` is
    its estimated expiry, or None if unknown.
    """

    holder: Holder
    backups: tuple[str, ...]
    until: datetime | None
    is_held: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class DeletionPlan:
    """A plan for deleting some of one cluster's backups (`copies`) from one destination. If anything prevents the
    deletion, it is listed in `obstacles` and the remaining fields are not populated.
    """

    copies: Sequence[BackupCopy]
    obstacles: Sequence[Obstacle] = ()
    remainders: Sequence[Remainder] = ()
    other_hosts: Sequence[str] = ()
    is_swept_by_runs: bool = False


def plan_deletion(place: Place, copies: Sequence[BackupCopy], now: datetime, progress: Progress) -> DeletionPlan:
    """Plan the deletion of `copies` without changing anything. Raises `SigningKeyInvalid` and storage errors."""
    place.require_may_delete()
    cluster = copies[0].cluster
    ids = {copy.id for copy in copies}
    kept = [copy for copy in place.copies() if copy.cluster == cluster and copy.state is State.KEPT]
    staying = [copy for copy in kept if copy.id not in ids]
    obstacles = list(_holds_and_locks(place, copies, now))
    if not obstacles and (last_good := _last_good(place, copies, kept, progress)):
        obstacles.append(Obstacle(Protection.LAST_GOOD, last_good))
    if obstacles:
        return DeletionPlan(copies=copies, obstacles=obstacles)
    remainders = list(_remainders(place, copies, staying, now))
    return DeletionPlan(
        copies=copies,
        remainders=remainders,
        other_hosts=place.other_hosts(cluster),
        is_swept_by_runs=place.is_swept_by_runs(cluster),
    )


def _holds_and_locks(place: Place, copies: Sequence[BackupCopy], now: datetime) -> Iterator[Obstacle]:
    holds = [hold for hold in place.holds() if hold.is_active(now)]
    before_losses = place.before_losses(copies[0].cluster)
    for copy in copies:
        for hold in (hold for hold in holds if copy.id in hold.points):
            yield Obstacle(Protection.HOLD if hold.break_kind is None else Protection.LOSS, copy, hold)
        if copy.id in before_losses:
            yield Obstacle(Protection.LOSS, copy)
        until = place.locked_until(copy)
        if until is not None and until > now:
            yield Obstacle(Protection.LOCK, copy, until=until)


def _last_good(
    place: Place, copies: Sequence[BackupCopy], kept: Sequence[BackupCopy], progress: Progress
) -> BackupCopy | None:
    """Ensure that deleting the backups in `copies` leaves a usable backup. Return the one that must be kept, or None if
    all of them can be deleted.

    The last readable backup is kept if later ones are unreadable. The newest backup in `copies` is kept unless a valid
    later backup will remain. That later backup is verified now, because it may become the only one left.
    """
    needed = last_readable({copy.id: copy.assessment for copy in kept if not copy.is_extra})
    for copy in copies:
        if copy.id in needed:
            return copy
    newest = next((copy for copy in copies if not any(is_later(other, copy) for other in copies)), copies[-1])
    ids = {copy.id for copy in copies}
    successors = [copy for copy in kept if copy.is_good and copy.id not in ids and is_later(copy, newest)]
    return None if any(place.is_intact(copy, progress) for copy in reversed(successors)) else newest


def is_later(copy: BackupCopy, other: BackupCopy) -> bool:
    """Check whether `copy` was taken after `other` at the same destination."""
    if copy.manifest is None or other.manifest is None:
        return copy.time > other.time
    return copy.manifest.is_after(other.manifest)


def _remainders(
    place: Place, copies: Sequence[BackupCopy], staying: Sequence[BackupCopy], now: datetime
) -> Iterator[Remainder]:
    """Yield the places where the deleted backups' data may remain. This works without a decryption key, so it cannot
    determine which backups contain a particular value.
    """
    cluster = copies[0].cluster
    deleted = {copy.id for copy in copies}
    sharing = {name for copy in copies for name in place.built_on(copy)}
    later = {other.id for other in staying if any(is_later(other, copy) for copy in copies)}
    holders = {
        Holder.SHARED_FILES: tuple(copy.id for copy in staying if copy.id in sharing),
        Holder.LATER_BACKUPS: tuple(copy.id for copy in staying if copy.id in later),
        Holder.EARLIER_BACKUPS: tuple(copy.id for copy in staying if copy.id not in later),
    }
    held = held_backups(place.holds(), now)
    for holder, ids in holders.items():
        if ids:
            yield Remainder(holder, ids, place.expected_end(ids, cluster, deleted), is_held=not held.isdisjoint(ids))
    if archive := place.archived_changes(cluster, deleted):
        yield Remainder(Holder.ARCHIVE, (), archive.until)
