"""Decides when a sweep deletes the batches that the timeline does not need.

No commit names deleted batches, because there are ten thousand a day, and no manifest refers to them.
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
"""Younger batches stay, because a command may still read them. The age only delays a deletion, and never causes one."""


def unneeded_batches(
    repository: Repository, catalogue: Catalogue, stored: Mapping[str, Blob], pinned: Collection[str], now: datetime
) -> tuple[Blob, ...]:
    """The batches to delete, the last ones first: an interrupted sweep then leaves chains without a gap.

    `pinned` are the ids of the backups that are in use.
    """
    batches = batches_in(stored.values(), catalogue.named_runs)
    young = {blob.name for blob in batches if now - blob.modified < BATCH_AGE}
    busy = {*pinned, *(f"{parts.lineage}-{parts.root}" for parts in map(object_names.parse_batch, young) if parts)}
    old = [blob for blob in batches if blob.name not in young]
    garbage = garbage_batches(repository, catalogue, list(stored.values()), old)
    unneeded = [blob for root, blobs in garbage.items() if root not in busy for blob in blobs]
    return tuple(sorted(unneeded, key=lambda blob: blob.name, reverse=True))
