"""Opens the embedded server's data directory, creating it if necessary. An existing directory may have been written by
backstay or by a single-member etcd.

    1  lock DATA, db and every WAL segment
    2  read the database and the WAL entries after its consistent_index
    3  apply those entries
    4  repair version gaps left by earlier releases (see `version_gaps`)
    5  truncate any incomplete record at the end of the WAL and start the journal there

An incomplete final record was never acknowledged, so it is removed and reported. Before modifying any existing file,
`open_store` rejects other WAL corruption, a database that is newer than its WAL, and a directory from a multi-member
cluster. In a single-member cluster, all complete entries are committed, even if the commit index in the WAL is lower
(see etcd-files section 12).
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
    """Options for opening a data directory: the member identity to use for a new directory, the WAL segment size in
    bytes and the encryption keys.
    """

    founder: Founder = field(default_factory=Founder)
    segment_size: int = SEGMENT_SIZE
    sealing: Sealing | None = None
    given_up: tuple[str, ...] = ()
    """The names of encryption keys that have been lost. The database can be opened without them."""


class DurableStore:
    """An open, exclusively locked data directory. The engine applies changes to `state` and then passes the entries to
    `submit`.
    """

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
        """The database file from which `state` reads its older records."""
        self.base_index = consistent_index(database)
        """The index of the last WAL entry that has been applied to `database`."""
        self.state = state
        self.journal = journal
        self.metadata = metadata
        """The member ID and cluster ID."""
        self.findings = findings
        """The problems that were detected or repaired when the data directory was opened."""
        self.has_foreign_entries = has_foreign_entries
        """Whether the WAL entries after the last checkpoint include a leader election by etcd. This is determined when
        the data directory is opened.
        """
        self.disk = disk
        self.locks = locks
        self.checkpointing = threading.Lock()
        """A lock that ensures that only one checkpoint or snapshot file is built at a time."""

    @property
    def member_directory(self) -> Path:
        """The directory that contains `snap` and `wal`."""
        return self.directory / MEMBER

    def submit(self, entries: Sequence[bytes], done: Done | None) -> None:
        """Append requests to the WAL. They must already have been applied to `state`. `done` is called once they are
        durable. Raises `JournalStopped` if an earlier write has failed.
        """
        self.state.consistent_index = self.journal.submit(entries, done)
        if entries:
            self.state.term = self.journal.term

    def close(self) -> None:
        """Flush pending WAL entries and unlock the data directory."""
        self.journal.close()
        self.locks.close()
        unmap(self.database.buffer)


def open_store(directory: Path, *, disk: StoreDisk | None = None, options: StoreOptions | None = None) -> DurableStore:
    """Open the data directory `directory`, initialising it if it has no `member` subdirectory yet.

    Raises `DirectoryInUse`, `DirectorySeveralMembers`, `DirectoryInconsistent`, `StoreKeyMissing` or a write error.
    Corruption raises `LogInvalid` or `FormatError`, usually with the file name and offset.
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
        # A previous process may have been killed after renaming a file but before syncing the directory, so sync the
        # directories before acknowledging any writes.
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
        )  # etcd appends an empty entry whenever it elects a leader.
        store = DurableStore(
            directory, database, state, journal, start.metadata, locks, disk, found, has_foreign_entries=is_foreign
        )
        opened.pop_all()
        return store


def check_store(directory: Path, options: StoreOptions | None = None) -> None:
    """Check that an existing data directory can be opened, without modifying it. Raises the same errors as `open_store`."""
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
    """Repair version gaps in the database of a stopped server so that etcd can use it. Encryption keys are not
    required.

    Raises `DirectoryInUse`, `FormatError` or a write error.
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
    """Repair gaps in the key version numbers of `database`, and switch `state` to the repaired file. Return the
    database to use and any findings.

    If the repair is not possible, for example because the disk is full, the original database is returned with a
    finding. The embedded server can still use it because, unlike etcd, it does not derive a key's version by counting
    its records.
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
    # The index must not reference records that are missing from the new file.
    state.index.compact(stored_compact_revision(database))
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
    """Read the database and replay the WAL onto the in-memory state. The database remains memory-mapped until `opened`
    is closed.
    """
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
    """Add `path` to any `FormatError` raised in the `with` block."""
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
    """If the database is missing but the WAL is complete from the first entry, create an empty database, as etcd does."""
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
    """Raise an error if the WAL is corrupt or if there is a gap between the database and the WAL."""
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
    """Return the suggested fix for a database that is usable but does not match the WAL."""
    database = directory / MEMBER / SNAP / DATABASE
    command = suggest(OWN, "backstay snapshot restore {} --skip-hash-check --data-dir NEW/", database)
    return f"restore the database into a new directory without the WAL: `{command}`"


def _journal_start(directory: Path, state: StoreState, log: Log) -> JournalStart:
    # The WAL's metadata and end position are both known, because `_refuse_damage` raises an error if either is missing.
    assert log.metadata is not None and log.end is not None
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
    else:
        # The WAL has no current Raft hard state. In a single-member cluster the entries are sufficient, and etcd 3.7
        # also accepts this.
        hard_state = HardState(state.term, log.metadata.node_id, 0)
    # etcd holds an election on every start, which increments the term. As the only voter, this member votes for itself.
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
# The encryption keys are validated before anything in the data directory is modified.


def check_keys(directory: Path, state: StoreState, sealing: Sealing | None, given_up: tuple[str, ...]) -> None:
    """Check that the configured encryption keys (`sealing`) include every key that the database needs, and raise
    `StoreKeyMissing` if they do not.

    A key may be missing if the user has declared it lost by listing it in `given_up`. The key is then recorded as lost.
    This exception does not apply if encryption is not configured at all.
    """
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
