"""Retention holds that preserve the last backups before a history break (see `history.breaks`).

They are ordinary holds with `break_kind` set.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime

from backstay import errors
from backstay.crypto.signatures import SigningKey
from backstay.formats.break_kind import BreakKind, encode_hold_reason
from backstay.repository.lineage.catalogue import DAMAGE, read_manifest
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.repository import Entropy, Repository
from backstay.repository.retention.holds import Hold, put_hold, read_holds
lazy from backstay.repository.notes.releases import read_releases
lazy from backstay.repository.points.extra_backups import extra_backups
lazy from backstay.repository.record.events import record_break


def recovery_that_released(hold: Hold) -> str:
    """Return the ID (`RecoveryRecord.member`) of the recovery that released this retention hold, or an empty string if
    no recovery did. If that recovery is rolled back, the hold applies again.
    """
    return "" if hold.release is None else hold.release.recovery


def put_break_hold(
    repository: Repository,
    points: Sequence[Manifest],
    kind: BreakKind,
    key: SigningKey,
    *,
    now: datetime,
    entropy: Entropy,
) -> Hold:
    """Place a retention hold on `points`, the first of which is the last backup before the history break. Raises the
    same errors as `put_hold`.
    """
    reason = encode_hold_reason(kind)
    hold = put_hold(repository, points, reason, None, key, now=now, entropy=entropy, break_kind=kind)
    record_break(repository, points[0], kind.value, key, now=now)
    return hold


def carry_hold(repository: Repository, hold: Hold, point: Manifest, key: SigningKey, *, entropy: Entropy) -> Hold:
    """Copy a retention hold of any kind to the backup `point`, which replaces one of the backups that the hold
    protects. Raises the same errors as `put_hold`.
    """
    return put_hold(
        repository,
        [point],
        hold.reason,
        hold.until,
        key,
        now=hold.time,
        entropy=entropy,
        break_kind=hold.break_kind,
        repeats=hold.id,
    )


def same_holds(hold: Hold, holds: Iterable[Hold]) -> list[Hold]:
    """Return the retention holds that must be released together with `hold`: its copies and, if it is itself a copy,
    its original. Holds that have already been released are omitted.

    A repair creates such a copy when it replaces a protected backup (see `carry_hold`).
    """
    unreleased = (other for other in holds if other.release is None)
    return [other for other in unreleased if other.is_repetition_of(hold) or hold.is_repetition_of(other)]


def read_break_holds(repository: Repository, damage: list[errors.BackstayError] | None = None) -> list[Hold]:
    """Return all retention holds that were placed because of suspected data loss, oldest first. Holds that have since
    been removed are included. Raises the same errors as `read_holds`.

    If a hold is corrupt and its purpose is unknown, the error is added to `damage` instead of being raised, so that a
    recovery can still see the other holds. Skipping the hold cannot cause backups to be deleted, because retention does
    not run while any hold is corrupt.
    """
    return list(read_holds(repository, only_breaks=True, damage=[] if damage is None else damage))


def open_breaks(
    repository: Repository, cluster: str = "", damage: list[errors.BackstayError] | None = None
) -> list[Hold]:
    """Return the active retention holds that protect the backups from before a data loss (history break).

    If `cluster` is given, holds that are known to belong to another cluster are omitted. See `read_break_holds` for how
    corrupt holds are handled.
    """
    holds = (hold for hold in read_break_holds(repository, damage) if hold.release is None)
    return [hold for hold in holds if not cluster or _cluster_of(repository, hold) in ("", cluster)]


def with_extra_backups(repository: Repository, holds: Iterable[Hold], points: Sequence[Manifest]) -> list[Hold]:
    """Return `holds`, with the holds that were placed after a deletion of keys extended to cover extra (unscheduled)
    backups.

    Each such hold gains the extra backups taken between its first backup and the time at which it was placed. These
    backups are needed to restore the data from just before the deletion, either from their revision history or from the
    changes archived after them.
    """
    by_id = {point.id: point for point in points}

    def extended(hold: Hold) -> Hold:
        first = next((by_id[name] for name in hold.points if name in by_id), None)
        if not hold.is_for_deletion or first is None:
            return hold
        between = [one for one in points if one.cluster == first.cluster and first.time < one.time <= hold.time]
        return replace(hold, points=(*hold.points, *sorted(extra_backups(repository, between) - set(hold.points))))

    return list(map(extended, holds))


def has_most_keys_back(repository: Repository, hold: Hold) -> bool:
    """Check whether a host has reported that most of the deleted keys have been restored. The result is always False
    unless `hold` was placed because keys were deleted. Storage errors are propagated.
    """
    return hold.is_for_deletion and any(release.most_keys_back == hold.id for release in read_releases(repository))


def _cluster_of(repository: Repository, hold: Hold) -> str:
    """Return the name of the cluster whose backup is held, or an empty string if it is unknown."""
    point = first_held_point(repository, hold)
    return "" if point is None else point.cluster


def first_held_point(repository: Repository, hold: Hold) -> Manifest | None:
    """Return the first backup in `hold` whose manifest can be read."""
    for point in hold.points:
        lineage, _, sequence = point.partition("-")
        with suppress(*DAMAGE, errors.RepositoryRolledBack):
            return read_manifest(repository, lineage, int(sequence), None)
    return None
