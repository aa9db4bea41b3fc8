"""Preserve the content of corrupt objects before `repair` or `copy --switch` replaces them."""

from contextlib import suppress
from functools import partial

from backstay import errors
from backstay.blobs.interface import BlobStore
from backstay.repository import object_names
from backstay.repository.damage_reports import stored_sha256
from backstay.repository.lineage.commit import put_run


def copy_to_quarantine(store: BlobStore, name: str) -> None:
    """Copy an object's current content to `quarantine/` before it is replaced or deleted."""
    sha256 = stored_sha256(store, name)
    if sha256 is not None:
        with suppress(errors.BlobExists):  # An interrupted repair may already have created the object.
            target = f"{object_names.QUARANTINE}{name}.{sha256[:16]}"
            put_run(store, target, partial(store.get, name), store.stat(name).size)
