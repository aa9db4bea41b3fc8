"""Checkpoints write the contents of the WAL to the base database file so that the WAL can be truncated.

A full checkpoint defragments the database, normally in a child process. After each of its steps, backstay and etcd 3.4
or later can start from the directory (see etcd-files section 11.3):

    step                                                         if the process is killed after this step
    1  a child builds db.tmp.checkpoint from entries up to N     readers ignore the file
    2  rename db.tmp.checkpoint to db                            the WAL still starts before N, so startup is normal
    3  write TERM-N.snap, for etcd releases up to 3.6            the file is not referenced yet
    4  append the snapshot record {N, term} to the WAL           etcd starts at N and applies the later entries
    5  delete old segments (oldest first) and old .snap files    the remaining WAL starts at or before N

Most checkpoints are incremental and do not need a child process. They append the contents of the WAL to the database
(see `incremental_checkpoint`) and skip steps 3 to 5 until there are old segments to delete.

A database that is newer than its WAL would make the directory unusable. This cannot happen, because entry N is durable
in the WAL before the child starts and the end of the WAL is never removed afterwards. Run a checkpoint on a separate
thread, but call `adopt` on the storage thread.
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
"""Name prefixes for temporary database files.

A random suffix is appended so that an orphaned child process cannot write to the file of a later one. etcd deletes
these files from the `snap` directory on startup.
"""

_SNAP_MODE = 0o644

Builder = Callable[[Path, int, Path, StoreDisk], None]
"""A function that builds a database from a member directory, up to a given WAL index, and writes it to a target path.
Tests use a builder that runs in-process.
"""


@dataclass(frozen=True, slots=True)
class CheckpointPlan:
    """The contents of a planned checkpoint, captured on the storage thread between request batches."""

    index: int
    term: int
    revision: Revision
    compact_revision: Revision
    conf_state: ConfState
    v2_store: V2Store
    addition: Addition | None
    """The data to append to the existing database file, or None to write a new file without the compacted history."""


def plan_checkpoint(state: StoreState, *, base: Database | None = None) -> CheckpointPlan:
    """Plan a checkpoint of the current `state`. If `base` is given, the checkpoint appends to that file; otherwise it
    writes a new file.

    This function must be called on the storage thread. The checkpoint itself can run on another thread.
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
    """Builds databases in a newly spawned (not forked) child process. `stop` terminates a running build and causes
    later builds to fail.

    If `sealing` is set, the child process re-encrypts the values with those keys.
    """

    def __init__(self) -> None:
        self.sealing: Sealing | None = None
        self._lock = threading.Lock()
        self._child: subprocess.Popen[bytes] | None = None
        self._is_stopped = False

    def __call__(self, member: Path, index: int, target: Path, disk: StoreDisk) -> None:
        """Build a database in a child process. If the child fails, raise `CheckpointFailed` with the last line of its stderr."""
        sealing = self.sealing
        words = (str(member), str(index), str(target), *((sealing.reader,) if sealing is not None else ()))
        command = python_command("backstay.store.durable.checkpoint_child", *words)
        with self._lock:
            if self._is_stopped:
                raise _failed(target, "the checkpoint was cancelled")
            # The child exits when its stdin pipe closes, which happens whenever this process exits for any reason.
            child = self._child = subprocess.Popen(
                command, env=python_environment(),
                stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE,
            )  # fmt: skip
        with child:
            assert child.stderr is not None and child.stdin is not None
            if sealing is not None:
                with suppress(BrokenPipeError):  # The child has already exited, and its error output is read below.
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
        """Terminate the child process if one is running, and reject further builds."""
        with self._lock:
            self._is_stopped = True
            if self._child is not None:
                self._child.terminate()


def _failed(target: Path, why: str) -> errors.BackstayError:
    return errors.CheckpointFailed("the server could not write a new database file", where=str(target), why=why)


def build_in_child(member: Path, index: int, target: Path, disk: StoreDisk) -> None:
    """Build a database in a child process. If the child fails, raise `CheckpointFailed` with the last line of its stderr."""
    ChildBuilder()(member, index, target, disk)


def run_checkpoint(store: DurableStore, plan: CheckpointPlan, *, build: Builder = build_in_child) -> BuiltBase:
    """Execute a checkpoint plan. This can run on any thread; the server keeps reading from the old database until
    `adopt` is called.

    Raises `CheckpointFailed`, `JournalStopped` or a write error. The data directory remains usable after any of these
    errors.
    """
    snap = store.member_directory / SNAP
    with store.checkpointing, translated(snap):
        store.journal.append([])  # Wait until all entries up to `plan.index` are durable.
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
    """Record in the WAL that only the entries after `plan.index` are still needed, then delete older WAL segments and
    Raft snapshots.
    """
    if plan.index <= FOUNDING_ENTRY:
        # Do not write a snapshot record for the first entry, because that is how a restored data directory is
        # recognised. Readers would wrongly conclude that the WAL does not contain the entire history (see
        # `wal.follows_a_restore`).
        return
    name = RaftSnapshotName(plan.term, plan.index)
    if not file_status.exists(snap / str(name)):
        content = RaftSnapshot(plan.term, plan.index, plan.conf_state, raft_snapshot.encode_v2_store(plan.v2_store))
        write_durable(store.disk, snap / str(name), raft_snapshot.encode_file(content), mode=_SNAP_MODE)
    # Append the snapshot record even if the .snap file already exists, because a previous process may have been killed
    # between the two steps.
    store.journal.note_snapshot(SnapshotRecord(plan.index, plan.term, plan.conf_state))
    _drop_old_segments(store, plan.index)
    _drop_old_snapshots(store.disk, snap, name)


def adopt(store: DurableStore, plan: CheckpointPlan, built: BuiltBase) -> dict[int, KeyValue]:
    """Switch the server to the database that `run_checkpoint` has written. Must be called on the storage thread,
    between request batches.

    Returns the records that were previously held in memory, so that the caller can free them incrementally (see
    `StoreState.adopt_base`).
    """
    store.database, store.base_index = built.database, plan.index
    if plan.addition is None:
        store.state.superseded.rewrote_base(plan.compact_revision)
        if plan.compact_revision != NO_COMPACTION:
            store.state.finished_compaction = plan.compact_revision
    # Leave the old memory map open because another thread may still be computing a hash from it. Python frees it once
    # it is no longer referenced.
    return store.state.adopt_base(built.base, plan.revision)


def checkpoint(store: DurableStore, *, build: Builder = build_in_child, grows: bool = False) -> None:
    """Write a checkpoint on the current thread and switch the store to the resulting database. If `grows` is true, the
    existing file is extended. Otherwise, a new file is written, which also defragments the database.
    """
    plan = plan_checkpoint(store.state, base=store.database if grows else None)
    adopt(store, plan, run_checkpoint(store, plan, build=build))


@contextmanager
def snapshot_file(store: DurableStore, *, build: Builder = build_in_child) -> Iterator[Path]:
    """Yield the path of a temporary database file with the server's current data, for the Maintenance.Snapshot RPC. The
    file is deleted when the `with` block exits.

    This can be called from any thread. Entries submitted concurrently may or may not be included in the file.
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
    """Delete temporary files left behind by interrupted builds."""
    for path in file_status.glob(snap, f"{name}*"):
        path.unlink(missing_ok=True)


def _old_segments(store: DurableStore, index: int) -> list[SegmentName]:
    """Return the WAL segments that are no longer needed.

    The oldest segment that must be kept is the last one that starts at or before `index`.
    """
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
