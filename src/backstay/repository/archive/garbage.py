"""Finds the batches that no state of the timeline needs, and that no recall of a backup can make necessary again.

A sweep deletes them, and a copy leaves them out. A batch is judged by the backup that it follows, and together with all other
batches after that backup: a chain is useless without its beginning, even if those batches are empty. So a batch is never garbage
because it is damaged, or because its key is not trusted.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cache

from backstay.blobs.interface import Blob
from backstay.repository.archive.reader import ArchiveReader
from backstay.repository.lineage.catalogue import Catalogue, Lineage
from backstay.repository.lineage.point_states import has_history, still_readable
from backstay.repository.repository import Repository


def garbage_batches(
    repository: Repository, catalogue: Catalogue, stored: Sequence[Blob], candidates: Sequence[Blob]
) -> dict[str, list[Blob]]:
    """The batches among `candidates` that nothing needs, by the id of the backup that they follow.

    `stored` are the objects below `runs/`. Without a key, only the batches of deleted backups are found.
    """
    archive = ArchiveReader(repository, catalogue.points, stored)
    found: dict[str, list[Blob]] = {}
    for lineage in catalogue.lineages:
        own = [blob for blob in candidates if blob.name.split("/", 2)[1] == lineage.id]
        for root, blob in _garbage_of(archive, lineage, own) if own else ():
            found.setdefault(f"{lineage.id}-{root}", []).append(blob)
    return found


def _garbage_of(archive: ArchiveReader, lineage: Lineage, batches: Sequence[Blob]) -> Iterator[tuple[int, Blob]]:
    states, sizes = lineage.states, archive.sizes(lineage.id)
    points = {point.sequence: point for point in states.points}
    signed = {manifest.sequence: manifest for manifest in lineage.manifests}
    # A commit alone never causes a deletion: it may be recalled, or come from a thief. Only the absence of runs is final.
    kept = {point.sequence for point in (*states.points, *states.expired, *still_readable(states, sizes))}
    evidence = {manifest.sequence for manifest in lineage.ignored}

    @cache
    def is_needed(root: int) -> bool:
        if root > lineage.last or root in evidence:  # the first is a backup that this catalogue does not have yet
            return True
        if root not in kept or (root in states.history_swept and not has_history(signed[root], sizes)):
            return False
        return root not in points or archive.needs_batches(points[root])

    links = archive.index(lineage.id).links_of(batches)
    for blob in batches:
        link = links[blob.name]
        # Complete notes without a manifest are left over from an interrupted backup.
        if link is not None and (link.is_complete or not is_needed(link.root)):
            yield link.root, blob
