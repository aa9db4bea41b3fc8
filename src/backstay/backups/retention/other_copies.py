"""Find the backups that also exist in another repository. If replication is required, a backup may be deleted from this
repository only after it has been replicated.

A replica contains the same backups with the same IDs. If a host backs up to several repositories at once, the backups
have different IDs. They are then considered identical if they have the same cluster and time, because they come from
the same snapshot.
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
    """Return the IDs of the backups in `points` that also exist in the repository `other` and have been verified there
    to at least the `intact` level.
    """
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
    """Return the IDs of the backups that may be deleted because they exist in one of the `others` or do not need to be
    replicated.

    A backup does not need to be replicated if it is more than `promised` older than the newest backup, or if it is an
    extra backup, which may exist in only one repository. An unreadable repository is treated as empty.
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
