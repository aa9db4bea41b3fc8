"""Two hashes of a file: SHA-256 of its content, computed in the background, and HashKV at any revision.

`inspect` uses the SHA-256, and `backstay hashkv` uses HashKV. etcd has a third hash, the HASH of `snapshot status`. `inspect`
computes this HASH while it reads the elements.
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
"""Chunks are large, because after each chunk the thread must wait for the GIL. The main thread holds the GIL for milliseconds."""

_WORTH_A_THREAD_BYTES = 1 << 20


class BackgroundDigest:
    """Computes the SHA-256 of buffer[:size] in a thread, while the main thread reads the store. Hashing releases the GIL.

    Use this as a context manager; the buffer must stay open until the block ends. If the block ends early, the digest is abandoned.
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
            # `result` raises it again, because no caller can catch an exception of this thread.
            self._failure = problem


def hash_kv_of(store: OpenedStore, at: Revision, rule: HashRule = CURRENT_RULE) -> HashKV:
    """HashKV of `store` at revision `at` (0 = current), by `rule`.

    Raises `RevisionFuture`, `RevisionCompacted`, and `FormatError` at the first damage.
    """
    compact_revision = store.compact_revision
    if at < 0:
        # etcd accepts a negative revision. No record is that old, so the result is the hash of an empty store.
        return HashKV(EMPTY_HASH, at, compact_revision)
    wanted = hashkv.check_revision(at, store.revision, compact_revision, rule)
    return hash_kv_at(store, wanted, compact_revision, rule)


def hash_kv_at(store: OpenedStore, at: Revision, compact_revision: Revision, rule: HashRule) -> HashKV:
    """Like `hash_kv_of`, but does not check the revisions. `compact_revision` may be higher than the store's own."""
    found = None if native.absent else native_walk.hash_kv(store, at, compact_revision, rule)
    return found or hashkv.hash_kv(store.pages, at, compact_revision, rule)
