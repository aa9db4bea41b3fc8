"""Finds the batches that no state of the timeline needs, and that no recall of a backup can make necessary again.

A sweep deletes them, and a copy leaves them out. A batch is judged by the backup that it follows, and together with all other
batches after that backup: a chain is useless without its beginning, even if those batches are empty. So a batch is never garbage
because it is damaged, or because its key is not trusted.
"""

from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, timedelta
from functools import cache

from backstay.blobs.interface import Blob
from backstay.repository import object_names
from backstay.repository.archive.reader import ArchiveReader
from backstay.repository.lineage.catalogue import Catalogue, Lineage
from backstay.repository.lineage.point_states import has_history, still_readable
from backstay.repository.repository import Repository

_CLOCKS_DIFFER = timedelta(days=2)


def garbage_batches(
    repository: Repository, catalogue: Catalogue, stored: Sequence[Blob], candidates: Sequence[Blob]
) -> dict[str, list[Blob]]:
    """The batches among `candidates` that nothing needs, by the id of the backup that they follow.

    `stored` are the objects below `runs/`, and may include the manifests. Without a key, only the batches of backups that have lost
    their history are found.
    """
    archive = ArchiveReader(repository, catalogue.points, stored)
    found: dict[str, list[Blob]] = {}
    by_name = {blob.name: blob for blob in stored}
    for lineage in catalogue.lineages:
        own = [blob for blob in candidates if blob.name.split("/", 2)[1] == lineage.id]
        for root, blob in _garbage_of(archive, lineage, own, by_name) if own else ():
            found.setdefault(f"{lineage.id}-{root}", []).append(blob)
    return found


def _garbage_of(
    archive: ArchiveReader, lineage: Lineage, batches: Sequence[Blob], stored: Mapping[str, Blob]
) -> Iterator[tuple[int, Blob]]:
    states, sizes = lineage.states, archive.sizes(lineage.id)
    points = {point.sequence: point for point in states.points}
    signed = {manifest.sequence: manifest for manifest in lineage.manifests}
    # A commit alone never causes a deletion: it may be recalled, or come from a thief. Only the absence of runs is final.
    kept = {point.sequence for point in (*states.points, *states.expired, *still_readable(states, sizes))}
    with_history = {root for root in kept if root not in states.history_swept or has_history(signed[root], sizes)}
    evidence = {manifest.sequence for manifest in lineage.ignored}

    @cache
    def is_needed(root: int) -> bool:
        if root > lineage.last or root in evidence:  # the first is a backup that this catalogue does not have yet
            return True
        return root in with_history and (root not in points or archive.needs_batches(points[root]))

    def is_before_all(batch: Blob) -> bool:
        """Whether a batch is days older than every backup with a history, by its name and by the clock of the storage."""
        day = object_names.run_day(batch.name)
        return (
            bool(with_history)
            and not evidence
            and all(
                (blob := stored.get(signed[root].where)) is not None
                and batch.modified < blob.modified - _CLOCKS_DIFFER
                and day < f"{signed[root].time.astimezone(UTC) - _CLOCKS_DIFFER:%Y/%m/%d}"
                for root in with_history
            )
        )

    links = archive.index(lineage.id).links_of(batches)
    for blob in batches:
        link = links[blob.name]
        # Complete notes without a manifest are left over from an interrupted backup.
        if link is not None and (link.is_complete or not is_needed(link.root)):
            yield link.root, blob
        elif link is None and is_before_all(blob):  # a batch of version 0.2, whose backup only a key can tell
            yield 0, blob
