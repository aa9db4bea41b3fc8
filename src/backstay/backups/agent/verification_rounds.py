"""Prepare and summarise a verification round, in which a host verifies those backups in a repository that are due for a check."""

from collections.abc import Iterator, Sequence
from datetime import datetime

from backstay.backups.agent.destination import CheckResult
from backstay.backups.agent.objectives import REBUILD_EVERY
from backstay.findings.backups import POINTS_DISPUTED
from backstay.findings.repositories import NAME_SHARED
from backstay.repository.lineage.catalogue import Catalogue
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.repository import Repository
from backstay.text.plural import counted
lazy from backstay.backups.restore.verify import RepositoryVerification
lazy from backstay.policy.verification import Checked, oldest
lazy from backstay.repository.notes.verification_results import LEVELS, Fact, rank
lazy from backstay.repository.points.name_conflicts import conflicting_clusters

_PART_BYTES = 1 << 30
"""The number of bytes to verify before saving the results, so that an interrupted verification keeps most of its progress."""


def split_by_size(points: Sequence[Manifest]) -> Iterator[list[Manifest]]:
    """Split the backups into groups of about `_PART_BYTES` so that each group's results can be saved separately. At
    least one group is always yielded.
    """
    part = list[Manifest]()
    seen = set[str]()
    size = 0
    for point in points:
        part.append(point)
        size += sum(run.size for run in point.runs if run.name not in seen)
        seen |= {run.name for run in point.runs}
        if size >= _PART_BYTES:
            yield part
            part = []
            seen = set()
            size = 0
    if part or not points:
        yield part


def _summary(points: Sequence[Manifest]) -> str:
    """Format the number of backups and the ID of the first one."""
    return f"{counted(len(points), 'backup')}: {points[0].id}{', ...' if len(points) > 1 else ''}"


def last_verifications(points: Sequence[Manifest], facts: Sequence[Fact], level: str) -> list[Checked]:
    """Return each backup with the time at which it was last verified to at least `level`."""
    last: dict[str, datetime] = {}
    for fact in facts:
        for point in fact.points:
            if rank(point.level) >= rank(level):
                last[point.point] = fact.time
    return [Checked(id=manifest.id, made=manifest.time, verified=last.get(manifest.id)) for manifest in points]


def last_round(facts: Sequence[Fact], level: str) -> datetime | None:
    """Return the time of the latest verification that requested `level`, or None if there was none."""
    rounds = [fact.time for fact in facts if any(rank(point.wanted) == rank(level) for point in fact.points)]
    return max(rounds, default=None)


def round_result(
    repository: Repository,
    verified: RepositoryVerification,
    catalogue: Catalogue,
    disputed: Sequence[Manifest],
    facts: Sequence[Fact],
    level: str,
    now: datetime,
    last: datetime | None,
    *,
    destination: str,
    cluster: str,
) -> CheckResult:
    """Summarise a verification round for the backups of `cluster`. `last` is the time of the previous round."""
    since = last or now - REBUILD_EVERY
    # Any host may mark an expired backup for deletion. If the retention policy still keeps the backup, the deletion is
    # reported as disputed.
    marks = (commit for lineage in catalogue.lineages for commit in lineage.states.marks.values())
    marked = sum(commit.time >= since and commit.cluster == cluster for commit in marks)
    points = [point for point in catalogue.points if point.cluster == cluster]
    findings = [POINTS_DISPUTED.at(destination, _summary(disputed))] if disputed else []
    if shared := conflicting_clusters(repository, points):
        findings.append(NAME_SHARED.at(destination, shared))
    reached = {point.level for point in verified.points}
    best = max((rank(reached_level) for reached_level in reached), default=-1)
    return CheckResult(
        verified=len(verified.points),
        findings=(*verified.all_findings, *findings),
        levels={name: now for name in LEVELS[: best + 1]} if best >= rank(level) else {},
        waiting_since=oldest(last_verifications(points, facts, level)),
        points=len(points),
        disputed=len(disputed),
        marked_since=max(0, marked - len(disputed)),
    )
