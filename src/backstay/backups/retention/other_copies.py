"""Finds the points of a repository that other repositories have too, because only these may be deleted here.

A copy of a repository has the same points with the same ids. If a host backs up to several repositories at once, it adds a point
to each repository, and these points have different ids. Two such points count as the same if their cluster and time are equal,
because they come from one snapshot.
"""

from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractContextManager
from datetime import timedelta

from backstay import errors
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.notes.verification_results import newest_by_point, rank, read_facts
from backstay.repository.repository import Repository
from backstay.snapshot.verification_level import Level

Opened = Callable[[], AbstractContextManager[Repository]]
ENOUGH = str(Level.INTACT)


def held_by(points: Iterable[Manifest], other: Repository) -> frozenset[str]:
    """The ids of those `points` that the repository `other` has too, if they were verified in `other` to `intact` or better."""
    verified = newest_by_point(read_facts(other))
    held = [
        point
        for point in read_catalogue(other).require_intact().points
        if point.id in verified and rank(verified[point.id][1].level) >= rank(ENOUGH)
    ]
    ids = {manifest.id for manifest in held}
    snapshots = {(manifest.cluster, manifest.time) for manifest in held}
    return frozenset(point.id for point in points if point.id in ids or (point.cluster, point.time) in snapshots)


def held_elsewhere(points: Sequence[Manifest], others: Iterable[Opened], *, promised: timedelta) -> frozenset[str]:
    """The ids of `points` that may be deleted here, because one of `others` holds them or because they need no copy.

    A point needs no copy if it is older than the newest point by more than `promised`, or is an extra backup, which may be in
    one repository alone. A repository that cannot be read counts as empty.
    """
    newest = max((point.time for point in points), default=None)
    removable = {point.id for point in points if newest is not None and newest - point.time > promised}
    removable |= {point.id for point in points if point.public.extra}
    for open_repository in others:
        try:
            with open_repository() as repository:
                removable |= held_by(points, repository)
        except errors.BackstayError:
            continue
    return frozenset(removable)
