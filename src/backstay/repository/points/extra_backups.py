"""Extra backups: those that save etcd's history after an accident, outside the schedule (decision 0099).

In format 2, the manifest says that a backup is one. Format 1 has no such field, so such a backup has an ordinary tag instead.
"""

from collections.abc import Sequence

from backstay.errors.suggest import fragment
from backstay.repository.document_fields import FORMAT_1
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.repository import Repository
lazy from backstay.repository.notes.tags import EXTRA_TAG, read_tags


def extra_backups(repository: Repository, points: Sequence[Manifest]) -> frozenset[str]:
    """The ids of the extra backups among `points`. It needs no key. Raises the errors of the storage."""
    extra = {point.id for point in points if point.public.extra}
    of_format_1 = {point.id for point in points if point.format == FORMAT_1}
    if of_format_1:
        extra |= of_format_1 & tagged_as_extra(repository)
    return frozenset(extra)


def regular_backups(repository: Repository, points: Sequence[Manifest]) -> list[Manifest]:
    """The scheduled and manual backups among `points`. Raises the errors of the storage."""
    extra = extra_backups(repository, points)
    return [point for point in points if point.id not in extra]


def extra_backup_warning(repository: Repository, point: Manifest) -> str:
    """What a person who expects last night's backup must know about `point`; empty unless it is an extra backup."""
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
    """The ids of the backups with the tag, which counts only for those of format 1."""
    return frozenset(point for tag in read_tags(repository) if tag.text == EXTRA_TAG for point in tag.points)
