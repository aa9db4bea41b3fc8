"""Read a snapshot or data directory once and collect the information that other commands need.

`status` prints part of the inspection, `verify` evaluates it, and `save` uses it to decide whether to keep a file. A
single pass checks the structure, scans the records, computes etcd's HASH and decodes the metadata buckets, while a
background thread computes the SHA-256. HashKV depends on the latest record of each key, so it requires a second pass,
which runs only on request.

Inspecting a corrupt file does not fail; the corruption is listed in the result.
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
    """Inspect an open snapshot or data directory.

    * Pass a hashing rule as `with_hash_kv` to compute HashKV at the latest revision. HashKV is skipped if pages or
      records are corrupt.
    * Set `with_hash` to False to avoid reading large values in full. etcd's HASH may then be reported as 0.
    * Set `classifies` to also compute the per-record flags and hashes for a backup, if this is possible while computing
      HashKV.

    For a data directory, the structure check and HASH cover only the database file. The records and other entries also
    include the changes in the WAL.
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
    """Inspect a database file on its own, without a WAL or a SHA-256 trailer."""
    return _read(OpenedStore(Path(), database, ()), with_hash_kv, SilentProgress(), with_hash=True)


def _read(
    store: OpenedStore, rule: HashRule | None, progress: Progress, *, with_hash: bool, classifies: bool = False
) -> Inspection:
    """Inspect the database with the Rust extension if possible, falling back to the Python implementation, which can
    report corruption.
    """
    found = None
    if native.absent is None:
        found = native_walk.read(store, rule, progress, with_hash=with_hash, classifies=classifies)
    return found or walk.read(store, rule, progress)
