"""Connect the data directory, the engine and the request handler, and start checkpoints, compactions and other
background work.

    DurableStore --state--> Engine --> StoreHandler --> transport
         ^                                  |
         '---- submit(entries) ---- journal of the transport

The transport submits its entries to the runner, which writes them to the WAL and counts them for quota enforcement and
checkpoint scheduling. The runner is not thread-safe, but slow work such as checkpoints, snapshots and hashes runs on
background threads.
"""

import logging
import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from pathlib import Path
from random import Random
from time import perf_counter
from typing import BinaryIO, NamedTuple

from backstay.errors import BackstayError, FormatError
from backstay.formats.data_directory import DATABASE, SNAP
from backstay.formats.mvcc import KeyValue
from backstay.runtime.clock import Clock
from backstay.runtime.malloc import give_memory_back
from backstay.server.calls.methods import Op
from backstay.server.handler import ServedMember, Sizes, StoreHandler
from backstay.server.handler.host_interface import Snapshot
from backstay.server.runner.auto_compaction import AutoCompaction
from backstay.server.runner.checkpoint_scheduler import Checkpointing
from backstay.server.runner.etcd34_passwords import has_passwords_only_in_log, hash_plain_passwords
from backstay.server.runner.key_rotation import KeyChange
from backstay.server.runner.kms_health import PluginWatch
from backstay.store import request_errors
from backstay.store.apply.permissions import ROOT, Login
from backstay.store.durable import DurableStore, StoreOptions, checkpoint, open_store
from backstay.store.durable.disk import StoreDisk
from backstay.store.durable.reencryption import seal_at_start
from backstay.store.durable.snapshot_stream import BaseFile, plan_whole_file
from backstay.store.durable.wal_writer import Done
from backstay.store.encryption import Sealing
from backstay.store.engine import Engine, EngineOptions
from backstay.store.engine.engine import NOBODY
from backstay.store.limits import SNAPSHOT_COUNT
from backstay.store.request_errors import Refused
from backstay.store.state import StoreState
from backstay.store.tokens import PasswordHashes, TokenProvider
from backstay.text.values import ClusterId, MemberId, Revision
lazy from backstay.runtime.native import extension

NO_IDENTITY = (MemberId(0), ClusterId(0))
"""Placeholder member and cluster IDs, used until the real IDs have been read from the data directory."""

_WORKERS = 2
_WAITING_WORK = 1_000
"""The maximum number of queued background tasks, such as logins and hashes. At about 50 ms each, the last task in a
full queue waits about 25 seconds.
"""
_READ_BYTES = 1 << 20
_MOST_APPENDED = 100_000
"""The number of records not yet written to the database file above which a snapshot is built in a child process,
because building it would be slow.
"""
_MIN_BYTES_TO_RETURN = 16 << 20
"""The minimum amount of freed memory worth returning to the operating system. Smaller amounts are kept because
returning memory blocks allocations for several milliseconds.
"""
_RECORDS_PER_STEP = 2_000
"""The number of records to free per step, chosen so that a step takes less than a millisecond."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class RunningOptions:
    """Options for running the embedded server. The member and cluster IDs in `engine` are replaced when the runner is created."""

    store: StoreOptions = field(default_factory=StoreOptions)
    client_urls: tuple[str, ...] = ("http://localhost:2379",)
    engine: EngineOptions = field(default_factory=lambda: EngineOptions(*NO_IDENTITY))
    snapshot_count: int = SNAPSHOT_COUNT
    """The number of WAL entries that triggers a checkpoint."""


@dataclass(frozen=True, slots=True)
class RunnerTools:
    """The dependencies injected into a `StoreRunner`. `compaction` applies only to writable servers."""

    clock: Clock
    random: Random
    tokens: TokenProvider | None = None
    passwords: PasswordHashes | None = None
    compaction: AutoCompaction | None = None


class Numbers(NamedTuple):
    """A point-in-time sample of the server's statistics. Sizes are in bytes."""

    revision: int
    compact_revision: int
    consistent_index: int
    keys: int
    records_above_base: int
    leases: int
    watchers: int
    watch_streams: int
    slow_watchers: int
    database_size: int
    database_size_in_use: int
    quota: int
    is_read_only: bool


class StoreRunner:
    """The coordinator of the storage engine, the request handler and background work. Create one with `open_runner` or
    `view_runner`.
    """

    def __init__(
        self,
        state: StoreState,
        store: DurableStore | None,
        options: RunningOptions,
        engine_options: EngineOptions,
        member: ServedMember,
        tools: RunnerTools,
        *,
        file: Path,
        contents: Callable[[], Snapshot] | None = None,
        require_unchanged: Callable[[], None] = lambda: None,
    ) -> None:
        self.store = store
        """The open data directory, or None when serving a backup read-only."""
        self.engine = Engine(
            state, tools.clock, tools.random, engine_options, tokens=tools.tokens, passwords=tools.passwords
        )
        term = store.journal.term if store is not None else state.term
        self.require_unchanged = require_unchanged
        """A callback that raises `SourceChanged` if the backup file being served has been modified."""
        self.handler = StoreHandler(self.engine, self, member, term)
        self._clock = tools.clock
        self._file = file
        self._contents = contents
        self._compaction = tools.compaction
        self.plugins = PluginWatch(self.in_background)
        self._places = threading.BoundedSemaphore(_WAITING_WORK)
        self._workers = ThreadPoolExecutor(_WORKERS, thread_name_prefix="worker")
        self._checkpointing: Checkpointing | None = None
        self._key_change: KeyChange | None = None
        if store is not None:
            self._checkpointing = Checkpointing(store, tools.clock, options.snapshot_count, self.engine.quota)
            self._key_change = KeyChange(store, self._checkpointing, self.handler, self._start_checkpoint)
        self._base_size = file.stat().st_size
        self._freed_bytes = 0
        self._base_file = BaseFile(file)
        self.engine.size = self._peak_size = self.sizes.total

    @property
    def identity(self) -> tuple[ClusterId, MemberId, int]:
        """The cluster ID, member ID and Raft term used in response headers."""
        return self.handler.context.answerer

    @property
    def numbers(self) -> Numbers:
        """The current metric values. Read this property on the event loop thread."""
        state, hub, sizes = self.engine.state, self.engine.hub, self.sizes
        return Numbers(
            revision=state.revision,
            compact_revision=state.compact_revision,
            consistent_index=state.consistent_index,
            keys=state.index.count(b"", None),
            records_above_base=state.record_count,
            leases=len(state.leases.granted),
            watchers=hub.watcher_count,
            watch_streams=len(hub.streams),
            slow_watchers=hub.slow_count,
            database_size=sizes.total,
            database_size_in_use=sizes.in_use,
            quota=self.engine.quota,
            is_read_only=self.store is None,
        )

    # --- `Journal`, for the transport ---

    @property
    def watermark(self) -> extension.Watermark | None:
        """The journal's durability watermark, if it has one. See `Journal.watermark`."""
        return self.store.journal.watermark if self.store is not None else None

    def submit(self, entries: Sequence[bytes], done: Done | None) -> None:
        """Submit entries to the WAL, as described in `Journal.submit`. Raises `JournalStopped` if the journal has failed."""
        if self.store is None:  # A read-only server does not write WAL entries.
            if done is not None:
                done(None)
            return
        self.store.submit(entries, self._timed(entries, done) if done is not None else None)
        assert self._checkpointing is not None
        self._checkpointing.wrote(len(entries), sum(map(len, entries)))
        self._charge_quota()

    def _charge_quota(self) -> None:
        """Update the database size that counts against the quota.

        etcd reuses the pages of compacted records, whereas backstay's file keeps growing until it is rewritten. To
        match etcd, the quota therefore applies to the peak in-use size since the last rewrite instead of the file size.
        """
        total, in_use = self.sizes
        self.engine.size = self._peak_size = min(max(self._peak_size, in_use), total)

    def _timed(self, entries: Sequence[bytes], done: Done) -> Done:
        begun, times = perf_counter(), self.handler.times

        def journalled(failure: BackstayError | None) -> None:
            done(failure)
            times.journalled(entries, perf_counter() - begun)

        return journalled

    def waited(self, op: Op, counts: Sequence[int], seconds: float) -> None:
        """Record journal wait times measured by the transport. See `Journal.waited`."""
        self.handler.times.waited(op, counts, seconds)

    # --- `Hosting`, for the handler ---

    @property
    def sizes(self) -> Sizes:
        """The total and in-use size of the database, including records that have not been checkpointed yet."""
        above = self._checkpointing.bytes_above_base if self._checkpointing is not None else 0
        total = self._base_size + above
        return Sizes(total, max(total - self.engine.state.superseded.total, 0))

    def in_background(self, work: Callable[[], None]) -> None:
        """Run `work` on a background thread. Raises `Refused` if the queue is full."""
        if not self._places.acquire(blocking=False):
            raise Refused(request_errors.TOO_MANY_REQUESTS)
        self._workers.submit(self._work, work)

    def _work(self, work: Callable[[], None]) -> None:
        try:
            work()
        except Exception:
            _log.exception("a background task failed")
        finally:
            self._places.release()

    def defragment(self, done: Callable[[BackstayError | None], None]) -> None:
        """Request an immediate checkpoint that rewrites the database file. Raises `Refused` if the server is read-only."""
        if self._checkpointing is None:
            raise Refused(request_errors.READ_ONLY)
        self._checkpointing.request(done)
        self.handler.context.post(self._start_checkpoint)

    def change_keys(self, sealing: Sealing) -> None:
        """Re-encrypt all values with `sealing` while continuing to serve clients (see `KeyChange.begin`). A read-only
        server only switches to the new keys.
        """
        if self._key_change is None:
            self.engine.state.sealing = sealing
        else:
            self._key_change.begin(sealing)

    def snapshot(self) -> Callable[[], Snapshot]:
        """Return a function that builds a snapshot of the current data. See `Hosting.snapshot`."""
        checkpointing = self._checkpointing
        if checkpointing is None:
            return self._contents or (lambda: _read(self._file.open("rb")))
        assert self.store is not None
        if self.engine.state.record_count > _MOST_APPENDED:
            return lambda: _read(checkpointing.make_snapshot())
        make = plan_whole_file(self.store, self._base_file)
        return lambda: Snapshot(*make())

    def tick(self) -> None:
        """Start a compaction or checkpoint if one is due, and check the health of any KMS plugins once a minute."""
        now = self._clock.monotonic()
        self.plugins.tick(now, self.engine.state.sealing)
        if self._compaction is not None:
            at = self._compaction.due(now, self.engine.state.revision)
            if at is not None:
                self._compact(at)
                self._compaction.compacted(now, at)
        if self._checkpointing is not None and self._checkpointing.is_due:
            # Start the checkpoint between batches, when all applied entries have been submitted and the in-memory state
            # matches the WAL.
            self.handler.context.post(self._start_checkpoint)

    def _compact(self, at: Revision) -> None:
        enabled = self.engine.state.access.enabled
        identity = Login(ROOT, self.engine.state.access.revision) if enabled else NOBODY
        try:
            self.handler.auto_compact(at, identity)
        except Refused as refused:
            # Compaction is refused if, for example, a client has already compacted a newer revision.
            _log.info("skipped automatic compaction at revision %d: %s", at, refused)

    # --- checkpoints ---

    def _start_checkpoint(self) -> None:
        assert self._checkpointing is not None
        self._checkpointing.start(lambda: self.handler.context.post(self._adopt))

    def _adopt(self) -> None:
        assert self._checkpointing is not None and self.store is not None
        before = self.store.database
        held = self._checkpointing.finish()
        self._base_size = self._file.stat().st_size
        # Snapshots must be built from the file that the server is reading. A failed checkpoint may have replaced the
        # file on disk without the server switching to it, so reopen the file only if the server has switched.
        if self.store.database is not before:
            self._base_file = BaseFile(self._file)
        self._charge_quota()
        self._free(held)

    def _free(self, held: dict[int, KeyValue]) -> None:
        """Free the in-memory records that are now in the database file. They are freed in small steps to avoid delaying
        client calls.
        """
        for _ in range(min(len(held), _RECORDS_PER_STEP)):
            self._freed_bytes += len(held.popitem()[1].value)
        if held:
            self.handler.context.post(lambda: self._free(held))
        elif self._freed_bytes >= _MIN_BYTES_TO_RETURN:
            self._freed_bytes = 0
            self._workers.submit(give_memory_back)

    def close(self) -> None:
        """Stop background work, flush all submitted entries to disk and release the data directory."""
        if self._checkpointing is not None:
            self._checkpointing.close()
        self._workers.shutdown(wait=True, cancel_futures=True)
        if self.store is not None:
            self._move_passwords(self.store)
            self.store.close()

    def _move_passwords(self, store: DurableStore) -> None:
        """Write new password hashes to the database file, where etcd 3.4 can read them (see `etcd34_passwords`)."""
        try:
            if has_passwords_only_in_log(store):
                checkpoint(store)
        except (BackstayError, FormatError) as problem:
            _log.warning(
                "failed to update the database file (%s); if you run etcd 3.4 on this data directory, recently set "
                "passwords will be rejected",
                problem,
            )


def open_runner(
    directory: Path,
    options: RunningOptions,
    tools: RunnerTools,
    *,
    disk: StoreDisk | None = None,
) -> StoreRunner:
    """Open or create the data directory `directory`, and return a runner for it. Raises the same errors as `open_store`."""
    store = open_store(directory, disk=disk, options=options.store)
    try:
        if options.store.sealing is not None:
            seal_at_start(store, options.store.sealing)
        if tools.passwords is not None:
            hash_plain_passwords(store, tools.passwords)
        identifier = MemberId(store.metadata.node_id)
        known = store.state.cluster.members[identifier]
        member = ServedMember(options.store.founder.name, options.client_urls, known.peer_urls)
        engine_options = replace(options.engine, member_id=identifier, cluster_id=ClusterId(store.metadata.cluster_id))
        file = store.member_directory / SNAP / DATABASE
        return StoreRunner(store.state, store, options, engine_options, member, tools, file=file)
    except BaseException:
        store.close()
        raise


def view_runner(
    state: StoreState,
    file: Path,
    options: RunningOptions,
    tools: RunnerTools,
    *,
    contents: Callable[[], Snapshot] | None = None,
    require_unchanged: Callable[[], None] = lambda: None,
) -> StoreRunner:
    """Return a read-only runner for the data in `state`, which was loaded from `file`. The caller must close `state`
    afterwards.

    Clients that request a snapshot receive the file itself, unless a `contents` callback is given to build the
    snapshot. The `require_unchanged` callback must raise `SourceChanged` if another process has modified the file. The
    server then stops responding to clients.
    """
    founder = options.store.founder
    member = ServedMember(founder.name, options.client_urls, founder.peer_urls)
    engine_options = replace(options.engine, member_id=founder.member.id, cluster_id=founder.cluster_id, read_only=True)
    return StoreRunner(
        state,
        None,
        options,
        engine_options,
        member,
        tools,
        file=file,
        contents=contents,
        require_unchanged=require_unchanged,
    )


def _read(file: BinaryIO) -> Snapshot:
    size = file.seek(0, 2)
    file.seek(0)

    def pieces() -> Iterator[bytes]:
        with file:
            while piece := file.read(_READ_BYTES):
                yield piece

    return Snapshot(size, pieces())
