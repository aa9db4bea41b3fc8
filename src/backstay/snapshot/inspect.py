"""Reads a store on disk once, and collects everything that other commands need.

`status` prints a part of the inspection, `verify` evaluates it, and `save` uses it to decide whether a file may be kept. One pass
checks the structure, surveys the records, computes etcd's HASH and decodes the small buckets; a thread computes the SHA-256
meanwhile. HashKV depends on the newest record of each key, so HashKV needs a second pass, which runs only on request.

The inspection of a damaged file succeeds, and lists the damage.
"""

import contextlib
from dataclasses import replace
from pathlib import Path

from backstay.formats.bbolt import Database
from backstay.formats.hashkv import HashRule
from backstay.snapshot.inspection import Inspection, Trailer
from backstay.telemetry import Progress, SilentProgress
lazy from backstay.runtime import file_status, native
lazy from backstay.snapshot import native_walk, walk
lazy from backstay.snapshot.hash import BackgroundDigest
lazy from backstay.snapshot.opened import OpenedStore

__all__ = ["Inspection", "Trailer", "inspect", "inspect_database"]


def inspect(
    store: OpenedStore,
    *,
    with_trailer: bool = True,
    with_hash: bool = True,
    with_hash_kv: HashRule | None = None,
    classifies: bool = False,
    progress: Progress | None = None,
) -> Inspection:
    """Inspect an opened store.

    With `with_hash_kv`, HashKV at the newest revision is computed by this rule, unless the store is damaged. Without `with_hash`,
    etcd's HASH may be 0, so that large values need not be read completely. With `classifies`, the pass for HashKV also classifies
    the records for a backup, if possible.

    For a data directory, structure and HASH describe only its database. Records and other entries include the changes in the log.
    """
    with contextlib.ExitStack() as stack:
        digest = None
        if with_trailer and store.trailer is not None and not file_status.is_dir(store.path):
            digest = stack.enter_context(BackgroundDigest(store.database.buffer, store.content_size))
        inspection = _read(
            store, with_hash_kv, progress or SilentProgress(), with_hash=with_hash, classifies=classifies
        )
        trailer = Trailer.MISSING if store.trailer is None else Trailer.NOT_COMPARED
        if file_status.is_dir(store.path):
            trailer = Trailer.NOT_DUE
        if digest is not None:
            trailer = Trailer.RIGHT if digest.result() == store.trailer else Trailer.WRONG
    return replace(inspection, content_size=store.content_size, trailer=trailer)


def inspect_database(database: Database, *, with_hash_kv: HashRule | None = None) -> Inspection:
    """Inspect a database without its log and without a trailer to compare."""
    return _read(OpenedStore(Path(), database, ()), with_hash_kv, SilentProgress(), with_hash=True)


def _read(
    store: OpenedStore, rule: HashRule | None, progress: Progress, *, with_hash: bool, classifies: bool = False
) -> Inspection:
    """Read undamaged stores with the Rust extension, and all other stores in Python, which reports the damage."""
    found = None
    if native.absent is None:
        found = native_walk.read(store, rule, progress, with_hash=with_hash, classifies=classifies)
    return found or walk.read(store, rule, progress)
