"""Identify extra backups, which are taken outside the schedule to preserve etcd's revision history after an incident
(decision 0099).

In format 2, a manifest field marks an extra backup. Format 1 has no such field and uses an ordinary tag instead.
"""

from collections.abc import Sequence

from backstay.errors.suggest import fragment
from backstay.repository.document_fields import FORMAT_1
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.repository import Repository
lazy from backstay.repository.notes.tags import EXTRA_TAG, read_tags


def extra_backups(repository: Repository, points: Sequence[Manifest]) -> frozenset[str]:
    """Return the IDs of the extra (unscheduled) backups in `points`. No decryption key is required. Storage errors are
    propagated.
    """
    extra = {point.id for point in points if point.public.extra}
    of_format_1 = {point.id for point in points if point.format == FORMAT_1}
    if of_format_1:
        extra |= of_format_1 & tagged_as_extra(repository)
    return frozenset(extra)


def regular_backups(repository: Repository, points: Sequence[Manifest]) -> list[Manifest]:
    """Return the scheduled and manual backups in `points`. Storage errors are propagated."""
    extra = extra_backups(repository, points)
    return [point for point in points if point.id not in extra]


def extra_backup_warning(repository: Repository, point: Manifest) -> str:
    """Return a warning if the selected backup is an extra (unscheduled) backup, which the user may not expect.
    Otherwise return an empty string.
    """
    if not extra_backups(repository, [point]):
        return ""
    warning = (
        f"{point.id} is an extra (unscheduled) backup. If a deletion triggered this backup, the deleted data may "
        "already be missing from it"
    )
    earlier = [other for other in read_catalogue(repository).of_cluster(point.cluster) if other.time < point.time]
    if not (regular := regular_backups(repository, earlier)):
        return warning
    return f"{warning}; to use the preceding scheduled or manual backup instead, add `{fragment('--at {}', regular[-1].id)}`"


def tagged_as_extra(repository: Repository) -> frozenset[str]:
    """Return the IDs of the backups tagged `extra-backup`. This tag matters only for backups in repository format 1."""
    return frozenset(point for tag in read_tags(repository) if tag.text == EXTRA_TAG for point in tag.points)
