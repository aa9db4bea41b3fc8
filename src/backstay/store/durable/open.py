"""Opens a store: creates a new store, or continues a store that backstay or an etcd with a single member has written.

    1  lock DATA, db and every segment
    2  read the database, and the log entries after its consistent_index
    3  apply these entries
    4  close the version gaps of earlier releases (`version_gaps`)
    5  cut off an incomplete record at the end of the log, and start the journal there

An incomplete last record was never acknowledged, so it is removed and reported. Before anything is changed, `open_store` refuses
any other damage, a database that is newer than its log, and a member of a larger cluster. In a cluster of one member, all
complete entries are committed, even if the commit index in the log is lower (etcd-files section 12).
"""

import contextlib
import logging
import os
import threading
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from backstay import errors
from backstay.durable import translated
from backstay.errors import FormatError
from backstay.errors.findings import Finding, Severity
from backstay.errors.known_values import known
from backstay.errors.suggest import OWN, advice, options, suggest
from backstay.findings.etcd_files import GAPS_LEFT
from backstay.formats.bbolt import Database
from backstay.formats.data_directory import DATABASE, FIRST_SEGMENT, MEMBER, SNAP, WAL
from backstay.formats.encryption_metadata import name_of
from backstay.formats.raft import EntryType, HardState
from backstay.formats.record_scan import stored_compact_revision
from backstay.formats.wal import SEGMENT_SIZE, Log, Metadata, parse_segment_name
from backstay.runtime import file_status
from backstay.store.base import Base
from backstay.store.durable.create import Founder, empty_buckets, found_store, write_database
from backstay.store.durable.disk import LocalStoreDisk, StoreDisk
from backstay.store.durable.file_locks import DirectoryLocks
from backstay.store.durable.journal import Journal, JournalStart
from backstay.store.durable.version_gaps import close_version_gaps, is_miscounted, last_version_gap
from backstay.store.durable.wal_replay import consistent_index, open_base, read_segments, release_pages, replay, unmap
from backstay.store.durable.wal_writer import Done
from backstay.store.encryption import Sealing
from backstay.store.foreign_database import NEXT_STEP_IF_FOREIGN, why_foreign
from backstay.store.loader import load_state
from backstay.store.state import StoreState
from backstay.text.plural import plural
from backstay.text.values import hex_id

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class StoreOptions:
    """The identity of a newly created store, the size of a log segment in bytes, and the keys of an encrypted store."""

    founder: Founder = field(default_factory=Founder)
    segment_size: int = SEGMENT_SIZE
    sealing: Sealing | None = None
    given_up: tuple[str, ...] = ()
    """The names of lost encryption keys. The store opens without these keys."""


class DurableStore:
    """A store that owns its directory. The engine changes `state`, and passes the applied entries to `submit`."""

    def __init__(
        self,
        directory: Path,
        database: Database,
        state: StoreState,
        journal: Journal,
        metadata: Metadata,
        locks: DirectoryLocks,
        disk: StoreDisk,
        findings: list[Finding],
        *,
        has_foreign_entries: bool = False,
    ) -> None:
        self.directory = directory
        self.database = database
        """The database file that `state` reads its older records from."""
        self.base_index = consistent_index(database)
        """The index of the last log entry whose effect is in `database`."""
        self.state = state
        self.journal = journal
        self.metadata = metadata
        """The ids of member and cluster."""
        self.findings = findings
        """The problems that were found and repaired when the store was opened."""
        self.has_foreign_entries = has_foreign_entries
        """Whether a real etcd has written to the log since the last checkpoint."""
        self.disk = disk
        self.locks = locks
        self.checkpointing = threading.Lock()
        """Held while a checkpoint or a snapshot file is made, because only one may be made at a time."""

    @property
    def member_directory(self) -> Path:
        """Where `snap` and `wal` are."""
        return self.directory / MEMBER

    def submit(self, entries: Sequence[bytes], done: Done | None) -> None:
        """Journal requests that `state` has applied. `done` is called when they are durable. Raises `JournalStopped`."""
        self.state.consistent_index = self.journal.submit(entries, done)
        if entries:
            self.state.term = self.journal.term

    def close(self) -> None:
        """Write what was submitted, and release the directory."""
        self.journal.close()
        self.locks.close()
        unmap(self.database.buffer)


def open_store(directory: Path, *, disk: StoreDisk | None = None, options: StoreOptions | None = None) -> DurableStore:
    """Open the store in `directory`, or create a new store if the directory has none.

    Raises `DirectoryInUse`, `DirectorySeveralMembers`, `DirectoryInconsistent`, `StoreKeyMissing`, errors of writing, and
    for damage `LogInvalid` or `FormatError` with the file and the offset.
    """
    _refuse_file(directory)
    disk, options = disk or LocalStoreDisk(), options or StoreOptions()
    with contextlib.ExitStack() as opened, translated(directory):
        locks = DirectoryLocks()
        opened.callback(locks.close)
        if file_status.is_dir(directory):
            locks.take(directory)
        if not file_status.exists(directory / MEMBER):
            found_store(directory, options.founder, disk)
            locks.release(directory)
            locks.take(directory)
        _refuse_lost_log(directory)
        _rebuild_missing_database(directory / MEMBER, disk)
        path, wal_dir = directory / MEMBER / SNAP / DATABASE, directory / MEMBER / WAL
        _lock_files(locks, path, wal_dir)
        # A killed process may have renamed a file without a sync. Sync the directories before anything is acknowledged.
        for folder in (wal_dir, path.parent, directory / MEMBER, directory):
            disk.sync_directory(folder)
        database, state, log = _read(directory, opened)
        check_keys(directory, state, options.sealing, options.given_up)
        state.index.sort()
        start = _journal_start(directory, state, log)
        database, gaps = _without_version_gaps(database, path, state, locks, disk)
        opened.callback(unmap, database.buffer)
        _cut_torn_tail(wal_dir, log, disk)
        journal = Journal(wal_dir, start, disk, locks, segment_size=options.segment_size)
        found = [finding for finding in log.findings if finding.severity is not Severity.ERROR] + gaps
        is_foreign = any(
            entry.kind is EntryType.NORMAL and not entry.data for entry in log.entries
        )  # a new leader's entry
        store = DurableStore(
            directory, database, state, journal, start.metadata, locks, disk, found, has_foreign_entries=is_foreign
        )
        opened.pop_all()
        return store


def check_store(directory: Path, options: StoreOptions | None = None) -> None:
    """Raise the errors that `open_store` would raise for an existing store, without changing anything."""
    _refuse_file(directory)
    options = options or StoreOptions()
    with contextlib.ExitStack() as opened, translated(directory):
        if not file_status.exists(directory) or MEMBER not in os.listdir(directory):
            return
        locks = DirectoryLocks()
        opened.callback(locks.close)
        locks.take(directory)
        _refuse_lost_log(directory)
        path = directory / MEMBER / SNAP / DATABASE
        if not file_status.exists(path):
            _refuse_lost_database(directory / MEMBER)
            return
        _lock_files(locks, path, directory / MEMBER / WAL)
        _, state, log = _read(directory, opened)
        check_keys(directory, state, options.sealing, options.given_up)
        _journal_start(directory, state, log)


def _refuse_file(directory: Path) -> None:
    if os.path.isfile(directory):
        raise errors.TargetUnwritable(
            f"`{directory}` is a file, but the server requires a data directory",
            next_step=advice(
                "if it is a snapshot, run `backstay restore {} --to restored/` followed by `backstay serve "
                "--data-dir restored`",
                directory,
            ),
        )


def repair_directory(directory: Path, disk: StoreDisk) -> None:
    """Close the version gaps in the database of a stopped store, for a real etcd. Needs no encryption keys.

    Raises `DirectoryInUse`, `FormatError`, and errors of writing.
    """
    path = directory / MEMBER / SNAP / DATABASE
    with contextlib.ExitStack() as opened, translated(directory), _errors_name(path):
        locks = DirectoryLocks()
        opened.callback(locks.close)
        _lock_files(locks, path, directory / MEMBER / WAL)
        database = open_base(path)
        opened.callback(unmap, database.buffer)
        close_version_gaps(database, path, locks, disk)


def _without_version_gaps(
    database: Database, path: Path, state: StoreState, locks: DirectoryLocks, disk: StoreDisk
) -> tuple[Database, list[Finding]]:
    """Close the version gaps of `database`, and make `state` read from the new file. Returns that file.

    If gaps remain, for example because the disk is full, it also returns a finding. The store does not count records, so it serves.
    """
    with _errors_name(path):
        gap = last_version_gap(database)
        release_pages(database.buffer)
    if is_miscounted(database, gap):
        return database, [GAPS_LEFT.at(DATABASE, f"etcd stored an incorrect version at revision {gap}")]
    if not gap:
        return database, []
    try:
        close_version_gaps(database, path, locks, disk)
    except (errors.TargetFull, errors.TargetUnwritable) as problem:
        return database, [GAPS_LEFT.at(DATABASE, f"the file could not be rewritten: {problem.what}")]
    _log.info("repaired non-consecutive key version numbers that an earlier release had written to %s", path)
    state.index.compact(stored_compact_revision(database))  # the index must not name records that the new file lacks
    repaired = open_base(path)
    state.base = Base(repaired)
    state.base.load_versions()
    unmap(database.buffer)
    return repaired, []


def _lock_files(locks: DirectoryLocks, database: Path, wal_dir: Path) -> None:
    locks.take(database)
    for name in sorted(wal_dir.iterdir()):
        if parse_segment_name(name.name) is not None:
            locks.take(name)


def _read(directory: Path, opened: contextlib.ExitStack) -> tuple[Database, StoreState, Log]:
    """Read the database and the log, and apply the whole log to the state. The database stays mapped until `opened` closes."""
    path, wal_dir = directory / MEMBER / SNAP / DATABASE, directory / MEMBER / WAL
    database = open_base(path)
    opened.callback(unmap, database.buffer)
    with _errors_name(path):
        applied = consistent_index(database)
    log = read_segments(wal_dir, applied)
    _refuse_damage(directory, database, log)
    with _errors_name(path):
        state = load_state(database)
    if log.entries and (why := why_foreign(state, log)):
        with known(directory=str(directory)):
            raise _mismatch(directory, why, advice(NEXT_STEP_IF_FOREIGN))
    state.base.load_versions()
    release_pages(database.buffer)
    replay(state, log.entries, wal_dir)
    return database, state, log


@contextlib.contextmanager
def _errors_name(path: Path) -> Iterator[None]:
    """Add `path` to a `FormatError` that the block raises."""
    try:
        yield
    except FormatError as problem:
        where = f"{path}, offset {problem.offset}"
        raise FormatError(problem.what, offset=problem.offset, where=where, why=problem.why) from problem


def _refuse_lost_log(directory: Path) -> None:
    wal_dir = directory / MEMBER / WAL
    if not file_status.is_dir(wal_dir) or not any(parse_segment_name(path.name) for path in wal_dir.iterdir()):
        raise errors.LogInvalid(
            f"the WAL in `{directory}` is missing",
            where=str(wal_dir),
            why="the directory does not contain any .wal files"
            if file_status.is_dir(wal_dir)
            else "the directory does not exist",
            next_step=advice(
                "copy the .wal files back if you still have them, "
                "or restore a snapshot: `backstay snapshot restore FILE --data-dir NEW/`"
            ),
        )


def _rebuild_missing_database(member: Path, disk: StoreDisk) -> None:
    """Create an empty database if the log contains every entry since the first. etcd does the same."""
    path = member / SNAP / DATABASE
    if not file_status.exists(path):
        _refuse_lost_database(member)
        write_database(path, empty_buckets(), disk)


def _refuse_lost_database(member: Path) -> None:
    path = member / SNAP / DATABASE
    if not file_status.exists(member / WAL / FIRST_SEGMENT) or read_segments(member / WAL, 0).usable_snapshots[1:]:
        raise errors.DirectoryInconsistent(
            f"the database in `{member.parent}` is missing",
            where=str(path),
            why="the WAL no longer contains the oldest changes, so backstay cannot rebuild the database from it",
            next_step=advice("restore a snapshot: `backstay snapshot restore FILE --data-dir NEW/`"),
        )


def _refuse_damage(directory: Path, database: Database, log: Log) -> None:
    """Raise if the log is damaged, or if entries are missing between the database and the log."""
    for finding in log.findings:
        if finding.severity is Severity.ERROR:
            where = f"{directory / MEMBER / WAL / finding.subject}"
            if finding.offset is not None:
                where += f", offset {finding.offset}"
            raise errors.LogInvalid(
                f"the WAL in `{directory}` is corrupt",
                where=where,
                why=finding.evidence,
                next_step=finding.remedy,
            )
    applied = consistent_index(database)
    why = ""
    if log.last_index < applied:
        why = f"the database includes entry {applied}, but the WAL ends at entry {log.last_index}"
    elif log.entries and log.entries[0].index != applied + 1:
        why = f"the database ends at entry {applied}, but the next entry in the WAL is {log.entries[0].index}"
    if why:
        raise _mismatch(directory, why, _without_log(directory))


def _mismatch(directory: Path, why: str, next_step: str) -> errors.BackstayError:
    what = f"the database and the WAL in `{directory}` do not match"
    return errors.DirectoryInconsistent(what, where=str(directory), why=why, next_step=next_step)


def _without_log(directory: Path) -> str:
    """The next step if the database is usable, but not together with the log."""
    database = directory / MEMBER / SNAP / DATABASE
    command = suggest(OWN, "backstay snapshot restore {} --skip-hash-check --data-dir NEW/", database)
    return f"restore the database into a new directory without the WAL: `{command}`"


def _journal_start(directory: Path, state: StoreState, log: Log) -> JournalStart:
    assert log.metadata is not None and log.end is not None  # otherwise, `_refuse_damage` has raised an error
    members = state.cluster.members
    if not state.cluster.is_single:
        names = ", ".join(member.name or hex_id(member.id) for member in members.values())
        raise errors.DirectorySeveralMembers(
            f"`{directory}` belongs to a cluster of {len(members)} members",
            where=str(directory),
            why=f"the members are {names}. `backstay serve` runs as a single member, so it cannot contact the other "
            "members to determine which recent writes were committed",
        )
    if members and log.metadata.node_id not in members:
        raise errors.DirectoryInconsistent(
            f"the WAL and the database in `{directory}` belong to different members",
            where=str(directory),
            why=f"the WAL belongs to member {hex_id(log.metadata.node_id)}, which is not listed in the database",
            next_step=_without_log(directory),
        )
    if log.hard_state is not None and log.hard_state.term >= state.term:
        hard_state = log.hard_state
    else:  # the log has no raft state. In a cluster of one, the entries are enough; etcd 3.7 accepts this too
        hard_state = HardState(state.term, log.metadata.node_id, 0)
    # Every start of a real etcd is an election, which increases the term. This member is the only voter, and votes for itself.
    hard_state = hard_state._replace(term=hard_state.term + 1, vote=log.metadata.node_id)
    return JournalStart(log.end, log.metadata, hard_state, log.last_index)


def _cut_torn_tail(wal_dir: Path, log: Log, disk: StoreDisk) -> None:
    if log.torn is None:
        return
    descriptor = disk.open(wal_dir / log.torn.segment)
    try:
        disk.truncate(descriptor, log.torn.offset)
        disk.sync(descriptor)
    finally:
        os.close(descriptor)


# --- encryption keys ---
#
# Checks the keys of an encrypted store before anything in its directory changes.


def check_keys(directory: Path, state: StoreState, sealing: Sealing | None, given_up: tuple[str, ...]) -> None:
    """Raise `StoreKeyMissing` if `sealing` lacks a key that the store needs. The keys in `given_up` may be missing."""
    note = state.sealing_note
    if note is None:
        return
    missing = note.probes if sealing is None else sealing.unopened(note)
    names = [name for name in dict.fromkeys(map(name_of, missing)) if sealing is None or name not in given_up]
    if not names:
        if sealing is not None:
            sealing.give_up(missing)
        return
    step = "add --encryption-config with the key file for this database"
    if sealing is not None:
        words = options("--without-key", names)
        step = (
            f"add the missing key back to the key file. If the key is permanently lost, add{words} to start the "
            "server without these values"
        )
    raise errors.StoreKeyMissing(
        f"values in `{directory}` are encrypted with the {plural(len(names), 'key')} {' and '.join(names)}",
        where=str(directory),
        why="--encryption-config was not specified"
        if sealing is None
        else "the keys in the --encryption-config file cannot decrypt these values",
        next_step=step,
    )
