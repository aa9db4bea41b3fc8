"""Decides when a checkpoint is made, and runs it on its own thread.

A checkpoint writes the records that are only in the log into the base, which is the database file, and shortens the log.

    when       after `snapshot_count` entries, but checkpoints may take at most a twentieth of the time; or when the records that
               are not in the base yet take too much memory
    how        usually the new records are added to the base. A child process rewrites the base if a quarter of it is compacted
               history, if the quota needs that space, or if a client requests it (Defragment)
    start      plans the checkpoint on the store's thread; another thread then writes the base and shortens the log
    finish     makes the store use the new base, on the store's thread

If a checkpoint fails, the store continues with its old base. The error is logged, and the checkpoint is tried again later.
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
"""A checkpoint is due when the records that are not in the base yet have this size, whatever their number."""
_UNUSED_SHARE, _UNUSED_BYTES = 4, 4 << 20
"""The base is rewritten if more than a quarter of it, and more than 4 MiB, are unused."""
_QUOTA_SHARE = 10
_LEAST_LOG_BYTES = 1 << 20
_SHARE_OF_TIME = 20
"""After a checkpoint, wait 20 times as long as it has taken."""
_RETRY_SECONDS = 60.0

Done = Callable[[BackstayError | None], None]
"""Is called with None after a successful checkpoint, otherwise with the error."""

_log = logging.getLogger(__name__)


class Checkpointing:
    """The checkpoints of one store."""

    def __init__(self, store: DurableStore, clock: Clock, snapshot_count: int, quota: int) -> None:
        self._store = store
        self._clock = clock
        self._snapshot_count = snapshot_count
        # Only a checkpoint frees the space of compacted history, so with a small quota, checkpoints must be more frequent.
        self._log_bytes = min(_LOG_BYTES, max(_LEAST_LOG_BYTES, quota // _QUOTA_SHARE)) if quota else _LOG_BYTES
        self._quota = quota
        self._entries = max(0, store.state.consistent_index - store.base_index)
        self._bytes = sum(len(item.key) + len(item.value) for _, item in store.state.records())
        self._free_bytes = 0
        """The size of free pages in the base."""
        self._must_rewrite = False
        """Set after a failure: the file may already contain the new records, so they cannot be added again."""
        self._plan: CheckpointPlan | None = None
        self._covered = (0, 0)
        """The number of entries in the plan, and their size."""
        self._built: BuiltBase | None = None
        self._failure: BackstayError | None = None
        self._callbacks: list[Done] = []
        """Called when the running checkpoint ends."""
        self._requested: list[Done] = []
        """Called when the next checkpoint ends."""
        self._must_defragment = False
        """Whether a requested checkpoint must rewrite the base."""
        self._rest_until = clock.monotonic()
        self._retry_at = clock.monotonic()
        self._started_at = 0.0
        self._builder = ChildBuilder()
        self._thread: threading.Thread | None = None
        self._is_closing = False

    @property
    def bytes_above_base(self) -> int:
        """About how many bytes of the store are not in the base yet."""
        return self._bytes

    @property
    def _grows(self) -> bool:
        """Whether the next checkpoint adds records to the base instead of rewriting the base."""
        size = len(self._store.database.buffer)
        unused = self._store.state.superseded.total + self._free_bytes
        allowed = max(size // _UNUSED_SHARE, _UNUSED_BYTES)
        if self._quota:
            allowed = min(allowed, (self._quota - size - self._bytes) // 2)
        return not self._must_defragment and not self._must_rewrite and (bool(self._requested) or unused <= allowed)

    @property
    def is_due(self) -> bool:
        """Whether `start` should be called."""
        if self._plan is not None:
            return False
        if self._requested:
            return True
        now = self._clock.monotonic()
        counted = self._entries >= self._snapshot_count and now >= self._rest_until
        return (counted or self._bytes >= self._log_bytes) and now >= self._retry_at

    def wrote(self, entries: int, size: int) -> None:
        """Note the number and size of entries that were submitted to the journal."""
        self._entries += entries
        self._bytes += size

    def request(self, done: Done, *, defragments: bool = True) -> None:
        """Request a checkpoint of the present content, even if none is due. With `defragments`, the base is rewritten."""
        self._requested.append(done)
        self._must_defragment |= defragments

    def seal_again(self, sealing: Sealing | None) -> None:
        """From now on, seal all values again whenever a checkpoint rewrites the base. With None, stop doing this."""
        self._builder.sealing = sealing

    def start(self, finished: Callable[[], None]) -> None:
        """Start a checkpoint if one is due. `finished` is called on another thread; then call `finish` on the store's thread."""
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
                # `finish` must run after any error: clients may wait for it, and the next checkpoint cannot start before it.
                _log.exception("a checkpoint failed")
                self._failure = errors.CheckpointFailed(
                    "the server could not write a new database file", why=f"{type(problem).__name__}: {problem}"
                )
            finished()

        self._thread = threading.Thread(target=work, name="checkpoint", daemon=True)
        self._thread.start()

    def finish(self) -> dict[int, KeyValue]:
        """Use the new base; returns the records that were in memory so far, to free them in steps (`StoreState.adopt_base`)."""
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
        """Make a database file with the content of the store. This takes long, so do not call it on the store's thread.

        Raises `CheckpointFailed`.
        """
        with snapshot_file(self._store, build=self._builder) as path:
            return path.open("rb")  # `snapshot_file` deletes the path, but the open file can be read

    def close(self) -> None:
        """Stop a running checkpoint. The data directory stays valid, even if the checkpoint is incomplete."""
        self._is_closing = True
        self._builder.stop()
        if self._thread is not None:
            self._thread.join()
