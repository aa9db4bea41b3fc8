"""Keeps room for maintenance, so that a repository on a full storage can still be cleaned.

    gc/room-0 ... gc/room-3        random bytes that nobody reads

A lease, marks and the commit of a sweep must be written before anything may be deleted. If the storage is too full for them,
backstay deletes the `gc/room-N` objects one by one until the write succeeds. If that is not enough, it deletes old leases, old pins
and the oldest results of verifications.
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
"""How many of the newest objects below each of these prefixes always stay."""


def keep_room(store: BlobStore) -> None:
    """Create the missing `gc/room-N` objects. Errors of the storage are ignored, because the room is only a precaution."""
    with contextlib.suppress(errors.BackstayError):
        there = {blob.name for blob in store.list(PREFIX)}
        for number in range(PIECES):
            if (name := f"{PREFIX}{number}") not in there:
                store.put(name, os.urandom(PIECE_BYTES))


def with_room[Result](store: BlobStore, write: Callable[[], Result]) -> Result:
    """The result of `write`, which is called again after each deletion if the storage is full."""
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
        with contextlib.suppress(errors.BackstayError):  # the object may be locked
            store.delete(name)
            return True
    return False


def _expendable(store: BlobStore) -> Iterator[str]:
    """The names of the objects that can be deleted, beginning with those that only keep room."""
    yield from [blob.name for blob in store.list(PREFIX)]
    for prefix in _EXPENDABLE:
        oldest_first = sorted((blob.modified, blob.name) for blob in store.list(prefix))
        yield from [name for _, name in oldest_first[:-_KEPT]]
