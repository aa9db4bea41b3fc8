"""Requests for single objects of a storage, which the sender makes for batches and for key slots."""

import contextlib
from collections.abc import Collection, Sequence
from itertools import groupby

from backstay import errors
from backstay.blobs.interface import Blob, BlobStore, Content, list_after
from backstay.repository import object_names
from backstay.repository.lineage.commit import put_run

_FEW_NAMES = 16
"""Asking for each of so many names is quicker than listing a folder with the batches of a day."""


def size_in(store: BlobStore, name: str) -> int | None:
    """The size of an object; None if it does not exist."""
    try:
        return store.stat(name).size
    except errors.BlobNotFound:
        return None


def sizes_in(store: BlobStore, names: Collection[str]) -> dict[str, int]:
    """The sizes of those of the `names` that exist. The requests do not depend on how many older objects their folders have."""
    if len(names) <= _FEW_NAMES and store.features().lists_whole_folders:
        return {name: size for name in names if (size := size_in(store, name)) is not None}
    sizes: dict[str, int] = {}
    for folder, in_folder in groupby(sorted(names), key=lambda name: name.rpartition("/")[0]):
        before_first = next(in_folder)[:-1]
        sizes |= {blob.name: blob.size for blob in list_after(store, f"{folder}/", before_first)}
    return {name: sizes[name] for name in names if name in sizes}


def batches_from(store: BlobStore, lineage: str, root: int, number: int) -> Sequence[Blob]:
    """List the batches after the backup with the sequence `root`, from the position `number` in their chain on."""
    first = object_names.batch(object_names.BatchName(lineage, root, number, 0), "")
    listed = list_after(store, f"{first.rpartition('/')[0]}/", first)
    return [blob for blob in listed if object_names.parse_batch(blob.name)]


def store_new(store: BlobStore, name: str, content: Content, size: int) -> int:
    """Store an object unless it exists, and return its size in the storage. Raises `BlobNotFound` if the storage dropped it.

    The size is checked because a storage may consider an upload complete although it timed out.
    """
    with contextlib.suppress(errors.BlobExists):
        put_run(store, name, content, size)
    return store.stat(name).size


def store_again(store: BlobStore, name: str, content: Content, size: int, *, replaces: bool) -> None:
    """Store an object that is missing, or that `replaces` a damaged one. Raises `ObjectDamaged`, and the errors of the storage."""
    if replaces:
        store.put(name, content, create_only=False)
    if (store.stat(name).size if replaces else store_new(store, name, content, size)) != size:
        raise errors.ObjectDamaged(
            f"the size of `{name}` in the storage does not match the {size} bytes that were uploaded",
            where=store.location,
            next_step="the upload may have been truncated; check the storage server's logs and free disk space",
        )
