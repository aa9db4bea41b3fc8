"""Open a data directory as etcd would, by reading the database and replaying the newer WAL entries. The files are not
modified, and the directory of a running etcd is rejected.

If etcd was killed, the last 100 ms or so of writes may be in the WAL but not in the database (see etcd-files, section
12). The committed entries after the database's `consistent_index` are therefore applied in memory.

In a single-member cluster, all entries are committed. In a larger cluster, only entries up to the WAL's commit index
are known to be. Later entries may still have been acknowledged, because a follower learns of a commit after the client
does. Set `adopt_log` to apply them too, as a new leader would.

No entries are applied if the earlier part of the WAL contradicts the database, because an operator may have copied
another cluster's database into the directory (see `store.foreign_database`).
"""

import contextlib
from collections.abc import Iterator
from itertools import chain, takewhile
from pathlib import Path

from backstay import errors
from backstay.errors import FormatError
from backstay.errors.findings import Finding
from backstay.errors.suggest import advice
from backstay.findings.snapshots import DATABASE_MISSING, LOG_BEYOND_COMMIT, LOG_ENTRY_UNUSABLE, PASSWORD_LOST
from backstay.formats import bbolt, schema, wal
from backstay.formats.bbolt import Database
from backstay.formats.raft import EntryType, LogEntry
from backstay.formats.wal import Log, Segment
from backstay.formats.wal.logged_requests import logged_requests
from backstay.runtime import file_status
from backstay.snapshot.opened.mapped_files import MappedFile, source_error
from backstay.snapshot.opened.store import OpenedStore
from backstay.store import request_errors
from backstay.store.apply import apply_entry
from backstay.store.foreign_database import NEXT_STEP_IF_FOREIGN, why_foreign
from backstay.store.loader import load_state
from backstay.store.state import StoreState
from backstay.store.touched_keys import Interest


def open_directory(
    path: Path, *, wal_directory: Path | None = None, database_alone: bool = False, adopt_log: bool = False
) -> OpenedStore:
    """Open the data directory that contains `member/`. Pass `wal_directory` if the WAL is stored elsewhere.

    If the WAL is corrupt, replay stops at the corruption, which is reported in the result's `findings`. With
    `adopt_log`, uncommitted entries are applied too.

    Raises `DirectoryInconsistent` if the database and WAL do not match. To ignore the WAL in that case and use only the
    existing database, set `database_alone`. Other errors include `SourceUnknown` (not a data directory),
    `DirectoryInUse` and the errors of `open_file`.
    """
    member = member_directory(path)
    with contextlib.ExitStack() as opened:
        file, database = _database_of(opened, member / "snap" / "db")
        store = OpenedStore(path, database, [file] if file is not None else [])
        consistent_index = _consistent_index(store)
        segments = list(map_segments(opened, wal_directory or member / "wal"))
        log = wal.read_log(
            [Segment(mapped_file.path.name, mapped_file.buffer) for mapped_file in segments],
            from_index=consistent_index,
        )
        found = list(log.findings)
        tail = foreign = None
        mismatch = _mismatch(log, consistent_index, has_database=file is not None)
        if mismatch is None and log.entries:
            tail = load_state(database, Interest(logged_requests(chain(log.earlier, log.entries))))
            mismatch = foreign = why_foreign(tail, log)
        if mismatch is None:
            if tail is not None:
                _apply(tail, log, found, adopt_log=adopt_log)
        elif file is not None and database_alone:
            tail = None
        elif file is not None and not segments:
            raise _without_wal(path, file.path, wal_directory or member / "wal")
        else:
            raise errors.DirectoryInconsistent(
                f"the database and the WAL in `{path}` do not match"
                if file is not None
                else f"`{path}` has no database, and its WAL does not contain all of the data",
                where=str(path),
                why=mismatch,
                next_step=(advice(NEXT_STEP_IF_FOREIGN) if foreign else "")
                if file is not None
                else "restore the latest intact snapshot into a new directory; use `backstay snapshot verify BACKUP` "
                "to check a snapshot",
            )
        if file is None:
            found.append(
                DATABASE_MISSING.at(
                    "member/snap/db",
                    f"the file is missing or empty; its data was rebuilt from the WAL up to entry {log.last_index}",
                )
            )
        for segment in (file, *segments):
            if segment is not None:
                segment.release()
        store = OpenedStore(
            path, database, [file, *segments] if file is not None else segments, tail=tail, findings=found
        )
        opened.pop_all()
        return store


def _without_wal(path: Path, database: Path, wal_directory: Path) -> errors.BackstayError:
    return errors.DirectoryInconsistent(
        f"`{path}` contains a database but no write-ahead log (WAL)",
        where=str(path),
        why=f"`{wal_directory}` contains no WAL files, and the database alone may be missing the latest writes",
        next_step=advice(
            "if etcd was started with --wal-dir, specify that directory with --source-wal-dir. Otherwise, specify "
            "the database file `{}` instead of the directory, and add --skip-hash-check if you are restoring it",
            database,
        ),
    )


def is_data_directory(path: Path) -> bool:
    """Check whether `path` has the layout of an etcd data directory. Raises an error from `source_error` if it cannot be read."""
    return _member_of(path) is not None


def member_directory(path: Path) -> Path:
    """Return the `member` directory of the data directory `path`. Raises `SourceUnknown` if there is none, or an error
    from `source_error` if `path` cannot be read.
    """
    member = _member_of(path)
    if member is None:
        raise errors.SourceUnknown(f"`{path}` is not an etcd data directory", where=str(path))
    return member


def _member_of(path: Path) -> Path | None:
    try:
        names = {child.name for child in path.iterdir()}
    except OSError as problem:
        raise source_error(problem, path) from problem
    if "member" in names:
        return path / "member"
    if "db" in names and path.name == "snap" and file_status.is_dir(path.absolute().parent / "wal"):
        return path.absolute().parent
    return path if {"snap", "wal"} <= names else None


def _map(opened: contextlib.ExitStack, path: Path, *, missing_ok: bool = False) -> MappedFile | None:
    if missing_ok and not file_status.exists(path):
        return None
    file = MappedFile(path, refuse_in_use=True)
    opened.callback(file.close)
    return file


def map_segments(opened: contextlib.ExitStack, directory: Path) -> Iterator[MappedFile]:
    """Yield the WAL segments in `directory`, mapped and locked until `opened` is closed. A missing directory is treated
    as empty.
    """
    for path in segment_paths(directory):
        if (file := _map(opened, path)) is not None:
            yield file


def segment_paths(directory: Path) -> list[Path]:
    """Return the sorted paths of the WAL segments in `directory`, or an empty list if it does not exist. Raises an
    error from `source_error` if it cannot be read.
    """
    try:
        return sorted(path for path in directory.iterdir() if wal.parse_segment_name(path.name) is not None)
    except FileNotFoundError:
        return []
    except OSError as problem:
        raise source_error(problem, directory) from problem


def _database_of(opened: contextlib.ExitStack, path: Path) -> tuple[MappedFile | None, Database]:
    """Map the database file and return it with its database. If the file is missing, return None and an empty database.

    A database that has never been used is also treated as missing, because etcd replaces a missing file with an empty
    one even if it then refuses to start.
    """
    file = _map(opened, path, missing_ok=True)
    if file is None:
        return None, empty_database()
    try:
        database = bbolt.open_database(file.buffer)
    except FormatError as problem:
        raise FormatError(problem.what, offset=problem.offset, where=str(file.path), why=problem.why) from problem
    return (None, empty_database()) if _is_unused(database) else (file, database)


def _is_unused(database: Database) -> bool:
    """Check whether etcd created the database but did not initialise it."""
    if set(database.buckets()) - {schema.META}:
        return False
    meta = database.bucket(schema.META)
    return meta is None or meta.get(schema.CONSISTENT_INDEX) is None


def empty_database() -> Database:
    """Build an empty etcd database in memory."""
    pages: list[bytes] = []
    built = bbolt.build(((name, ()) for name in schema.BUCKETS), pages.extend)
    return bbolt.open_database(built.meta_pages + b"".join(pages))


def _consistent_index(store: OpenedStore) -> int:
    value = store.item(schema.META, schema.CONSISTENT_INDEX)
    return schema.decode_u64(value, "consistent_index") if value is not None else 0


def _mismatch(log: Log, consistent_index: int, *, has_database: bool) -> str | None:
    """Return the reason why the WAL does not follow on from the database, or None if it does."""
    if log.last_index < consistent_index:
        return f"the database includes entry {consistent_index}, but the WAL ends at entry {log.last_index}"
    if log.entries and log.entries[0].index != consistent_index + 1:
        if not has_database:
            return f"`member/snap/db` does not exist, and the WAL does not start until entry {log.entries[0].index}"
        return f"the database ends at entry {consistent_index}, but the next entry in the WAL is {log.entries[0].index}"
    if not has_database and not log.entries:
        return "`member/snap/db` does not exist, and the WAL has no entries"
    if (
        not has_database
        and (received := max((snapshot.index for snapshot in log.snapshots), default=0)) > log.last_index
    ):
        return f"entries {log.last_index + 1} to {received} were stored only in `member/snap/db`, which does not exist"
    founding = len(list(takewhile(lambda entry: entry.kind is not EntryType.NORMAL, log.entries)))
    if not has_database and wal.follows_a_restore(founding, log.snapshots):
        return (
            "`member/snap/db` does not exist. This directory was created by a restore, so the restored keys were "
            "stored only in that file"
        )
    return None


def _apply(state: StoreState, log: Log, found: list[Finding], *, adopt_log: bool) -> None:
    """Apply the WAL entries to `state`, and append any findings to `found`."""
    commit = log.hard_state.commit if log.hard_state is not None else 0
    for number, entry in enumerate(log.entries):
        if entry.index > commit and not adopt_log and not counts_without_commit(state, entry):
            # Empty entries are not counted as writes, because every new leader appends one.
            if left_out := sum(bool(log_entry.data) for log_entry in log.entries[number:]):
                found.append(
                    LOG_BEYOND_COMMIT.at(
                        "log",
                        f"the last writes in the WAL were skipped ({left_out} in total); use `--adopt-log` to include them",
                    )
                )
            break
        try:
            applied = apply_entry(state, entry)
        except FormatError as problem:
            found.append(LOG_ENTRY_UNUSABLE.at(f"entry {entry.index}", str(problem)))
            break
        if applied.refused is request_errors.UNKNOWN_REQUEST:
            found.append(
                LOG_ENTRY_UNUSABLE.at(
                    f"entry {entry.index}", "this version of backstay does not support the request in this entry"
                )
            )
            break
    found.extend(lost_passwords(state))


def counts_without_commit(state: StoreState, entry: LogEntry) -> bool:
    """Check whether a WAL entry above the stored commit index should nevertheless be treated as committed. This applies
    in two cases:

    * Only one member has started, so every entry is committed. etcd 3.6 and 3.7 often store a commit index that is one
      below the last acknowledged entry.
    * The entry is one of the membership changes that bootstrap the cluster.
    """
    return state.cluster.is_single or (not state.cluster.is_founded and entry.kind is EntryType.CONF_CHANGE)


def lost_passwords(state: StoreState) -> list[Finding]:
    """Return a finding for each user who cannot log in because their password was set in plain text by an etcd 3.4 WAL entry."""
    users = state.access.users
    return [
        PASSWORD_LOST.at(
            f"user {name}",
            "this user cannot log in because the WAL contains the new password in plain text but does not "
            "contain its hash",
        )
        for name in dict.fromkeys(state.access.unhashed)
        if name in users and not users[name].password
    ]
