"""The archive of another host, as far as the names of its batches tell. This needs no key.

Of several hosts, the one whose batches follow the latest backup keeps the archive. The others stop only when they see such a batch,
so a backup by a laptop, or by an earlier release, does not end the archive.
"""

from backstay.backups.archive.root_backup import Root
from backstay.blobs.interface import BlobStore, list_after
from backstay.repository import object_names
from backstay.repository.object_names import BatchName

_NO_HASH = "0" * 64


def last_batch_after(store: BlobStore, root: Root, known: str) -> str:
    """The name of the last batch that follows a later backup than `root`; empty if there is none.

    `known` is the previous answer, which keeps the listing short. Raises the errors of the storage.
    """
    prefix = f"{object_names.RUNS}{root.lineage}/log/"
    first = object_names.batch(BatchName(root.lineage, root.sequence + 1, 0, 0), _NO_HASH)
    start = max(first, known[: -len(_NO_HASH)]) if known.startswith(prefix) else first
    names = (blob.name for blob in list_after(store, prefix, start))
    return max(filter(object_names.parse_batch, names), default="")
