"""Compute a snapshot's SHA-256 (in the background) and its HashKV at any revision.

`inspect` uses the SHA-256, and `backstay hashkv` uses HashKV. etcd's third hash, the HASH shown by `snapshot status`,
is computed by `inspect` as it reads the database.
"""

import hashlib
import threading
from types import TracebackType

from backstay.formats import hashkv
from backstay.formats.bbolt import Buffer
from backstay.formats.hashkv import CURRENT_RULE, EMPTY_HASH, HashKV, HashRule
from backstay.runtime import native
from backstay.snapshot.opened import OpenedStore
from backstay.text.values import Revision
lazy from backstay.snapshot import native_walk

_CHUNK_BYTES = 32 << 20
"""The hashing chunk size. It is large because the thread must reacquire the GIL after each chunk, which can take milliseconds."""

_WORTH_A_THREAD_BYTES = 1 << 20


class BackgroundDigest:
    """A context manager that computes the SHA-256 of `buffer[:size]`, on a background thread unless the data is small.
    Hashing releases the GIL, so the main thread can read the database in parallel.

    The buffer must stay open until the block exits. If the block exits early, the computation is cancelled.
    """

    def __init__(self, buffer: Buffer, size: int) -> None:
        self._buffer = buffer
        self._size = min(size, len(buffer))
        self._digest = hashlib.sha256()
        self._abandoned = threading.Event()
        self._failure: BaseException | None = None
        self._thread = threading.Thread(target=self._run, name="sha256", daemon=True)
        self._started = self._size >= _WORTH_A_THREAD_BYTES

    def __enter__(self) -> BackgroundDigest:
        if self._started:
            self._thread.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, problem: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._abandoned.set()
        if self._started:
            self._thread.join()

    def result(self) -> bytes:
        """Wait for the digest, and return its 32 bytes."""
        if self._started:
            self._thread.join()
        else:
            self._run()
        if self._failure is not None:
            raise self._failure
        return self._digest.digest()

    def _run(self) -> None:
        try:
            with memoryview(self._buffer) as view:
                for start in range(0, self._size, _CHUNK_BYTES):
                    if self._abandoned.is_set():
                        return
                    with view[start : min(start + _CHUNK_BYTES, self._size)] as chunk:
                        self._digest.update(chunk)
        except BaseException as problem:
            # Save the exception so that `result` can re-raise it on the calling thread.
            self._failure = problem


def hash_kv_of(store: OpenedStore, at: Revision, rule: HashRule = CURRENT_RULE) -> HashKV:
    """Compute the HashKV of `store` at revision `at` (0 for the current revision) using `rule`.

    Raises `RevisionFuture` or `RevisionCompacted` if the revision is unavailable, and `FormatError` if the data is
    corrupt.
    """
    compact_revision = store.compact_revision
    if at < 0:
        # etcd accepts a negative revision. No record is that old, so the result is the hash of an empty database.
        return HashKV(EMPTY_HASH, at, compact_revision)
    wanted = hashkv.check_revision(at, store.revision, compact_revision, rule)
    return hash_kv_at(store, wanted, compact_revision, rule)


def hash_kv_at(store: OpenedStore, at: Revision, compact_revision: Revision, rule: HashRule) -> HashKV:
    """Compute HashKV like `hash_kv_of`, but without validating the revisions. `compact_revision` may be higher than the
    stored compact revision.
    """
    found = None if native.absent else native_walk.hash_kv(store, at, compact_revision, rule)
    return found or hashkv.hash_kv(store.pages, at, compact_revision, rule)
