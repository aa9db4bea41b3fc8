"""The holds that keep the last backups before a break (`history.breaks`).

They are ordinary holds with a `break_kind`.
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
    """The `member` of the recovery that has released `hold`; empty if none has. A rollback revokes that decision."""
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
    """Hold `points`, of which the first is the last backup before the break. Raises as `put_hold` does."""
    reason = encode_hold_reason(kind)
    hold = put_hold(repository, points, reason, None, key, now=now, entropy=entropy, break_kind=kind)
    record_break(repository, points[0], kind.value, key, now=now)
    return hold


def carry_hold(repository: Repository, hold: Hold, point: Manifest, key: SigningKey, *, entropy: Entropy) -> Hold:
    """Repeat `hold`, of any kind, for the `point` that replaces one of its backups. Raises as `put_hold` does."""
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
    """The other ones of `holds` that `carry_hold` has made of `hold`, or of which it has made `hold`. They end together."""
    unreleased = (other for other in holds if other.release is None)
    return [other for other in unreleased if other.is_repetition_of(hold) or hold.is_repetition_of(other)]


def read_break_holds(repository: Repository, damage: list[errors.BackstayError] | None = None) -> list[Hold]:
    """All holds for breaks, oldest first, also those that were released. Raises as `read_holds` does.

    A damaged hold of an unknown purpose must not hide the others from a recovery, so it is only added to `damage`. No backup is
    lost by that: retention refuses to work while any hold is damaged.
    """
    return list(read_holds(repository, only_breaks=True, damage=[] if damage is None else damage))


def open_breaks(
    repository: Repository, cluster: str = "", damage: list[errors.BackstayError] | None = None
) -> list[Hold]:
    """The holds for the breaks of `cluster`, or of all clusters, about which nobody has decided. See `read_break_holds`."""
    holds = (hold for hold in read_break_holds(repository, damage) if hold.release is None)
    return [hold for hold in holds if not cluster or _cluster_of(repository, hold) in ("", cluster)]


def with_extra_backups(repository: Repository, holds: Iterable[Hold], points: Sequence[Manifest]) -> list[Hold]:
    """`holds`, where one for a deletion also has the extra backups among `points` from its first backup up to its own time.

    They have the state just before the deletion, in their history or in the archive after them.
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
    """Whether a host has ended the warning of a deletion. Raises the errors of the storage."""
    return hold.is_for_deletion and any(release.most_keys_back == hold.id for release in read_releases(repository))


def _cluster_of(repository: Repository, hold: Hold) -> str:
    """The name of the cluster whose backup is held; empty if that is unknown."""
    point = first_held_point(repository, hold)
    return "" if point is None else point.cluster


def first_held_point(repository: Repository, hold: Hold) -> Manifest | None:
    """The first backup of `hold` whose manifest can be read."""
    for point in hold.points:
        lineage, _, sequence = point.partition("-")
        with suppress(*DAMAGE, errors.RepositoryRolledBack):
            return read_manifest(repository, lineage, int(sequence), None)
    return None
