"""Classify deletion marks on backups that the retention policy keeps: a mark was either set under an earlier, shorter
policy or may be an attack.

Only this host's local state is trusted to explain a mark. The policy recorded in a commit is ignored because an
attacker with a signing key can forge it.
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
    """The retention policy used in this host's last check. `until` is the time when backstay.toml was last changed, so
    the policy cannot have been in effect any later.
    """

    policy: Policy
    until: datetime


@dataclass(frozen=True, slots=True)
class WrongMarks:
    """The backups that are marked or recorded as deleted even though the retention policy keeps them."""

    outdated: tuple[Manifest, ...]
    """The backups that were marked by this host, or by another host in accordance with this host's previous policy."""
    disputed: tuple[Manifest, ...]
    """The backups whose deletion marks cannot be explained by an earlier policy."""
    inherited: tuple[Manifest, ...]
    """The commits in which other hosts marked the `outdated` backups, excluding commits that this host has already recorded."""


def wrong_marks(
    catalogue: Catalogue,
    kept_by: Callable[[Policy], Sequence[Manifest]],
    policy: Policy,
    find_previous: Callable[[], PreviousPolicy | None],
    own_marks: Collection[str],
) -> WrongMarks:
    """Classify the marked backups that `policy` keeps as outdated or disputed. `kept_by` returns the marked backups
    that a given policy keeps.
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
    """Return the commits that the previous retention policy explains, keyed by SHA-256. Such a commit marked backups in
    `points` by policy no later than `until`, and did not mark any backup in `kept_before`.

    A later commit comes from a host that still uses the shorter policy. That host must be reported because it will
    delete the backups.
    """
    marks = all_marks(catalogue)
    wrong_before = {marks[point.id].sha256 for point in kept_before}
    commits = (marks[point.id] for point in points)
    earlier = (commit for commit in commits if commit.time <= until and _is_by_policy(commit))
    return {commit.sha256: commit for commit in earlier if commit.sha256 not in wrong_before}


def _is_by_policy(mark: Manifest) -> bool:
    """Check whether a deletion mark was set by a retention policy. A manually deleted backup must not be undeleted
    automatically because it may contain a leaked Secret.
    """
    return isinstance(mark.change, Expiry) and not is_by_hand(mark.change)
