"""Detect whether another host is archiving changes. Only the names of its archive batches are read, so no decryption
key is needed.

If several hosts back up a cluster, only one needs to archive: the host whose batches are based on the latest backup.
The other hosts stop when they see such a batch, not when they see the backup itself. A backup taken from a laptop or by
an older release therefore does not interrupt archiving.
"""

from backstay.backups.archive.root_backup import Root
from backstay.blobs.interface import BlobStore, list_after
from backstay.repository import object_names
from backstay.repository.object_names import BatchName

_NO_HASH = "0" * 64


def last_batch_after(store: BlobStore, root: Root, known: str) -> str:
    """Return the name of the last archive batch that is based on a newer backup in the same lineage as `root`, or an
    empty string if there is none.

    Pass the previous result as `known` so that fewer objects have to be listed. Storage errors are propagated.
    """
    prefix = f"{object_names.RUNS}{root.lineage}/log/"
    first = object_names.batch(BatchName(root.lineage, root.sequence + 1, 0, 0), _NO_HASH)
    start = max(first, known[: -len(_NO_HASH)]) if known.startswith(prefix) else first
    names = (blob.name for blob in list_after(store, prefix, start))
    return max(filter(object_names.parse_batch, names), default="")
