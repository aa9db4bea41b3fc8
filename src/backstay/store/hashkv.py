"""Computes the HashKV of the running server on a background thread, on client request and after most compactions.

The native extension reads the database file without holding the GIL. In-memory records require the GIL, so they are
read in small batches, with pauses that let the server handle clients. `formats/hashkv.py` is the Python implementation,
which is also the fallback for records with an unusual encoding.
"""

import time
from collections.abc import Callable, Iterable
from functools import partial
from itertools import islice

from backstay.formats import hashkv
from backstay.formats.bbolt import Buffer, Database
from backstay.formats.hashkv import CURRENT_RULE, HashKV
from backstay.runtime import native
from backstay.store.record_leaves import ROWS_AT_HAND, Row
from backstay.store.state import StoreState, record_pages
from backstay.text.values import Revision

_BASE_BYTES = 32 << 20
"""The number of bytes that the native extension reads from the database file per call. Python can handle signals between calls."""
_MEMORY_BYTES = 64 << 10
"""The number of bytes of in-memory records that the native extension reads per call. This keeps each call under 0.1 ms."""


def plan_hash_kv(
    state: StoreState, at: Revision, compacted: Revision, *, is_compacting: bool = False
) -> Callable[[], HashKV]:
    """Capture the current data and return a function that computes its HashKV at revision `at`, as if it had been
    compacted at `compacted`.

    The returned function can be called from any thread. It raises `FormatError` if the database file is corrupt.
    """
    base, newer = state.base, state.frozen_rows()

    def compute() -> HashKV:
        found = _native_hash(base.database, newer, at, compacted, is_compacting) if native.absent is None else None
        return found or hashkv.hash_kv(partial(record_pages, base, newer), at, compacted, is_compacting=is_compacting)

    return compute


def survey_natively(database: Database, compacted: Revision, at: Revision) -> native.extension.StorePass | None:
    """Scan the records up to revision `at` with the native extension. Return None if the scan finds an anomaly, in
    which case the Python implementation must be used.
    """
    buffer, meta = database.buffer, database.meta
    kernel = native.extension.StorePass.begin(
        buffer, database.page_size, meta.high_water, meta.root, compacted, at, True
    )
    return kernel if kernel is not None and _read_all(kernel.read, buffer) else None


def _native_hash(
    database: Database, rows: Iterable[Row], at: Revision, compacted: Revision, is_compacting: bool
) -> HashKV | None:
    """Compute the HashKV with the native extension. Return None if the Python implementation must be used instead."""
    buffer, kernel = database.buffer, survey_natively(database, compacted, at)
    if kernel is None:
        return None
    rest = iter(rows)
    while some := list(islice(rest, ROWS_AT_HAND)):
        done = 0
        while done < len(some):
            begun = time.perf_counter()
            added = kernel.add_rows(buffer, some, done, _MEMORY_BYTES)
            if added is None:
                return None
            done = added
            time.sleep(time.perf_counter() - begun)
    _, _, live_keys, _, _ = kernel.totals
    if is_compacting and not live_keys:
        # A compaction after all keys have been deleted is a special case, so leave it to the Python implementation.
        return None
    if not kernel.begin_hash(buffer, at, compacted, CURRENT_RULE.skips_tombstone_at_compaction, False):
        return None
    if not _read_all(kernel.read_hash, buffer) or kernel.hash_kv is None:
        return None
    return HashKV(kernel.hash_kv, at, compacted)


def _read_all(read: Callable[[Buffer, int], int | None], buffer: Buffer) -> bool:
    """Call `read` until all data has been read. Return False if the native extension encounters a record that only the
    Python implementation can read.
    """
    while size := read(buffer, _BASE_BYTES):
        pass
    return size is not None
