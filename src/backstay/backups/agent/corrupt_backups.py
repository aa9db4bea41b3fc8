"""Decides which backups are known to be corrupt. They stay listed, but count neither for the schedule nor for the RPO."""

from collections.abc import Sequence

from backstay.repository.lineage.manifest import Manifest
from backstay.repository.notes.verification_results import DRILLED, Fact, rank, unresolved_failures
from backstay.repository.points.damage import damaged_points, lost_points
from backstay.repository.repository import Repository
from backstay.snapshot.verify import Level


def corrupt_points(repository: Repository, points: Sequence[Manifest], facts: Sequence[Fact]) -> frozenset[str]:
    """Return the IDs of those `points` that have a corrupt file or have failed verification. Raises the errors of the storage."""
    damaged = {point.id for point in damaged_points(repository, points)} | lost_points(repository, points)
    return frozenset(damaged | failed_verification(facts)) & {point.id for point in points}


def failed_verification(facts: Sequence[Fact]) -> set[str]:
    """Return the IDs of the backups whose data has failed a verification or a drill, and has not passed that check since.

    A drill counts if the restore failed, or if etcd started and served different data. If etcd did not start, the etcd binary or
    the host may be at fault.
    """
    failed_level: dict[str, int] = {}
    for fact in facts:
        has_started_etcd = len(fact.points) == 1 and len(fact.engine.split(", ")) > 1
        for point in fact.points:
            is_failed_drill = point.wanted == DRILLED and point.level != DRILLED
            if is_failed_drill and (has_started_etcd or rank(point.level) < rank(str(Level.REBUILT))):
                failed_level[point.point] = rank(point.level)
            elif point.point in failed_level and rank(point.level) > failed_level[point.point]:
                del failed_level[point.point]
    return {*unresolved_failures(facts), *failed_level}
