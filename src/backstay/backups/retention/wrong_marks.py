"""Explain why a backup is marked for deletion even though the retention policy would keep it. Either it was marked
under an earlier, shorter policy, or the mark may be an attack.

Only this host's local state is trusted as evidence of an earlier policy. The policy recorded in the repository commit
is ignored, because an attacker with a signing key can forge it.
"""

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from datetime import datetime

from backstay.policy.retention.policy import Policy
from backstay.repository.lineage.catalogue import Catalogue
from backstay.repository.lineage.maintenance_changes import Expiry, is_by_hand
from backstay.repository.lineage.manifest import Manifest
lazy from backstay.backups.retention.policy_check import all_marks, marks_of


@dataclass(frozen=True, slots=True)
class PreviousPolicy:
    """The retention policy that was in effect when this host last checked the repository. `until` is the time at which
    backstay.toml was last changed, so the policy was replaced no later than that.
    """

    policy: Policy
    until: datetime


@dataclass(frozen=True, slots=True)
class WrongMarks:
    """The backups that are marked or recorded as deleted even though the retention policy keeps them."""

    outdated: tuple[Manifest, ...]
    """The backups that were legitimately marked for deletion under an earlier retention policy. They were marked either
    by this host, or by another host in a way that this host's previous policy allowed.
    """
    disputed: tuple[Manifest, ...]
    """The backups that are marked for deletion although no earlier retention policy explains it, which may indicate an attack."""
    inherited: tuple[Manifest, ...]
    """The commits from other hosts that marked backups for deletion under the earlier retention policy (see
    `outdated`). Commits that this host has already recorded in its local state are omitted.
    """


def wrong_marks(
    catalogue: Catalogue,
    kept_by: Callable[[Policy], Sequence[Manifest]],
    policy: Policy,
    find_previous: Callable[[], PreviousPolicy | None],
    own_marks: Collection[str],
) -> WrongMarks:
    """Determine why backups are marked for deletion although `policy` retains them.

    A mark is classed as outdated if this host set it, or if the previous policy explains it (see `_inherited`). Any
    other mark may be an attack and is disputed.

    `kept_by` is a function that returns the marked backups that a given policy retains.
    """
    kept = kept_by(policy)
    own = marks_of(catalogue, own_marks)
    foreign = [point for point in kept if point.id not in own]
    previous = find_previous() if foreign else None
    inherited = {} if previous is None else _inherited(catalogue, foreign, kept_by(previous.policy), previous.until)
    explained = {*own, *marks_of(catalogue, inherited)}
    return WrongMarks(
        outdated=tuple(point for point in kept if point.id in explained),
        disputed=tuple(point for point in kept if point.id not in explained),
        inherited=tuple(inherited.values()),
    )


def _inherited(
    catalogue: Catalogue, points: Sequence[Manifest], kept_before: Sequence[Manifest], until: datetime
) -> dict[str, Manifest]:
    """Return the commits that legitimately marked any of the backups in `points` for deletion under the previous,
    shorter retention policy. The result is keyed by SHA-256.

    A commit is legitimate if all of the following are true:

    * It resulted from a retention policy rather than a manual deletion.
    * It was made no later than the policy change (`until`).
    * It did not mark any backup that the previous policy kept (`kept_before`).

    A later commit comes from a host that still uses the shorter policy. That host must be reported, because it will
    delete the backups.
    """
    marks = all_marks(catalogue)
    wrong_before = {marks[point.id].sha256 for point in kept_before}
    commits = (marks[point.id] for point in points)
    earlier = (commit for commit in commits if commit.time <= until and _is_by_policy(commit))
    return {commit.sha256: commit for commit in earlier if commit.sha256 not in wrong_before}


def _is_by_policy(mark: Manifest) -> bool:
    """Check whether a backup was marked for deletion by a retention policy rather than by an operator. A manually
    deleted backup may contain a leaked Secret, so it must not be undeleted automatically.
    """
    return isinstance(mark.change, Expiry) and not is_by_hand(mark.change)
