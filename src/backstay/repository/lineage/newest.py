"""Finds the newest backup of a cluster without reading every manifest.

The commits that mark, sweep or recall a backup come after it, so the last manifests of a lineage tell which backup is the newest
and which runs it needs. These manifests are checked as usual. `read_newest` returns None if one of them is damaged or signed by a
revoked writer, if a sweep has deleted runs of the backup, or if the cluster has several lineages. Then the caller reads the whole
catalogue. Damage of older manifests is not noticed; `list`, `status` and `verify` report it.
"""

from collections.abc import Mapping, Sequence

from backstay.repository import object_names
from backstay.repository.lineage.catalogue import (
    DAMAGE,
    Catalogue,
    Lineage,
    floor_of,
    listed_manifests,
    read_end,
    read_manifest,
)
from backstay.repository.repository import Repository, sha256_text

MOST_READ = 1000
"""The most manifests to read: about ten days with a backup every quarter of an hour, and some maintenance commits."""


def read_newest(repository: Repository, cluster: str) -> Catalogue | None:
    """The newest backups of `cluster`, or of the only cluster if `cluster` is empty. None if the whole catalogue must be read.

    Raises the errors of the storage.
    """
    try:
        return _read(repository, cluster)
    except DAMAGE:
        return None


def _read(repository: Repository, cluster: str) -> Catalogue | None:
    numbers = listed_manifests(repository)
    found = _only_lineage(repository, numbers, cluster)
    if found is None:
        return None
    sequences = numbers[found]
    if len(sequences) <= MOST_READ or sequences[-1] - sequences[0] >= len(sequences):
        return None
    lineage = read_end(repository, found, sequences[-MOST_READ:])
    return Catalogue((lineage,)) if _is_usual(lineage) and _begins_well(repository, lineage, sequences[0]) else None


def _only_lineage(repository: Repository, numbers: Mapping[str, Sequence[int]], cluster: str) -> str | None:
    """The lineage of `cluster`; None if it has several: only the times of all backups tell which is the newest."""
    if cluster and len(numbers) > 1:
        heads = {lineage: read_manifest(repository, lineage, own[-1], None) for lineage, own in numbers.items()}
        numbers = {lineage: own for lineage, own in numbers.items() if heads[lineage].cluster == cluster}
    return next(iter(numbers)) if len(numbers) == 1 else None


def _is_usual(lineage: Lineage) -> bool:
    """Whether the newest backup depends on nothing but these manifests."""
    if lineage.damage is not None or lineage.ignored or not lineage.states.points:
        return False
    newest = lineage.states.points[-1]
    return lineage.states.swept_runs.isdisjoint(run.name for run in newest.runs)


def _begins_well(repository: Repository, lineage: Lineage, first: int) -> bool:
    """Whether the lineage may begin with number `first`: see `Floor`."""
    if first == 1:
        return True
    floor = floor_of(lineage.manifests)
    if floor is None or floor.sequence < first:
        return False
    return sha256_text(repository.fetch(object_names.manifest(lineage.id, floor.sequence))) == floor.sha256
