"""Storage helpers that the archive uploader uses to check and write individual batches and key slots."""

import contextlib
from collections.abc import Collection, Sequence
from itertools import groupby

from backstay import errors
from backstay.blobs.interface import Blob, BlobStore, Content, list_after
from backstay.repository import object_names
from backstay.repository.lineage.commit import put_run

_FEW_NAMES = 16
"""The number of objects up to which separate requests are faster than a listing, if the storage can only list whole
directories.
"""


def size_in(store: BlobStore, name: str) -> int | None:
    """Return the size of an object, or None if it does not exist."""
    try:
        return store.stat(name).size
    except errors.BlobNotFound:
        return None


def sizes_in(store: BlobStore, names: Collection[str]) -> dict[str, int]:
    """Return the sizes of the named objects, omitting objects that do not exist. Older objects in the same directories
    do not normally increase the number of requests.
    """
    if len(names) <= _FEW_NAMES and store.features().lists_whole_folders:
        return {name: size for name in names if (size := size_in(store, name)) is not None}
    sizes: dict[str, int] = {}
    for folder, in_folder in groupby(sorted(names), key=lambda name: name.rpartition("/")[0]):
        before_first = next(in_folder)[:-1]
        sizes |= {blob.name: blob.size for blob in list_after(store, f"{folder}/", before_first)}
    return {name: sizes[name] for name in names if name in sizes}


def batches_from(store: BlobStore, lineage: str, root: int, number: int) -> Sequence[Blob]:
    """List the archive batches that were written after a backup. `root` is the backup's sequence number, and `number`
    is the position of the first batch to list.
    """
    first = object_names.batch(object_names.BatchName(lineage, root, number, 0), "")
    listed = list_after(store, f"{first.rpartition('/')[0]}/", first)
    return [blob for blob in listed if object_names.parse_batch(blob.name)]


def store_new(store: BlobStore, name: str, content: Content, size: int) -> int:
    """Upload an object that may already exist, and return its stored size. Raises `BlobNotFound` if the storage dropped
    it.

    The size is checked because the storage may treat an upload that timed out as complete.
    """
    with contextlib.suppress(errors.BlobExists):
        put_run(store, name, content, size)
    return store.stat(name).size


def store_again(store: BlobStore, name: str, content: Content, size: int, *, replaces: bool) -> None:
    """Upload a missing object again, or overwrite a corrupt one if `replaces` is true. Raises `ObjectDamaged` if the
    stored size is wrong, and propagates storage errors.
    """
    if replaces:
        store.put(name, content, create_only=False)
    if (store.stat(name).size if replaces else store_new(store, name, content, size)) != size:
        raise errors.ObjectDamaged(
            f"the size of `{name}` in the storage does not match the {size} bytes that were uploaded",
            where=store.location,
            next_step="the upload may have been truncated; check the storage server's logs and free disk space",
        )
