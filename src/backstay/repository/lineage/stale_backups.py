"""The newest backup is the one with the newest data. That of a member without a quorum may have older data than its time says."""

from collections.abc import Sequence

from backstay.formats.comparison import ComparisonResult
from backstay.repository.lineage.catalogue import readable_facts
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.repository import Repository


def without_outdated(repository: Repository, points: Sequence[Manifest]) -> list[Manifest]:
    """`points`, oldest first, without the stale ones that are not proven to have reached the backup before them."""
    kept: list[Manifest] = []
    best: dict[str, Manifest] = {}
    for point in points:
        before = best.get(point.cluster)
        if before is None or not point.assessment.is_stale or _has_reached(repository, point, before):
            kept.append(point)
            best[point.cluster] = point
    return kept


def hidden_by_stale(points: Sequence[Manifest]) -> set[str]:
    """The ids of the `points` that may have newer data than a stale last one: the last current one, and each host's last since."""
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
