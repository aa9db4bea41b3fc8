"""Decide when to prune archive batches that are no longer needed for point-in-time recovery.

Unlike the deletion of a backup, the deletion of a batch is not recorded in a repository commit. There can be thousands
of batches per day, and no manifest refers to them.
"""

from collections.abc import Collection, Mapping
from datetime import datetime, timedelta

from backstay.blobs.interface import Blob
from backstay.repository import object_names
from backstay.repository.archive.garbage import garbage_batches
from backstay.repository.archive.index import batches_in
from backstay.repository.lineage.catalogue import Catalogue
from backstay.repository.repository import Repository

BATCH_AGE = timedelta(hours=96)
"""The minimum age of an archive batch before it can be deleted, because a command may still be reading it. Reaching
this age does not by itself cause a deletion.
"""


def unneeded_batches(
    repository: Repository, catalogue: Catalogue, stored: Mapping[str, Blob], pinned: Collection[str], now: datetime
) -> tuple[Blob, ...]:
    """Return the archive batches to delete, newest first, so that an interrupted prune does not leave gaps in a chain.

    `pinned` contains the IDs of the backups that are in use.
    """
    batches = batches_in(stored.values(), catalogue.named_runs)
    young = {blob.name for blob in batches if now - blob.modified < BATCH_AGE}
    busy = {*pinned, *(f"{parts.lineage}-{parts.root}" for parts in map(object_names.parse_batch, young) if parts)}
    old = [blob for blob in batches if blob.name not in young]
    garbage = garbage_batches(repository, catalogue, list(stored.values()), old)
    unneeded = [blob for root, blobs in garbage.items() if root not in busy for blob in blobs]
    return tuple(sorted(unneeded, key=lambda blob: blob.name, reverse=True))
