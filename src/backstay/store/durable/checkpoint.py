"""Checkpoints move the log into the base file, so that the log can be shortened.

Some checkpoints run in a child process, which also defragments the base file.

After each step, backstay and every etcd since 3.4 can start on the directory (etcd-files section 11.3):

    step                                                                if the process is killed after it
    1  a child builds db.tmp.checkpoint: everything up to entry N       every reader ignores the file
    2  db.tmp.checkpoint is renamed to db                               the log still begins before N: a normal start
    3  write TERM-N.snap, for releases up to 3.6                        nothing refers to the file yet
    4  append the snapshot record {N, term} to the log                  etcd starts at N and applies the entries after it
    5  delete old segments, oldest first, and older .snap files         the remaining log begins at or before N

Most checkpoints need no child: they add the content of the log to the base (`incremental_checkpoint`), and skip steps 3 to 5 until
there are old segments to delete.

A database that is newer than its log would make the directory unusable. This cannot occur: N is durable in the log before the
child starts, and the end of the log is never cut off later. Run a checkpoint on its own thread, but call `adopt` on the thread of
the store.
"""

import os
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from backstay import errors
from backstay.durable import translated, write_durable
from backstay.formats import raft_snapshot
from backstay.formats.bbolt import Database
from backstay.formats.data_directory import DATABASE, SNAP, WAL
from backstay.formats.membership import ConfState
from backstay.formats.mvcc import KeyValue
from backstay.formats.raft_snapshot import RaftSnapshot, RaftSnapshotName, V2Store
from backstay.formats.wal import SegmentName, SnapshotRecord
from backstay.runtime import file_status
from backstay.runtime.child_processes import python_command, python_environment
from backstay.store.base import Base
from backstay.store.durable.base_extension import Addition, plan_addition
from backstay.store.durable.create import FOUNDING_ENTRY
from backstay.store.durable.disk import StoreDisk
from backstay.store.durable.incremental_checkpoint import BuiltBase, grow_base
from backstay.store.durable.open import DurableStore
from backstay.store.durable.wal_replay import open_base, release_pages
from backstay.store.encryption import Sealing
from backstay.store.state import StoreState
from backstay.text.values import NO_COMPACTION, Revision

TEMPORARY_DATABASE = "db.tmp.checkpoint"
TEMPORARY_SNAPSHOT = "db.tmp.snapshot"
"""The names of unfinished files.

Each gets a random suffix, so that a leftover child cannot write into the file of the next child. etcd deletes such files in `snap`
when it starts.
"""

_SNAP_MODE = 0o644

Builder = Callable[[Path, int, Path, StoreDisk], None]
"""Builds a database from a member directory, up to a log index, at a target path. Tests use a builder without a new process."""


@dataclass(frozen=True, slots=True)
class CheckpointPlan:
    """The content of a checkpoint, planned on the store's thread between two batches."""

    index: int
    term: int
    revision: Revision
    compact_revision: Revision
    conf_state: ConfState
    v2_store: V2Store
    addition: Addition | None
    """The pages to append to the base; None to write a new file without the compacted history."""


def plan_checkpoint(state: StoreState, *, base: Database | None = None) -> CheckpointPlan:
    """Plan a checkpoint of the present `state`. With `base`, the checkpoint extends this file; otherwise, it writes a new file.

    Call this function on the store's thread. The checkpoint itself may run on another thread.
    """
    cluster = state.cluster
    return CheckpointPlan(
        index=state.consistent_index,
        term=state.term,
        revision=state.revision,
        compact_revision=state.compact_revision,
        conf_state=cluster.conf_state or ConfState(voters=tuple(sorted(cluster.voters))),
        v2_store=V2Store(tuple(cluster.members.values()), tuple(cluster.removed), cluster.version),
        addition=plan_addition(state, base) if base is not None else None,
    )


class ChildBuilder:
    """Builds databases in a new process, never a fork. `stop` ends a running build, and makes later builds fail.

    While `sealing` is set, the new process seals all values again.
    """

    def __init__(self) -> None:
        self.sealing: Sealing | None = None
        self._lock = threading.Lock()
        self._child: subprocess.Popen[bytes] | None = None
        self._is_stopped = False

    def __call__(self, member: Path, index: int, target: Path, disk: StoreDisk) -> None:
        """Build a database. Raises `CheckpointFailed` with the last line of the child's errors."""
        sealing = self.sealing
        words = (str(member), str(index), str(target), *((sealing.reader,) if sealing is not None else ()))
        command = python_command("backstay.store.durable.checkpoint_child", *words)
        with self._lock:
            if self._is_stopped:
                raise _failed(target, "the checkpoint was cancelled")
            # The child reads its standard input, which closes when this process ends for any reason; then the child exits.
            child = self._child = subprocess.Popen(
                command, env=python_environment(),
                stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE,
            )  # fmt: skip
        with child:
            assert child.stderr is not None and child.stdin is not None
            if sealing is not None:
                with suppress(BrokenPipeError):  # the child has ended; its error is read below
                    child.stdin.write(sealing.source.encode() + b"\0")
                    child.stdin.flush()
            output = child.stderr.read()
        with self._lock:
            self._child = None
        if child.returncode:
            lines = output.decode(errors="replace").strip().splitlines()
            raise _failed(
                target, lines[-1] if lines else f"the checkpoint process exited with status {child.returncode}"
            )

    def stop(self) -> None:
        """End the child, if there is one."""
        with self._lock:
            self._is_stopped = True
            if self._child is not None:
                self._child.terminate()


def _failed(target: Path, why: str) -> errors.BackstayError:
    return errors.CheckpointFailed("the server could not write a new database file", where=str(target), why=why)


def build_in_child(member: Path, index: int, target: Path, disk: StoreDisk) -> None:
    """Build a database in a new process. Raises `CheckpointFailed` with the last line of the child's errors."""
    ChildBuilder()(member, index, target, disk)


def run_checkpoint(store: DurableStore, plan: CheckpointPlan, *, build: Builder = build_in_child) -> BuiltBase:
    """Carry out `plan`, on any thread. The store reads from its old base until `adopt` is called.

    Raises `CheckpointFailed`, `JournalStopped`, and errors of writing. The directory can be opened after each of these errors.
    """
    snap = store.member_directory / SNAP
    with store.checkpointing, translated(snap):
        store.journal.append([])  # everything up to plan.index is durable
        if plan.addition is not None:
            built = grow_base(store, plan.addition)
            if _old_segments(store, plan.index):
                _shorten_log(store, plan, snap)
            return built
        temporary = _unique_path(snap, TEMPORARY_DATABASE)
        _remove_left_over(snap, TEMPORARY_DATABASE)
        build(store.member_directory, plan.index, temporary, store.disk)
        store.locks.take(temporary)
        store.disk.replace(temporary, snap / DATABASE)
        store.locks.moved(temporary, snap / DATABASE)
        store.disk.sync_directory(snap)
        _shorten_log(store, plan, snap)
        database = open_base(snap / DATABASE)
        base = Base(database)
        base.load_versions()
        release_pages(database.buffer)
        return BuiltBase(database, base)


def _shorten_log(store: DurableStore, plan: CheckpointPlan, snap: Path) -> None:
    """Record in the log that only entries after `plan.index` are needed, and delete older segments and raft snapshots."""
    if plan.index <= FOUNDING_ENTRY:
        return  # a snapshot record at this entry is the sign of a restore, whose log lacks keys (`wal.follows_a_restore`)
    name = RaftSnapshotName(plan.term, plan.index)
    if not file_status.exists(snap / str(name)):
        content = RaftSnapshot(plan.term, plan.index, plan.conf_state, raft_snapshot.encode_v2_store(plan.v2_store))
        write_durable(store.disk, snap / str(name), raft_snapshot.encode_file(content), mode=_SNAP_MODE)
    # Do this even if the file exists: an earlier process may have been killed between the two steps.
    store.journal.note_snapshot(SnapshotRecord(plan.index, plan.term, plan.conf_state))
    _drop_old_segments(store, plan.index)
    _drop_old_snapshots(store.disk, snap, name)


def adopt(store: DurableStore, plan: CheckpointPlan, built: BuiltBase) -> dict[int, KeyValue]:
    """Make the store read from the base that `run_checkpoint` has written. Call it on the store's thread, between batches.

    Returns the records that were in memory so far, for the caller to free in steps (`StoreState.adopt_base`).
    """
    store.database, store.base_index = built.database, plan.index
    if plan.addition is None:
        store.state.superseded.rewrote_base(plan.compact_revision)
        if plan.compact_revision != NO_COMPACTION:
            store.state.finished_compaction = plan.compact_revision
    # Do not close the old mapping: another thread may still compute a hash from it. Python frees it after its last use.
    return store.state.adopt_base(built.base, plan.revision)


def checkpoint(store: DurableStore, *, build: Builder = build_in_child, grows: bool = False) -> None:
    """Plan, run and adopt a checkpoint on one thread, to defragment the store."""
    plan = plan_checkpoint(store.state, base=store.database if grows else None)
    adopt(store, plan, run_checkpoint(store, plan, build=build))


@contextmanager
def snapshot_file(store: DurableStore, *, build: Builder = build_in_child) -> Iterator[Path]:
    """A database file with the present content of the store, for Maintenance.Snapshot. The end of the `with` block deletes it.

    May be called on any thread. Entries that are submitted in the meantime may or may not be in the file.
    """
    snap = store.member_directory / SNAP
    target = _unique_path(snap, TEMPORARY_SNAPSHOT)
    with store.checkpointing:
        index = store.journal.append([])
        _remove_left_over(snap, TEMPORARY_SNAPSHOT)
        try:
            build(store.member_directory, index, target, store.disk)
            yield target
        finally:
            target.unlink(missing_ok=True)


def _unique_path(snap: Path, name: str) -> Path:
    return snap / f"{name}.{os.urandom(4).hex()}"


def _remove_left_over(snap: Path, name: str) -> None:
    """Delete the files of builds that were killed."""
    for path in file_status.glob(snap, f"{name}*"):
        path.unlink(missing_ok=True)


def _old_segments(store: DurableStore, index: int) -> list[SegmentName]:
    """The segments that no reader needs: those before the last segment that begins at or before `index`."""
    names = store.journal.segments()
    needed = max((name for name in names if name.first_index <= index), default=names[0])
    return [name for name in names if name < needed]


def _drop_old_segments(store: DurableStore, index: int) -> None:
    log, old = store.member_directory / WAL, _old_segments(store, index)
    for name in old:
        store.disk.remove(log / str(name))
        store.locks.release(log / str(name))
    if old:
        store.disk.sync_directory(log)


def _drop_old_snapshots(disk: StoreDisk, snap: Path, newest: RaftSnapshotName) -> None:
    old = [
        path
        for path in snap.iterdir()
        if (name := raft_snapshot.parse_name(path.name)) is not None and name.index < newest.index
    ]
    for path in sorted(old):
        disk.remove(path)
    if old:
        disk.sync_directory(snap)
