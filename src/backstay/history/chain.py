"""Finds periods in which etcd could have lost data unnoticed, because a backup was never compared with a later one.
Comparisons made by any host count.

Hosts take turns to back up a cluster, so it is normal that each host's latest backup has not been compared yet. A gap
is reported only if no comparison covers the period after a backup. This module does no I/O.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from datetime import datetime
from itertools import pairwise, takewhile
from typing import NamedTuple

from backstay.formats.comparison import ComparisonResult
from backstay.formats.membership import Member
from backstay.history.key_loss import has_fallen
from backstay.history.proof import StoredBackup

_COMPARED = (ComparisonResult.CONTINUES, ComparisonResult.BREAK)


def before_gaps(
    backups: Sequence[StoredBackup],
    uncompared: Collection[str],
    *,
    is_successor: Callable[[StoredBackup, StoredBackup], bool],
    time_of_deleted: Callable[[str, StoredBackup], datetime | None],
) -> list[StoredBackup]:
    """Return the backups after which a data loss could have gone undetected.

    Each backup is normally compared with an earlier one, so the comparisons form a chain. A backup in `uncompared` is
    returned if the chain has a gap after it. Imported backups and backups from older releases are not part of any
    chain.

    * `is_successor(later, last)` checks whether the host that took `later` has replaced the host that took `last`,
      rather than filling in temporarily.
    * `time_of_deleted(id, last)` returns the time of a backup that was used in a comparison but is no longer in
      `backups`.
    """
    times = {backup.id: backup.time for backup in backups}

    def is_bridged(last: StoredBackup, later: StoredBackup) -> bool:
        if later.comparison is None or later.comparison.outcome not in _COMPARED:
            return False
        begin = times.get(later.comparison.other) or time_of_deleted(later.comparison.other, last)
        return begin is not None and begin <= last.time

    def has_gap(last: StoredBackup) -> bool:
        later = [backup for backup in backups if backup.time > last.time and _is_made_by_host(backup)]
        if any(is_bridged(last, backup) for backup in later):
            return False
        older_series = {_series(backup) for backup in backups if backup.time <= last.time} - {None}
        new = (backup for backup in later if _series(backup) not in older_series)
        # A host that was rolled back leaves the comparison to the host that took `last`. That comparison is overdue if
        # a newer backup has already been compared with the rolled-back host's backup instead.
        reverted = {backup.id for backup in later if _outcome(backup) is ComparisonResult.REVERTED}
        is_overdue = any(backup.comparison and backup.comparison.other in reverted for backup in later)
        return is_overdue or any(is_successor(backup, last) for backup in new)

    return [backup for backup in backups if backup.id in uncompared and _is_made_by_host(backup) and has_gap(backup)]


class Measures(NamedTuple):
    """The backup metadata that is available without a decryption key."""

    keys: int | None = None
    revision: int | None = None
    cluster_id: str = ""


class SignOfLoss(NamedTuple):
    """A sign that etcd has lost data. `time` is when the backup that revealed the loss was taken. If keys were lost,
    `counts` contains the number of keys before and after the loss.
    """

    time: datetime
    counts: tuple[int, ...] = ()


def sign_of_loss(
    last: StoredBackup, backups: Sequence[StoredBackup], measures: Mapping[str, Measures], max_key_loss: float
) -> SignOfLoss | None:
    """Return the first sign that etcd lost data after the backup `last`, during the period in which backups were not
    compared with each other. Return None if there is no such sign. The replacement of a host is not in itself a sign of
    data loss.
    """
    later = sorted((one for one in backups if one.time > last.time and _is_made_by_host(one)), key=lambda one: one.time)
    unlinked = list(takewhile(lambda one: _outcome(one) not in _COMPARED, later)) or later[:1]
    for older, newer in pairwise((last, *unlinked)):
        before, after = measures.get(older.id, Measures()), measures.get(newer.id, Measures())
        if before.keys is not None and after.keys is not None and has_fallen(before.keys, after.keys, max_key_loss):
            return SignOfLoss(newer.time, (before.keys, after.keys))
        went_back = before.revision is not None and after.revision is not None and after.revision < before.revision
        is_other_cluster = len({before.cluster_id, after.cluster_id} - {""}) > 1
        if went_back or is_other_cluster or _outcome(newer) is ComparisonResult.REVERTED:
            return SignOfLoss(newer.time)
    return None


def forgotten_in_a_row(backups: Sequence[StoredBackup]) -> int:
    """Count how many of the latest backups in a row were taken by a host that had lost its local state. These backups
    have the same signer, but each was taken with a new state directory.
    """
    newest = sorted(filter(_is_made_by_host, backups), key=lambda backup: backup.time)[::-1]

    def is_forgotten(backup: StoredBackup) -> bool:
        is_first = _outcome(backup) is ComparisonResult.NOT_COMPARED and _series(backup) is not None
        return is_first and backup.signer == newest[0].signer

    return len(list(takewhile(is_forgotten, newest)))


def has_witness(
    backups: Sequence[StoredBackup],
    forgotten_id: str,
    members: Sequence[Member],
    is_ahead: Callable[[StoredBackup], bool] = lambda _: False,
) -> bool:
    """Check whether a host that was rolled back can leave the detection of data loss to another host, called the
    witness. `forgotten_id` is a backup that the rolled-back host no longer has a record of.

    A witness must have taken a later backup of the same etcd history. It will compare etcd with that backup, so rolling
    back one host need not raise an alert while a majority of members is healthy.

    However, the witness can be any machine and may never take another backup. It is therefore not relied on in these
    cases:

    * The cluster (`members`) has no other voting member.
    * The latest backup from a witness contains data that etcd is missing, according to `is_ahead`.
    """
    forgotten = next((backup for backup in backups if backup.id == forgotten_id), None)
    if forgotten is None or sum(not member.is_learner for member in members) < 2:
        return False
    later = [backup for backup in backups if backup.lineage == forgotten.lineage and backup.time > forgotten.time]
    unreliable = {
        None,
        _series(forgotten),
        *(_series(one) for one in later if _outcome(one) is ComparisonResult.REVERTED),
    }
    witnesses = [one for one in later if _outcome(one) is ComparisonResult.CONTINUES and _series(one) not in unreliable]
    return bool(witnesses) and not is_ahead(witnesses[-1])


def _is_made_by_host(backup: StoredBackup) -> bool:
    return _outcome(backup) not in (None, ComparisonResult.REPLACES)


def _outcome(backup: StoredBackup) -> ComparisonResult | None:
    return backup.comparison.outcome if backup.comparison is not None else None


def _series(backup: StoredBackup) -> tuple[str, str] | None:
    """Return an identifier for the state directory used to take `backup`, or None if it was not recorded."""
    return (backup.signer, backup.comparison.series) if backup.comparison and backup.comparison.series else None
