"""Warn when a restore point is missing objects because of deletions that this host knows about."""

from collections.abc import Iterator, Sequence

from backstay.backups.deletions.log import Deletion
from backstay.backups.deletions.summary import MOST_SHOWN, list_deletions
from backstay.errors.suggest import fragment
from backstay.repository.lineage.catalogue import read_catalogue, readable_facts
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.points.extra_backups import extra_backup_warning
from backstay.repository.repository import Repository


def deletion_notices(
    deletions: Sequence[Deletion], points: Sequence[Manifest], point: Manifest, revision: int
) -> Iterator[str]:
    """Yield warnings that the chosen restore point (the backup `point` at `revision`) is missing data because of
    earlier deletions that have not been undone. Only the `MOST_SHOWN` largest deletions are included.

    Each warning suggests a restore point among the backups in `points` that still has the deleted data.
    """
    whole = {one.id for one in points if one.lineage == point.lineage and not one.is_state_only}
    here = (one.saved_in([saved for saved in one.saved_states if saved.backup in whole]) for one in deletions)
    earlier = [one for one in here if one.state and (one.revision or revision) < revision]
    for listed in list_deletions(earlier, "", "")[:MOST_SHOWN]:
        at = fragment("--at {}", listed.deletion.state)
        yield (
            f"this restore point was created after the deletion of {listed.what}; to use the data from just before "
            f"the deletion, add `{at}` to this command or to `kube restore`"
        )


def doubt_about_extra_backup(repository: Repository, point: Manifest, deletions: Sequence[Deletion]) -> str:
    """Return a warning if `point` is an extra (unscheduled) backup, or an empty string otherwise. There is no warning
    if it is the first backup that was taken after the deleted objects had been restored. Storage errors are propagated.
    """
    warning = extra_backup_warning(repository, point)
    if not warning or not deletions:
        return warning
    earlier = [other for other in read_catalogue(repository).of_cluster(point.cluster) if other.time < point.time]
    own = readable_facts(repository, point)
    before = readable_facts(repository, earlier[-1]) if earlier else None
    if own is not None and before is not None and has_saved_return(deletions, before.revision, own.revision):
        return ""
    return warning


def has_saved_return(deletions: Sequence[Deletion], previous: int, revision: int) -> bool:
    """Check whether deleted objects were fully restored between the backups at revisions `previous` and `revision`.

    The restore counts as incomplete if any backed-up namespace or CRD from the same or a later deletion is still
    missing.
    """
    back = [one for one in deletions if one.is_back and previous < (one.restored or 0) <= revision]
    if not back:
        return False
    began = min(one.noticed for one in back)
    return all(one.is_back for one in deletions if one.noticed >= began and one.was_backed_up)
