"""Identify the backup with the newest data. A backup from a member without quorum may contain older data than its
timestamp suggests.
"""

from collections.abc import Sequence

from backstay.formats.comparison import ComparisonResult
from backstay.repository.lineage.catalogue import readable_facts
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.repository import Repository


def without_outdated(repository: Repository, points: Sequence[Manifest]) -> list[Manifest]:
    """Filter out the backups that may contain outdated data. `points` must be ordered oldest first.

    A backup is stale if it may be missing acknowledged writes, for example because it came from a member without
    quorum. A stale backup is kept only if its data is known to be at least as recent as the previously kept backup's,
    or if it is the cluster's first backup.
    """
    kept: list[Manifest] = []
    best: dict[str, Manifest] = {}
    for point in points:
        before = best.get(point.cluster)
        if before is None or not point.assessment.is_stale or _has_reached(repository, point, before):
            kept.append(point)
            best[point.cluster] = point
    return kept


def hidden_by_stale(points: Sequence[Manifest]) -> set[str]:
    """Return the IDs of the backups that may contain the newest data when the latest backup is stale, meaning that its
    data may be older than its timestamp suggests.

    The candidates are the last backup that is not stale, and the latest backup that each host has taken since then.
    """
    hidden: dict[str, str] = {}
    for point in reversed(points):
        if not point.assessment.is_stale:
            return {point.id, *hidden.values()} if hidden else set()
        hidden.setdefault(point.writer, point.id)
    return set(hidden.values())


def _has_reached(repository: Repository, stale: Manifest, before: Manifest) -> bool:
    comparison = stale.comparison
    if comparison is not None and (comparison.outcome, comparison.other) == (ComparisonResult.CONTINUES, before.id):
        return True
    own, other = readable_facts(repository, stale), readable_facts(repository, before)
    return own is not None and other is not None and own.revision >= other.revision
