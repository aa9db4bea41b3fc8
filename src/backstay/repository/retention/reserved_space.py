"""Reserve space for maintenance so that a repository can still be pruned when its storage is full.

    gc/room-0 ... gc/room-3        placeholder files with random content

Pruning has to write a few files before it can delete anything: a lease, the marks on the backups to delete, and a
commit that records the prune. If the storage is too full for them, backstay deletes the placeholder files one at a time
until the write succeeds. If that is not enough, it deletes old leases, old pins (markers that a backup is in use) and
the oldest verification results.
"""

import contextlib
import os
from collections.abc import Callable, Iterator

from backstay import errors
from backstay.blobs.interface import BlobStore

PREFIX = "gc/room-"
PIECES = 4
PIECE_BYTES = 64 << 10
_EXPENDABLE = ("gc/", "pins/", "facts/")
_KEPT = 10
"""The number of newest non-placeholder objects kept under each prefix in `_EXPENDABLE`."""


def keep_room(store: BlobStore) -> None:
    """Reserve storage space for pruning by creating any missing `gc/room-N` placeholder objects. Storage errors are
    ignored because the reserve is only a precaution.
    """
    with contextlib.suppress(errors.BackstayError):
        there = {blob.name for blob in store.list(PREFIX)}
        for number in range(PIECES):
            if (name := f"{PREFIX}{number}") not in there:
                store.put(name, os.urandom(PIECE_BYTES))


def with_room[Result](store: BlobStore, write: Callable[[], Result]) -> Result:
    """Call `write` and return its result. While the storage is full, delete an expendable object and retry."""
    expendable = None
    while True:
        try:
            return write()
        except errors.StorageFull:
            expendable = expendable or _expendable(store)
            if not _delete_next(store, expendable):
                raise


def _delete_next(store: BlobStore, names: Iterator[str]) -> bool:
    for name in names:
        with contextlib.suppress(errors.BackstayError):  # The object may be locked.
            store.delete(name)
            return True
    return False


def _expendable(store: BlobStore) -> Iterator[str]:
    """Yield the names of the objects that can be deleted to free space, starting with the placeholder files."""
    yield from [blob.name for blob in store.list(PREFIX)]
    for prefix in _EXPENDABLE:
        oldest_first = sorted((blob.modified, blob.name) for blob in store.list(prefix))
        yield from [name for _, name in oldest_first[:-_KEPT]]
