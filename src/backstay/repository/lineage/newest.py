"""Find the newest backup of a cluster without reading every manifest.

Commits that mark, prune or unmark a backup always follow it, so the last manifests of a lineage are sufficient to
determine the newest backup and its data files. These manifests are validated as usual. `read_newest` returns None, and
the caller reads the whole catalogue instead, in the following cases:
* the lineage is short or has a gap, or the cluster has several lineages;
* one of the last manifests is corrupt or signed by a revoked writer;
* any of the backup's data files were pruned.

Corruption in older manifests is not detected here, but `list`, `status` and `verify` report it.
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
"""The maximum number of manifests to read. This covers about ten days of backups at 15-minute intervals, plus some
maintenance commits.
"""


def read_newest(repository: Repository, cluster: str) -> Catalogue | None:
    """Read only the newest backups of `cluster` and return them as a catalogue. If the repository has only one lineage,
    `cluster` is ignored.

    Return None if this shortcut is not possible, in which case the caller must read the whole catalogue. Storage errors
    are propagated.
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
    """Return the ID of the cluster's backup chain (lineage) if it has exactly one, otherwise None. If the repository
    contains only one chain, `cluster` is not checked.

    With several chains, the newest backup can be found only by reading the timestamps of all backups.
    """
    if cluster and len(numbers) > 1:
        heads = {lineage: read_manifest(repository, lineage, own[-1], None) for lineage, own in numbers.items()}
        numbers = {lineage: own for lineage, own in numbers.items() if heads[lineage].cluster == cluster}
    return next(iter(numbers)) if len(numbers) == 1 else None


def _is_usual(lineage: Lineage) -> bool:
    """Check whether the newest backup can be determined from the manifests read so far."""
    if lineage.damage is not None or lineage.ignored or not lineage.states.points:
        return False
    newest = lineage.states.points[-1]
    return lineage.states.swept_runs.isdisjoint(run.name for run in newest.runs)


def _begins_well(repository: Repository, lineage: Lineage, first: int) -> bool:
    """Check whether a backup chain may start at sequence number `first`, meaning that any earlier manifests were pruned
    rather than lost (see `Floor`).
    """
    if first == 1:
        return True
    floor = floor_of(lineage.manifests)
    if floor is None or floor.sequence < first:
        return False
    return sha256_text(repository.fetch(object_names.manifest(lineage.id, floor.sequence))) == floor.sha256
