"""Computes HashKV of a running store on another thread, for clients that ask for it and after every compaction.

The extension reads the base without Python's global lock. It needs the lock for the records in memory, so it reads them in small
pieces, with pauses in which the store serves its clients. `formats/hashkv.py` does the same in Python, and is also used for
unusual records.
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
"""The number of bytes that one call of the extension reads from the base. Between two calls, Python can handle signals."""
_MEMORY_BYTES = 64 << 10
"""The number of bytes that one call reads from the records in memory. Each call takes less than a tenth of a millisecond."""


def plan_hash_kv(
    state: StoreState, at: Revision, compacted: Revision, *, is_compacting: bool = False
) -> Callable[[], HashKV]:
    """A function that computes HashKV of the present store at revision `at`, as if it was compacted at `compacted`.

    Call the function on any thread. It raises `FormatError` if the base is damaged.
    """
    base, newer = state.base, state.frozen_rows()

    def compute() -> HashKV:
        found = _native_hash(base.database, newer, at, compacted, is_compacting) if native.absent is None else None
        return found or hashkv.hash_kv(partial(record_pages, base, newer), at, compacted, is_compacting=is_compacting)

    return compute


def survey_natively(database: Database, compacted: Revision, at: Revision) -> native.extension.StorePass | None:
    """The extension's survey of the records up to revision `at`; None if anything is unusual, so that Python must read them."""
    buffer, meta = database.buffer, database.meta
    kernel = native.extension.StorePass.begin(
        buffer, database.page_size, meta.high_water, meta.root, compacted, at, True
    )
    return kernel if kernel is not None and _read_all(kernel.read, buffer) else None


def _native_hash(
    database: Database, rows: Iterable[Row], at: Revision, compacted: Revision, is_compacting: bool
) -> HashKV | None:
    """The hash, computed by the extension; None if the Python version must do it."""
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
        return None  # only the Python version has the rule for the compaction of an emptied store
    if not kernel.begin_hash(buffer, at, compacted, CURRENT_RULE.skips_tombstone_at_compaction, False):
        return None
    if not _read_all(kernel.read_hash, buffer) or kernel.hash_kv is None:
        return None
    return HashKV(kernel.hash_kv, at, compacted)


def _read_all(read: Callable[[Buffer, int], int | None], buffer: Buffer) -> bool:
    """Call `read` until everything is read. False if the extension met a record that only the Python version can read."""
    while size := read(buffer, _BASE_BYTES):
        pass
    return size is not None
