"""Finds the backups in folders and their subfolders, and ignores the other files there.

    kops/2026-10-01T12:00:00Z-000001/etcd.backup.gz      the backup; _etcd_backup.meta beside it is ignored
    etcd-2026-10-01_10:20:30/snapshot.db, member/        the snapshot; the old data directory beside it is ignored
    etcd-2026-10-02/member/                              a data directory without a snapshot

Only names and beginnings of files are read. The folders may be in a bucket.
"""

from __future__ import annotations

import stat
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto
from functools import partial
from pathlib import Path

from backstay import errors
from backstay.durable import scratch_directory
from backstay.formats.data_directory import DATABASE, MEMBER, SNAP
from backstay.repository.object_names import DESCRIPTION
from backstay.snapshot.opened import source_error
from backstay.snapshot.opened.downloads import path_of
from backstay.snapshot.opened.file_type import is_increment, is_unfinished
from backstay.snapshot.opened.folder import Glance, glance
from backstay.sources.bucket import BucketFile
from backstay.telemetry import SilentProgress

DATA_DIRECTORY = "data directory"
UNAVAILABLE = (errors.BlobNotFound, errors.StorageDenied, errors.SourceChanged)
"""One file of a bucket cannot be had: its writer has deleted it meanwhile, or it has moved to an archive class."""
_BEGINNING_BYTES = 64 << 10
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
    remote: BucketFile | None = None
    """The file in a bucket. Then `path` is like the path of its download, but does not exist."""


@dataclass(frozen=True, slots=True)
class BucketFolder:
    """The files below an address, or the one file at it. `scratch` is a directory for their beginnings."""

    files: Sequence[BucketFile]
    scratch: Path


def find_candidates(sources: Sequence[Path | BucketFolder]) -> list[Candidate]:
    """The specified files, and those in specified folders, each once.

    Raises `SOURCE_NOT_FOUND`, and errors for unreadable folders.
    """
    found: dict[Path, Candidate] = {}
    for source in sources:
        if isinstance(source, BucketFolder):
            found |= {candidate.path: candidate for candidate in _in_bucket(source)}
            continue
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


def may_be_backup(name: str) -> bool:
    """Whether a file may be a backup, by its name and the names of its folders."""
    return not any(map(_is_ignored, name.split("/"))) and Path(name).suffix.lower() not in _BESIDE


def _is_ignored(name: str) -> bool:
    return name.startswith(".") or name in (MEMBER, "lost+found") or is_unfinished(name)


def _in_bucket(folder: BucketFolder) -> Iterator[Candidate]:
    repositories = tuple(
        file.address.removesuffix(DESCRIPTION) for file in folder.files if file.address.endswith(f"/{DESCRIPTION}")
    )
    for file in folder.files:
        # The first part of a name is the last part of the address that the user has typed.
        if not file.address.startswith(repositories) and not any(map(_is_ignored, file.blob.name.split("/")[1:])):
            size, changed = file.blob.size, file.blob.modified.timestamp()
            beginning = partial(_glance_at, file, folder.scratch)
            path = path_of(file.address, Path("/"))
            try:
                candidate = _judge(path, size, changed, beginning, is_named=False)
            except UNAVAILABLE as problem:
                candidate = Candidate(path, FileRole.BAD, size, changed, why=str(problem))
            yield replace(candidate, remote=file)


def _glance_at(file: BucketFile, scratch: Path) -> Glance:
    with scratch_directory(scratch) as directory:
        seen = glance(file.download(directory, SilentProgress(), length=_BEGINNING_BYTES))
    # The snapshot in an archive may come after the part that was downloaded.
    return Glance(seen.packed, None) if seen.packed and file.blob.size > _BEGINNING_BYTES else seen


def _in_folder(folder: Path) -> Iterator[Candidate]:
    entries = sorted(folder.iterdir(), key=lambda child: (child.is_symlink(), child.name))
    here = []
    for path in entries:
        if _is_ignored(path.name):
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
        return _judge(path, status.st_size, status.st_mtime, partial(glance, path), is_named=is_named)
    except OSError as problem:
        return Candidate(path, FileRole.BAD, why=problem.strerror or str(problem))


def _judge(path: Path, size: int, changed: float, beginning: Callable[[], Glance], *, is_named: bool) -> Candidate:
    if not is_named and path.suffix.lower() in _BESIDE:
        return Candidate(path, FileRole.BESIDE, size, changed)
    if not size:
        return Candidate(path, FileRole.BAD, 0, changed, why="it is empty")
    seen = beginning()
    if seen.is_snapshot is not False:
        return Candidate(path, FileRole.BACKUP, size, changed, seen.packed)
    is_bad = is_named or is_increment(path.name) or _SNAPSHOT_SUFFIXES & {suffix.lower() for suffix in path.suffixes}
    kind = FileRole.BAD if is_bad else FileRole.BESIDE
    return Candidate(path, kind, size, changed, seen.packed, f"it is {seen.what}")
