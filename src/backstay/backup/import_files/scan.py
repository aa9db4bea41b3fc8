"""Finds the backups in folders and their subfolders, and ignores the other files there.

    kops/2026-10-01T12:00:00Z-000001/etcd.backup.gz      the backup; _etcd_backup.meta beside it is ignored
    etcd-2026-10-01_10:20:30/snapshot.db, member/        the snapshot; the old data directory beside it is ignored
    etcd-2026-10-02/member/                              a data directory without a snapshot

Only names and beginnings of files are read.
"""

from __future__ import annotations

import stat
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from pathlib import Path

from backstay import errors
from backstay.formats.data_directory import DATABASE, MEMBER, SNAP
from backstay.snapshot.opened import source_error
from backstay.snapshot.opened.file_type import is_increment, is_unfinished
from backstay.snapshot.opened.folder import glance

DATA_DIRECTORY = "data directory"
_BESIDE = (".json", ".sha256", ".sha256sum", ".md5", ".sig", ".txt", ".log", ".lock", ".meta", ".yaml", ".yml", ".toml")
_SNAPSHOT_SUFFIXES = {".db", ".snap", ".snapshot", ".backup", ".bak", ".bolt"}


class FileRole(Enum):
    """The kind of a path, by its name and beginning."""

    BACKUP = auto()
    BESIDE = auto()
    """A file that belongs to a backup, such as a checksum."""
    BAD = auto()
    """A file that looks like a backup by its name, or that the user specified, but is not one."""


@dataclass(frozen=True, slots=True)
class Candidate:
    """A file or a data directory. `changed` is in seconds since 1970, `packed` the kind of compression or encryption."""

    path: Path
    kind: FileRole
    size: int = 0
    changed: float = 0.0
    packed: str = ""
    why: str = ""


def find_candidates(sources: Sequence[Path]) -> list[Candidate]:
    """The specified files, and those in specified folders, each once.

    Raises `SOURCE_NOT_FOUND`, and errors for unreadable folders.
    """
    found: dict[Path, Candidate] = {}
    for source in sources:
        if not source.exists():
            raise errors.SOURCE_NOT_FOUND.error(
                f"`{source}` does not exist", where=str(source), next_step="check the path of the snapshots to import"
            )
        if source.is_dir():
            try:
                every = list(_in_folder(source))
            except OSError as problem:
                raise source_error(problem, source) from problem
        else:
            every = [_look(source, is_named=True)]
        for candidate in every:
            found.setdefault(
                candidate.path.resolve(), candidate
            )  # `latest.db` is often a link to another file in the folder
    return list(found.values())


def _in_folder(folder: Path) -> Iterator[Candidate]:
    entries = sorted(folder.iterdir(), key=lambda child: (child.is_symlink(), child.name))
    here = []
    for path in entries:
        if path.name.startswith(".") or path.name in (MEMBER, "lost+found") or is_unfinished(path.name):
            continue
        if path.is_dir():
            if not path.is_symlink():  # a link to a parent folder would cause an endless loop
                yield from _in_subfolder(path)
        else:
            here.append(_look(path, is_named=False))
    yield from here
    database = folder / MEMBER / SNAP / DATABASE
    if database.is_file() and not any(candidate.kind is FileRole.BACKUP for candidate in here):
        status = database.stat()
        yield Candidate(folder, FileRole.BACKUP, status.st_size, status.st_mtime, DATA_DIRECTORY)


def _in_subfolder(folder: Path) -> list[Candidate]:
    try:
        return list(_in_folder(folder))
    except OSError as problem:
        return [Candidate(folder, FileRole.BAD, why=problem.strerror or str(problem))]


def _look(path: Path, *, is_named: bool) -> Candidate:
    try:
        status = path.stat()
        if not stat.S_ISREG(status.st_mode):  # opening a pipe would block
            return Candidate(path, FileRole.BAD, why="it is not a regular file")
        if not is_named and path.suffix.lower() in _BESIDE:
            return Candidate(path, FileRole.BESIDE, status.st_size, status.st_mtime)
        if not status.st_size:
            return Candidate(path, FileRole.BAD, 0, status.st_mtime, why="it is empty")
        seen = glance(path)
    except OSError as problem:
        return Candidate(path, FileRole.BAD, why=problem.strerror or str(problem))
    if seen.is_snapshot is not False:
        return Candidate(path, FileRole.BACKUP, status.st_size, status.st_mtime, seen.packed)
    is_bad = is_named or is_increment(path.name) or _SNAPSHOT_SUFFIXES & {suffix.lower() for suffix in path.suffixes}
    kind = FileRole.BAD if is_bad else FileRole.BESIDE
    return Candidate(path, kind, status.st_size, status.st_mtime, seen.packed, f"it is {seen.what}")
