"""Finds the archive batches that are safe to delete because no restore point needs them, even if the deletion of a
backup is later undone. Pruning deletes these batches, and copying a repository skips them.

The batches that follow a backup form a chain, which is useless without its first batches, even if those are empty. A
chain is therefore kept or deleted as a whole. A batch is never deleted merely because it is corrupt or its key is
untrusted.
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
    """Return the archive batches in `candidates` that are no longer needed, grouped by the ID of the preceding backup.
    `stored` lists the repository's objects under `runs/` and may also include the manifests.

    Batches that cannot be decrypted are identified as unneeded only if the revision history of the preceding backup has
    been pruned.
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
    # Keep the batches of a backup that is only marked as expired, because the mark may be undone or may have been
    # written by an attacker. A backup is certainly gone only once its data files have been deleted.
    kept = {point.sequence for point in (*states.points, *states.expired, *still_readable(states, sizes))}
    with_history = {root for root in kept if root not in states.history_swept or has_history(signed[root], sizes)}
    evidence = {manifest.sequence for manifest in lineage.ignored}

    @cache
    def is_needed(root: int) -> bool:
        # A sequence number above `lineage.last` belongs to a backup that was taken after the catalogue was read, so
        # keep its batches.
        if root > lineage.last or root in evidence:
            return True
        return root in with_history and (root not in points or archive.needs_batches(points[root]))

    def is_before_all(batch: Blob) -> bool:
        """Check whether an archive batch was written days before the oldest backup that still has its revision history.
        This must be true of both the date in the batch's name and its modification time.
        """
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
        # A file that is marked complete but has no manifest was left by an interrupted backup.
        if link is not None and (link.is_complete or not is_needed(link.root)):
            yield link.root, blob
        elif link is None and is_before_all(blob):
            # This batch was written by version 0.2, so its backup cannot be identified without a private key.
            yield 0, blob
