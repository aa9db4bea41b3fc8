"""Marks on points that the retention policy keeps: which of them a shorter policy explains, and which may be a thief's.

Only this host's own memory explains a mark. What a commit says about its policy does not count, because a thief can sign anything.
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
    """The policy of this host's last check. It has applied `until` backstay.toml was last changed, at most."""

    policy: Policy
    until: datetime


@dataclass(frozen=True, slots=True)
class WrongMarks:
    """The points that are marked or listed as deleted, although the policy keeps them."""

    outdated: tuple[Manifest, ...]
    """This host has marked these, or another host has, as this host's previous policy wanted."""
    disputed: tuple[Manifest, ...]
    """The other points."""
    inherited: tuple[Manifest, ...]
    """The commits with which other hosts have marked `outdated` points, unless this host already remembers them."""


def wrong_marks(
    catalogue: Catalogue,
    kept_by: Callable[[Policy], Sequence[Manifest]],
    policy: Policy,
    find_previous: Callable[[], PreviousPolicy | None],
    own_marks: Collection[str],
) -> WrongMarks:
    """Sort the marked points that `policy` keeps. `kept_by` returns the marked points that a policy keeps."""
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
    """The commits that have marked `points` by the time `until`, and none of `kept_before`, by their SHA-256.

    A later commit comes from a host that still has the shorter policy. That host will delete the points, so it must be reported.
    """
    marks = all_marks(catalogue)
    wrong_before = {marks[point.id].sha256 for point in kept_before}
    commits = (marks[point.id] for point in points)
    earlier = (commit for commit in commits if commit.time <= until and _is_by_policy(commit))
    return {commit.sha256: commit for commit in earlier if commit.sha256 not in wrong_before}


def _is_by_policy(mark: Manifest) -> bool:
    """What a person has deleted must not come back, because it may have a leaked Secret."""
    return isinstance(mark.change, Expiry) and not is_by_hand(mark.change)
