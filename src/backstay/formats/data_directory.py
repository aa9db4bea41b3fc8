"""Checks the file names in an etcd data directory for leftover, unknown and missing files (etcd-files section 7).

This module does no I/O: the caller passes in the directory listings. Other modules check the file contents.

    DATA/       0700  member/ (proxy/ is from the legacy v2 proxy); a distribution such as k3s may add its own files
      member/     0700  snap/, wal/; wal.tmp and wal.broken.* are left over from an interrupted creation
        snap/       0700    db, TERM-INDEX.snap, INDEX.snap.db (a database received from the leader);
                            tmp*, db.tmp*, *.snap.broken are left over
        wal/        0700    SEQUENCE-INDEX.wal; 0.tmp and 1.tmp are spare segments; *.wal.broken are copies made by a
                            repair. The directory may be elsewhere (--wal-dir)

    0000000000000000-0000000000000000.wal    0000000000000003-00000000000000cd.snap    00000000000000cd.snap.db
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import Enum
from typing import NamedTuple

from backstay.errors.findings import Finding, FindingKind
from backstay.findings.etcd_files import (
    DIRECTORY_DATABASE_LOST,
    DIRECTORY_LEFTOVER,
    DIRECTORY_MODE_WRONG,
    DIRECTORY_NO_DATABASE,
    DIRECTORY_NO_LOG,
    DIRECTORY_NO_MEMBER,
    DIRECTORY_PROXY,
    DIRECTORY_RECEIVED_DATABASE,
    DIRECTORY_REPAIRED,
    DIRECTORY_UNKNOWN_NAME,
)
from backstay.formats.raft_snapshot import RaftSnapshotName
from backstay.formats.raft_snapshot import parse_name as parse_raft_snapshot_name
from backstay.formats.wal.layout import SegmentName, parse_segment_name

MEMBER = "member"
SNAP = "snap"
WAL = "wal"
DATABASE = "db"
DIRECTORY_MODE = 0o700
FILE_MODE = 0o600
FIRST_SEGMENT = str(SegmentName(0, 0))


_FOREIGN = ("config", "name", "fixtures", "lost+found")
"""Entries that are allowed next to `member`: two files created by k3s and RKE2, the `--auto-tls` certificates and a
volume's `lost+found`.
"""

_NAMES_SHOWN = 5
_RECEIVED = re.compile(r"([0-9a-f]{16})\.snap\.db", re.ASCII)


class Folder(Enum):
    """The directories to check, as paths relative to etcd's data directory."""

    DATA = "."
    MEMBER = "member"
    SNAP = "member/snap"
    WAL = "member/wal"


class NameKind(Enum):
    """The type of a file in etcd's data directory, as determined from its name."""

    DIRECTORY = "a directory of etcd"
    PROXY = "the directory of a proxy"
    DATABASE = "the database"
    RECEIVED_DATABASE = "a database received from the leader"
    RAFT_SNAPSHOT = "a raft snapshot"
    SEGMENT = "a segment of the log"
    SPARE = "a spare segment"
    LEFTOVER = "a leftover"
    BROKEN = "renamed by etcd"
    FOREIGN = "of another program"
    UNKNOWN = "unknown"


class ListedName(NamedTuple):
    """An entry in a directory listing. `mode` holds the permission bits, or None if they are unknown."""

    name: str
    size: int = 0
    mode: int | None = None


@dataclass(frozen=True, slots=True)
class Listings:
    """The listings of a data directory and its three subdirectories (None if missing). `data_mode` is the mode of the
    data directory itself.
    """

    data: Sequence[ListedName]
    member: Sequence[ListedName] | None = None
    snap: Sequence[ListedName] | None = None
    wal: Sequence[ListedName] | None = None
    data_mode: int | None = None


@dataclass(slots=True)
class DirectoryContents:
    """The files in a data directory, grouped by type. WAL segments and Raft snapshots are sorted in ascending order."""

    database: ListedName | None = None
    segments: list[tuple[SegmentName, ListedName]] = field(default_factory=list)
    raft_snapshots: list[tuple[RaftSnapshotName, ListedName]] = field(default_factory=list)
    received_databases: list[tuple[int, ListedName]] = field(default_factory=list)
    findings: list[Finding] = field(default_factory=list)


def received_database_name(index: int) -> str:
    """Return the file name under which etcd stores a database received from the leader, until that file replaces `db`.
    `index` is the index of the corresponding Raft snapshot.
    """
    return f"{index:016x}.snap.db"


def parse_received_database_name(name: str) -> int | None:
    """Parse the Raft index from the file name of a database received from the leader. Return None if the name does not match."""
    found = _RECEIVED.fullmatch(name)
    return int(found[1], 16) if found else None


def classify(folder: Folder, name: str) -> NameKind:
    """Determine the type of a file from its name and the directory that contains it."""
    if folder is Folder.DATA:
        return _classify_data(name)
    if folder is Folder.MEMBER:
        if name in (SNAP, WAL):
            return NameKind.DIRECTORY
        return NameKind.LEFTOVER if name == "wal.tmp" or name.startswith("wal.broken.") else NameKind.UNKNOWN
    if folder is Folder.SNAP:
        return _classify_snap(name)
    if parse_segment_name(name):
        return NameKind.SEGMENT
    if name in ("0.tmp", "1.tmp"):
        return NameKind.SPARE
    return NameKind.BROKEN if name.endswith(".wal.broken") else _touched(name)


def check_directory(listings: Listings) -> DirectoryContents:
    """Group the listed files by type and report any problems as findings."""
    contents = DirectoryContents()
    odd: dict[tuple[Folder, NameKind], list[str]] = {}
    folders = {
        Folder.DATA: listings.data,
        Folder.MEMBER: listings.member,
        Folder.SNAP: listings.snap,
        Folder.WAL: listings.wal,
    }
    for folder, listed in folders.items():
        for entry in listed or ():
            kind = classify(folder, entry.name)
            if kind in _REPORTED:
                odd.setdefault((folder, kind), []).append(entry.name)
            else:
                _sort_in(contents, kind, entry)
            if kind is NameKind.DIRECTORY:
                _check_mode(contents, entry.name if folder is Folder.DATA else f"{MEMBER}/{entry.name}", entry.mode)
    contents.segments.sort()
    contents.raft_snapshots.sort(key=lambda pair: (pair[0].index, pair[0].term))
    contents.received_databases.sort()
    _check_mode(contents, Folder.DATA.value, listings.data_mode)
    for (folder, kind), names in odd.items():
        contents.findings.append(_REPORTED[kind].at(folder.value, _name_some(names)))
    _check_completeness(contents, listings)
    return contents


def _check_completeness(contents: DirectoryContents, listings: Listings) -> None:
    report = contents.findings.append
    if listings.member is None:
        report(DIRECTORY_NO_MEMBER.at(Folder.DATA.value, "`member` does not exist"))
        return
    if any(entry.name == "proxy" for entry in listings.data):
        report(DIRECTORY_PROXY.at(Folder.DATA.value, "`member` and `proxy` both exist"))
    if not contents.segments:
        report(DIRECTORY_NO_LOG.at(Folder.WAL.value, "the directory does not contain any .wal files"))
    if contents.database is None:
        where = f"{Folder.SNAP.value}/{DATABASE}"
        first = str(contents.segments[0][0]) if contents.segments else "missing"
        if first == FIRST_SEGMENT and not contents.raft_snapshots:
            report(
                DIRECTORY_NO_DATABASE.at(
                    where, "the database file does not exist, but the WAL goes back to the first Raft entry"
                )
            )
        else:
            taken = f"raft snapshots: {len(contents.raft_snapshots)}"
            report(
                DIRECTORY_DATABASE_LOST.at(
                    where, f"the database file does not exist ({taken}; first .wal file: {first})"
                )
            )
    for index, entry in contents.received_databases:
        evidence = f"this database ({entry.size} bytes) was received from the leader at Raft index {index} but is not in use yet"
        report(DIRECTORY_RECEIVED_DATABASE.at(f"{Folder.SNAP.value}/{entry.name}", evidence))


def _sort_in(contents: DirectoryContents, kind: NameKind, entry: ListedName) -> None:
    if kind is NameKind.DATABASE:
        contents.database = entry
    elif segment := parse_segment_name(entry.name):
        contents.segments.append((segment, entry))
    elif raft_snapshot := parse_raft_snapshot_name(entry.name):
        contents.raft_snapshots.append((raft_snapshot, entry))
    elif (index := parse_received_database_name(entry.name)) is not None:
        contents.received_databases.append((index, entry))


def _check_mode(contents: DirectoryContents, where: str, mode: int | None) -> None:
    if mode is not None and mode & 0o777 != DIRECTORY_MODE:
        contents.findings.append(DIRECTORY_MODE_WRONG.at(where, f"the permissions are {mode & 511:04o}, expected 0700"))


def _classify_data(name: str) -> NameKind:
    if name == MEMBER:
        return NameKind.DIRECTORY
    if name in _FOREIGN:
        return NameKind.FOREIGN
    return NameKind.PROXY if name == "proxy" else _touched(name)


def _classify_snap(name: str) -> NameKind:
    if name == DATABASE:
        return NameKind.DATABASE
    if parse_raft_snapshot_name(name):
        return NameKind.RAFT_SNAPSHOT
    if parse_received_database_name(name) is not None:
        return NameKind.RECEIVED_DATABASE
    if name.startswith(("tmp", "db.tmp")):
        return NameKind.LEFTOVER
    return NameKind.BROKEN if name.endswith(".snap.broken") else _touched(name)


def _touched(name: str) -> NameKind:
    """Classify a name that matches no other rule. `.touch` is a leftover: etcd creates and removes it to test whether a
    directory is writable.
    """
    return NameKind.LEFTOVER if name == ".touch" else NameKind.UNKNOWN


def _name_some(names: list[str]) -> str:
    shown = ", ".join(name[:80] for name in sorted(names)[:_NAMES_SHOWN])
    return shown if len(names) <= _NAMES_SHOWN else f"{shown} and {len(names) - _NAMES_SHOWN} more"


_REPORTED: dict[NameKind, FindingKind] = {
    NameKind.LEFTOVER: DIRECTORY_LEFTOVER,
    NameKind.BROKEN: DIRECTORY_REPAIRED,
    NameKind.UNKNOWN: DIRECTORY_UNKNOWN_NAME,
}
