"""Reads the store of a member that does not serve, or a snapshot.

Changes nothing. Called by `gather`. Database, log and raft snapshots are read separately, so that damage in one does not hide
problems of the others. Then they are compared, as etcd does at its start.
"""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path

from backstay import errors
from backstay.doctor.facts import StoredFacts
from backstay.errors import BackstayError, FormatError
from backstay.errors.findings import Finding
from backstay.formats.data_directory import (
    DIRECTORY_MODE_WRONG,
    DIRECTORY_NO_MEMBER,
    DirectoryContents,
    ListedName,
    Listings,
    check_directory,
)
from backstay.formats.raft_snapshot import check_files
from backstay.formats.startup_check import check_start
from backstay.host.control_plane import is_locked
from backstay.snapshot.consistency import NOT_ETCD
from backstay.snapshot.inspect import Inspection, inspect
from backstay.snapshot.opened import OpenedStore, Unpacking, open_file, open_store, source_error
from backstay.snapshot.verify import Level, judge
from backstay.store.durable.wal_replay import copied, read_segments

RAFT_SNAPSHOT_LIMIT = 64 << 20
"""The greatest size of a raft snapshot in bytes. etcd 3 stores only the membership in these files, so they are small."""

NEW_DATABASE_BYTES = 17 << 20
"""The greatest size of a database that etcd has created and never used. etcd reserves 16 MiB, and writes almost nothing."""

LOOKS = 3
"""How many times to read files that look damaged while something writes to them."""


def of_snapshot(path: Path, unpacking: Unpacking | None = None) -> StoredFacts:
    """Read a snapshot file, packed or not, and compare its SHA-256.

    For a file that is not a snapshot, or cannot be opened, this function raises an error and returns no findings.
    """
    try:
        with open_store(path, refuse_in_use=False, unpacking=unpacking) as store:
            return _judged(path, store, with_trailer=True)
    except FormatError as problem:
        return StoredFacts(path, None, problem=problem)


def of_directory(data_dir: Path, log_dir: Path | None = None) -> StoredFacts:
    """Read a data directory: its file names, its database, its whole log and its raft snapshots.

    Set `log_dir` if the log is not in `data_dir`. If an etcd runs but does not answer, its writes can look like damage.
    So files that look damaged are read again, and are not reported while etcd writes to them.
    """
    database = data_dir / "member" / "snap" / "db"
    for _ in range(LOOKS):
        before = _last_write(database)
        stored = _of_files(data_dir, log_dir or data_dir / "member" / "wal")
        if not stored.is_damaged or _last_write(database) == before:
            return stored
    if not is_locked(database):  # no etcd runs at this moment, so the writes are from an etcd that fails at each start
        return stored
    in_use = errors.DIRECTORY_IN_USE.error(
        f"etcd is running and writes to `{data_dir}`, so doctor cannot check the files", where=str(database)
    )
    return StoredFacts(database, None, problem=in_use)


def _last_write(path: Path) -> int | None:
    try:
        return path.stat().st_mtime_ns
    except OSError:
        return None


def _of_files(data_dir: Path, log_dir: Path) -> StoredFacts:
    contents = check_directory(_listings(data_dir, log_dir))
    # Omit findings about wrong modes, because the check `permissions` reports them.
    around = [finding for finding in contents.findings if finding.code != DIRECTORY_MODE_WRONG.code]
    stored = _inspected(data_dir / "member" / "snap" / "db", with_trailer=False)
    if not contents.segments and _was_never_used(stored):
        absent = errors.SOURCE_NOT_FOUND.error(
            "etcd has created this database, but has never started", where=str(stored.path)
        )
        unused = DIRECTORY_NO_MEMBER.at(str(data_dir), "etcd has created files here, but has never started")
        return StoredFacts(stored.path, None, log_findings=(unused,), problem=absent)
    try:
        around += _log_findings(data_dir / "member" / "snap", log_dir, stored.inspection, contents)
    except BackstayError as problem:
        stored = replace(stored, problem=stored.problem or problem)
    named = (replace(finding, subject=str(data_dir)) if finding.subject == "." else finding for finding in around)
    return replace(stored, log_findings=tuple(named))


def _was_never_used(stored: StoredFacts) -> bool:
    """Whether etcd has only begun to create the database. It does so before it looks for the other members."""
    is_small = stored.path.is_file() and stored.path.stat().st_size <= NEW_DATABASE_BYTES
    return is_small and any(finding.code == NOT_ETCD.code for finding in stored.findings)


def _listings(data_dir: Path, log_dir: Path) -> Listings:
    member = data_dir / "member"
    return Listings(_names(data_dir) or (), _names(member), _names(member / "snap"), _names(log_dir))


def _names(directory: Path) -> list[ListedName] | None:
    """The entries of a directory; None if it does not exist or cannot be read."""
    try:
        with os.scandir(directory) as entries:
            return [ListedName(entry.name, entry.stat(follow_symlinks=False).st_size) for entry in entries]
    except OSError:
        return None


def _inspected(path: Path, *, with_trailer: bool) -> StoredFacts:
    try:
        with open_file(path) as store:
            return _judged(path, store, with_trailer=with_trailer)
    except BackstayError as problem:
        return StoredFacts(path, None, problem=problem)


def _judged(path: Path, store: OpenedStore, *, with_trailer: bool) -> StoredFacts:
    inspection = inspect(store, with_trailer=with_trailer)
    checks = judge(inspection, Level.COHERENT)
    # The database of a member has no SHA-256 at its end.
    judged = [check for check in checks if with_trailer or check.level is not Level.AUTHENTIC]
    return StoredFacts(path, inspection, tuple(finding for check in judged for finding in check.findings))


def _log_findings(
    snap: Path, log_dir: Path, inspection: Inspection | None, contents: DirectoryContents
) -> list[Finding]:
    """Findings about the log and the raft snapshots, and whether the database matches them. Empty without a log."""
    if not contents.segments:
        return []
    index = (inspection.contents.consistent_index or 0) if inspection is not None else 0
    # etcd reads only the log entries after its newest raft snapshot, and removes older log files.
    taken = max((name.index for name, _ in contents.raft_snapshots), default=0)
    try:
        # An etcd may start now, and write to the newest segment while this function reads it.
        log = read_segments(log_dir, min(taken, index) if index else taken, newest=copied)
    except OSError as problem:
        raise source_error(problem, log_dir) from problem
    raft = [entry.name for _, entry in contents.raft_snapshots if entry.size < RAFT_SNAPSHOT_LIMIT]
    whole, found = check_files({name: _content(snap / name) for name in raft}, log.usable_snapshots)
    received = [snapshot_index for snapshot_index, _ in contents.received_databases]
    return [*log.findings, *found, *check_start(index, log, whole, received)]


def _content(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError as problem:
        raise source_error(problem, path) from problem
