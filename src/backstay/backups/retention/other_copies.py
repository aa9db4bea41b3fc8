"""Find the backups that also exist in another repository. If replication is required, the remaining backups normally
cannot be deleted from this repository (see `held_elsewhere`).

In a replica, backups keep their IDs and are matched by ID. A host can also back up to several repositories at once,
which gives the same snapshot a different ID in each. Such backups are matched by their cluster and time.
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
    """Return the IDs of the backups that do not have to wait for replication before they are deleted. A backup
    qualifies in any of these cases:

    * It exists and has been verified in one of the other repositories. An unreadable repository is treated as empty.
    * Its age, measured from the newest backup, exceeds the period given in `promised`.
    * Its manifest identifies it as an extra (unscheduled) backup.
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
