"""Schedule checkpoints and run them on a dedicated thread.

A checkpoint writes the records that exist only in the WAL to the database file (the "base") and then truncates the WAL.

* A checkpoint is due after `snapshot_count` entries, but is postponed so that checkpoints take no more than 5% of the
  time. It is also due when the records that are not yet in the database file use too much memory.
* New records are normally added to the existing file. A child process rewrites the file if too much of it is unused, if
  the space is needed to stay within the quota, or if a client requests defragmentation.
* `start` plans the checkpoint on the event loop thread. Another thread then writes the file and truncates the WAL.
* `finish` switches the server to the new file, again on the event loop thread.

If a checkpoint fails, the server continues to use the old file, logs the error and retries later.
"""

import logging
import threading
from collections.abc import Callable
from typing import BinaryIO

from backstay import errors
from backstay.errors import BackstayError
from backstay.formats.mvcc import KeyValue
from backstay.runtime.clock import Clock
from backstay.store.durable import DurableStore, adopt, plan_checkpoint, run_checkpoint, snapshot_file
from backstay.store.durable.checkpoint import CheckpointPlan, ChildBuilder
from backstay.store.durable.incremental_checkpoint import BuiltBase
from backstay.store.encryption import Sealing

_LOG_BYTES = 32 << 20
"""The total size of records not yet written to the database file at which a checkpoint is due, regardless of their number."""
_UNUSED_SHARE, _UNUSED_BYTES = 4, 4 << 20
"""The thresholds for rewriting the database file to reclaim space. The unused space must exceed both a quarter of the
file and 4 MiB. A lower threshold applies if the database is close to its quota.
"""
_QUOTA_SHARE = 10
_LEAST_LOG_BYTES = 1 << 20
_SHARE_OF_TIME = 20
"""The minimum pause after a checkpoint, as a multiple of the checkpoint's duration. Only checkpoints triggered by
`snapshot_count` wait for this pause.
"""
_RETRY_SECONDS = 60.0

Done = Callable[[BackstayError | None], None]
"""A callback that receives None if the checkpoint succeeded, or the error if it failed."""

_log = logging.getLogger(__name__)


class Checkpointing:
    """The checkpoint scheduler of the embedded server."""

    def __init__(self, store: DurableStore, clock: Clock, snapshot_count: int, quota: int) -> None:
        self._store = store
        self._clock = clock
        self._snapshot_count = snapshot_count
        # Only a checkpoint frees the space used by compacted history, so a small quota requires more frequent
        # checkpoints.
        self._log_bytes = min(_LOG_BYTES, max(_LEAST_LOG_BYTES, quota // _QUOTA_SHARE)) if quota else _LOG_BYTES
        self._quota = quota
        self._entries = max(0, store.state.consistent_index - store.base_index)
        self._bytes = sum(len(item.key) + len(item.value) for _, item in store.state.records())
        self._free_bytes = 0
        """The total size of the free pages in the database file."""
        self._must_rewrite = False
        """Whether the next checkpoint must rewrite the database file instead of adding to it. A failed checkpoint may
        already have added the new records, and they must not be added twice.
        """
        self._plan: CheckpointPlan | None = None
        self._covered = (0, 0)
        """The number and total size of the WAL entries covered by the running checkpoint."""
        self._built: BuiltBase | None = None
        self._failure: BackstayError | None = None
        self._callbacks: list[Done] = []
        """The callbacks to invoke when the running checkpoint finishes."""
        self._requested: list[Done] = []
        """The callbacks to invoke when the next checkpoint finishes."""
        self._must_defragment = False
        """Whether a requested checkpoint must rewrite the database file."""
        self._rest_until = clock.monotonic()
        self._retry_at = clock.monotonic()
        self._started_at = 0.0
        self._builder = ChildBuilder()
        self._thread: threading.Thread | None = None
        self._is_closing = False

    @property
    def bytes_above_base(self) -> int:
        """The approximate number of bytes that have not yet been checkpointed to the database file."""
        return self._bytes

    @property
    def _grows(self) -> bool:
        """Whether the next checkpoint adds records to the existing database file instead of rewriting it."""
        size = len(self._store.database.buffer)
        unused = self._store.state.superseded.total + self._free_bytes
        allowed = max(size // _UNUSED_SHARE, _UNUSED_BYTES)
        if self._quota:
            allowed = min(allowed, (self._quota - size - self._bytes) // 2)
        return not self._must_defragment and not self._must_rewrite and (bool(self._requested) or unused <= allowed)

    @property
    def is_due(self) -> bool:
        """Whether a checkpoint should be started now."""
        if self._plan is not None:
            return False
        if self._requested:
            return True
        now = self._clock.monotonic()
        counted = self._entries >= self._snapshot_count and now >= self._rest_until
        return (counted or self._bytes >= self._log_bytes) and now >= self._retry_at

    def wrote(self, entries: int, size: int) -> None:
        """Record the number and total size of entries submitted to the journal."""
        self._entries += entries
        self._bytes += size

    def request(self, done: Done, *, defragments: bool = True) -> None:
        """Request a checkpoint of the current data, even if none is due. If `defragments` is true, the database file is
        rewritten.
        """
        self._requested.append(done)
        self._must_defragment |= defragments

    def seal_again(self, sealing: Sealing | None) -> None:
        """Set the keys with which all values are re-encrypted whenever a checkpoint rewrites the database file. Pass
        None to stop re-encrypting.
        """
        self._builder.sealing = sealing

    def start(self, finished: Callable[[], None]) -> None:
        """Start a checkpoint on a background thread if one is due.

        That thread calls the `finished` callback when it is done. The callback must arrange for the `finish` method to
        run on the event loop thread.
        """
        if not self.is_due or self._is_closing:
            return
        plan = self._plan = plan_checkpoint(self._store.state, base=self._store.database if self._grows else None)
        self._callbacks, self._requested, self._must_defragment = self._requested, [], False
        self._covered = self._entries, self._bytes
        self._failure = None
        self._started_at = self._clock.monotonic()

        def work() -> None:
            try:
                self._built = run_checkpoint(self._store, plan, build=self._builder)
            except BackstayError as problem:
                self._failure = problem
            except Exception as problem:
                # Catch every error so that `finish` still runs. Clients may be waiting for it, and the next checkpoint
                # cannot start until it has run.
                _log.exception("a checkpoint failed")
                self._failure = errors.CheckpointFailed(
                    "the server could not write a new database file", why=f"{type(problem).__name__}: {problem}"
                )
            finished()

        self._thread = threading.Thread(target=work, name="checkpoint", daemon=True)
        self._thread.start()

    def finish(self) -> dict[int, KeyValue]:
        """Complete the running checkpoint by switching to the new database file, or schedule a retry if it failed.

        Return the records that no longer need to be held in memory, so that the caller can free them incrementally (see
        `StoreState.adopt_base`).
        """
        plan, callbacks = self._plan, self._callbacks
        held: dict[int, KeyValue] = {}
        if plan is None or self._is_closing:
            return held
        self._plan, self._callbacks = None, []
        now = self._clock.monotonic()
        if self._built is not None:
            held = adopt(self._store, plan, self._built)
            self._free_bytes = self._free_bytes + self._built.soon_free_bytes if plan.addition is not None else 0
            self._must_rewrite, self._built = False, None
            entries, size = self._covered
            self._entries -= entries
            self._bytes -= size
            self._rest_until = now + _SHARE_OF_TIME * (now - self._started_at)
        else:
            _log.error("%s; no data was lost, retrying in %d s", self._failure, _RETRY_SECONDS)
            self._retry_at = now + _RETRY_SECONDS
            self._must_rewrite = True
        for callback in callbacks:
            callback(self._failure)
        return held

    def make_snapshot(self) -> BinaryIO:
        """Write the current data to a snapshot file and return the open file. This is slow, so do not call it on the
        event loop thread.

        Raises `CheckpointFailed` on error.
        """
        with snapshot_file(self._store, build=self._builder) as path:
            return path.open("rb")  # `snapshot_file` unlinks the path, but the open file remains readable.

    def close(self) -> None:
        """Abort or wait for any running checkpoint. An incomplete checkpoint leaves the data directory valid."""
        self._is_closing = True
        self._builder.stop()
        if self._thread is not None:
            self._thread.join()
