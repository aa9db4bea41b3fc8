"""Find the backups in a directory tree and ignore other files.

    kops/2026-10-01T12:00:00Z-000001/etcd.backup.gz      a backup; the adjacent _etcd_backup.meta is ignored
    etcd-2026-10-01_10:20:30/snapshot.db, member/        a snapshot; the adjacent old data directory is ignored
    etcd-2026-10-02/member/                              a data directory without a snapshot

Normally only file names and headers are read. The tree may be local or in a bucket.
"""

import os
import re
import stat
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from enum import Enum, auto
from functools import partial
from itertools import islice
from pathlib import Path

from backstay import errors
from backstay.backups.plain.file_names import is_sidecar
from backstay.durable import scratch_directory
from backstay.formats.data_directory import DATABASE, MEMBER, SNAP
from backstay.repository.object_names import DESCRIPTION
from backstay.runtime import file_status
from backstay.snapshot.opened import source_error
from backstay.snapshot.opened.data_directory import is_data_directory
from backstay.snapshot.opened.downloads import path_of
from backstay.snapshot.opened.file_type import is_increment, is_unfinished
from backstay.snapshot.opened.folder import Glance, glance, is_repository
from backstay.sources.bucket import BucketFile
from backstay.telemetry import SilentProgress

DATA_DIRECTORY = "data directory"
UNAVAILABLE = (errors.BlobNotFound, errors.StorageDenied, errors.SourceChanged)
"""The errors raised when a single file in a bucket is unavailable, for example because it has just been deleted or
moved to an archival storage class.
"""
_BEGINNING_BYTES = 64 << 10
_SNAPSHOT_SUFFIXES = {".db", ".snap", ".snapshot", ".backup", ".bak", ".bolt"}
_SNAPSHOT_WORDS = re.compile(r"snap|\d{4}|(?:backup|etcd)(?:[-_]\w*)?$", re.IGNORECASE)
_MOST_ENTRIES = 2000
"""The maximum number of entries to inspect when checking whether a directory contains snapshots. The limit avoids a
long scan if the user specifies `/`.
"""


class FileRole(Enum):
    """The classification of a path, based on its name and the start of its contents."""

    BACKUP = auto()
    BESIDE = auto()
    """A file that accompanies a backup, such as a checksum file."""
    BAD = auto()
    """A file that cannot be used as a backup, for example an empty file that is named like a backup or was specified by
    the user.
    """
    UNFINISHED = auto()
    """A file that is still being written or whose write was interrupted."""
    UNREADABLE = auto()


@dataclass(frozen=True, slots=True)
class Candidate:
    """A file or data directory that may be a backup. `changed` is the modification time as a Unix timestamp. `packed`
    is the file's compression or encryption format, or `DATA_DIRECTORY` for a data directory.
    """

    path: Path
    kind: FileRole
    size: int = 0
    changed: float = 0.0
    packed: str = ""
    why: str = ""
    remote: BucketFile | None = None
    """The file in the bucket, or None if the snapshot file is local. If this is set, `path` is only a placeholder and
    does not exist on disk.
    """


@dataclass(frozen=True, slots=True)
class BucketFolder:
    """The files under a bucket URL, or the single file that the URL refers to. `scratch` is the directory into which
    their headers are downloaded.
    """

    files: Sequence[BucketFile]
    scratch: Path


def find_candidates(sources: Sequence[Path | BucketFolder]) -> list[Candidate]:
    """Return the specified files and the backup candidates in the specified directories, without duplicates.

    Raise an error if a specified path does not exist (`SourceNotFound`) or a specified directory cannot be read. An
    unreadable subdirectory is returned as an unreadable candidate.
    """
    found: dict[Path, Candidate] = {}
    for source in sources:
        if isinstance(source, BucketFolder):
            found |= {candidate.path: candidate for candidate in _in_bucket(source)}
            continue
        if not file_status.exists(source):
            raise errors.SourceNotFound(f"`{source}` does not exist", where=str(source), next_step="check the path")
        if file_status.is_dir(source):
            try:
                every = list(_in_folder(source, [source.resolve()]))
            except OSError as problem:
                raise source_error(problem, source) from problem
        else:
            every = [_check(source, is_named=True)]
        for candidate in every:
            found.setdefault(
                candidate.path.resolve(), candidate
            )  # `latest.db` is often a symlink to another file in the directory.
    backups = {series_of(each.path) for each in found.values() if each.kind is FileRole.BACKUP}
    return [
        replace(each, kind=FileRole.BAD) if each.kind is FileRole.BESIDE and series_of(each.path) in backups else each
        for each in found.values()
    ]


def series_of(path: Path) -> str:
    """Return the naming pattern of a backup file, which is `path` with all digits removed. The files from one backup
    script normally share a pattern, so even the output of a failed backup can be recognised by its name.
    """
    return re.sub(r"\d+", "", str(path))


def has_snapshots(folder: Path) -> bool:
    """Check whether `folder` should be treated as a directory of snapshots, which means that it or a subdirectory
    contains a snapshot file. The file does not have to be valid.

    A repository or data directory never qualifies. The parent directory of a repository qualifies only if it has at
    least two snapshots.
    """
    with suppress(OSError, errors.BackstayError):
        if is_repository(folder) or is_data_directory(folder):
            return False
        # A single file next to a repository was probably restored from it, so assume that the user means the
        # repository.
        needed = 2 if any(os.path.isfile(child / DESCRIPTION) for child in folder.iterdir()) else 1
        return len(list(islice(_first_snapshots(folder), needed))) == needed
    return False


def has_one_snapshot(folder: Path) -> bool:
    """Check whether `folder` directly contains one snapshot and no other file in the tree looks like a snapshot."""
    first, *others = islice(_first_snapshots(folder), 2)
    return not others and first.path.parent == folder and first.kind is FileRole.BACKUP


def _first_snapshots(folder: Path) -> Iterator[Candidate]:
    waiting = deque([folder])
    for _ in range(_MOST_ENTRIES):
        if not waiting:
            return
        path = waiting.popleft()
        with suppress(OSError):
            if not file_status.is_dir(path):
                if (candidate := _check(path, is_named=False)).kind not in (FileRole.BESIDE, FileRole.UNFINISHED):
                    yield candidate
            elif path == folder or not (file_status.is_symlink(path) or is_repository(path)):
                waiting += (child for child in path.iterdir() if not _is_ignored(child.name))


def may_be_backup(name: str) -> bool:
    """Check whether a file could be a backup, based on its name and the names of its parent directories."""
    return not any(map(_is_ignored, name.split("/"))) and not is_sidecar(name)


def _is_ignored(name: str) -> bool:
    return _is_hidden(name) or is_unfinished(name)


def _is_hidden(name: str) -> bool:
    return name.startswith(".") or name in (MEMBER, "lost+found")


def _is_named_like_snapshot(path: Path) -> bool:
    return _has_snapshot_suffix(path) or _SNAPSHOT_WORDS.search(path.name) is not None


def _has_snapshot_suffix(path: Path) -> bool:
    return not _SNAPSHOT_SUFFIXES.isdisjoint(suffix.lower() for suffix in path.suffixes)


def _in_bucket(folder: BucketFolder) -> Iterator[Candidate]:
    repositories = tuple(
        file.address.removesuffix(DESCRIPTION) for file in folder.files if file.address.endswith(f"/{DESCRIPTION}")
    )
    for file in folder.files:
        # Apply the ignore rules to every path component except the first. The first one comes from the URL that the
        # user specified, so it must not be ignored.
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
    # Only the start of the file was downloaded. If the file is an archive, it may contain a snapshot further on.
    return Glance(seen.packed, None) if seen.packed and file.blob.size > _BEGINNING_BYTES else seen


def _in_folder(folder: Path, trees: list[Path]) -> Iterator[Candidate]:
    """Yield the possible backups in `folder` and its subdirectories.

    `trees` contains the real paths of the directories being scanned. To avoid an infinite loop, a symlink is skipped if
    its target is inside one of these directories or contains one.
    """
    entries = sorted(folder.iterdir(), key=lambda child: (file_status.is_symlink(child), child.name))
    here = []
    for path in entries:
        if _is_hidden(path.name):
            continue
        if os.path.isdir(path):
            if is_unfinished(path.name):
                continue
            if file_status.is_symlink(path):
                target = path.resolve()
                if any(target.is_relative_to(tree) or tree.is_relative_to(target) for tree in trees):
                    continue
                trees.append(target)
            yield from _in_subfolder(path, trees)
        else:
            here.append(_check(path, is_named=False))
    yield from here
    database = folder / MEMBER / SNAP / DATABASE
    if file_status.is_file(database) and not any(candidate.kind is FileRole.BACKUP for candidate in here):
        status = database.stat()
        yield Candidate(folder, FileRole.BACKUP, status.st_size, status.st_mtime, DATA_DIRECTORY)


def _in_subfolder(folder: Path, trees: list[Path]) -> list[Candidate]:
    try:
        return [] if is_repository(folder) else list(_in_folder(folder, trees))
    except OSError as problem:
        return [Candidate(folder, FileRole.UNREADABLE, why=problem.strerror or str(problem))]


def _check(path: Path, *, is_named: bool) -> Candidate:
    size, changed = 0, 0.0
    try:
        status = path.stat()
        size, changed = status.st_size, status.st_mtime
        if not stat.S_ISREG(status.st_mode):  # Opening a named pipe would block.
            return Candidate(path, FileRole.BAD, why="it is not a regular file")
        return _judge(path, size, changed, partial(glance, path), is_named=is_named)
    except OSError as problem:
        kind = FileRole.BAD if isinstance(problem, FileNotFoundError) else FileRole.UNREADABLE
        if not is_named and not _is_named_like_snapshot(path):
            kind = FileRole.BESIDE
        return Candidate(path, kind, size, changed, why=problem.strerror or str(problem))


def _judge(path: Path, size: int, changed: float, beginning: Callable[[], Glance], *, is_named: bool) -> Candidate:
    if not is_named and is_sidecar(path.name):
        return Candidate(path, FileRole.BESIDE, size, changed)
    may_be_one = is_named or _is_named_like_snapshot(path)
    if not is_named and is_unfinished(path.name):
        kind = FileRole.UNFINISHED if may_be_one else FileRole.BESIDE
        return Candidate(path, kind, size, changed, why="it was not completely written")
    if not size:
        return Candidate(path, FileRole.BAD if may_be_one else FileRole.BESIDE, 0, changed, why="it is empty")
    seen = beginning()
    if seen.is_snapshot is None and not seen.packed and not may_be_one:
        return Candidate(path, FileRole.BESIDE, size, changed, why="its file type is not recognised")
    if seen.is_snapshot is not False:
        return Candidate(path, FileRole.BACKUP, size, changed, seen.packed)
    is_bad = is_named or is_increment(path.name) or _has_snapshot_suffix(path)
    kind = FileRole.BAD if is_bad else FileRole.BESIDE
    return Candidate(path, kind, size, changed, seen.packed, f"it is {seen.what}")
