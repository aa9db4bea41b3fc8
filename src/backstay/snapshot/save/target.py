"""Determines the path for a snapshot, and checks whether a file of this size can be written to this path.

Called before the first request to etcd, and again when the size is known. This module writes nothing. Another process may change
the disk after the check, so writing can still fail.
"""

import os
from dataclasses import dataclass
from pathlib import Path

from backstay import errors
from backstay.durable import free_bytes as free_bytes_of
from backstay.durable import missing_directory, require_room
from backstay.durable.free_space import FreeBytes
from backstay.errors import BackstayError
from backstay.runtime import file_status
from backstay.runtime.clock import Clock
from backstay.snapshot.opened import lacks_its_log, open_file
from backstay.text.values import Revision
lazy from backstay.snapshot.opened.file_type import HEAD_BYTES, is_database


@dataclass(frozen=True, slots=True)
class Target:
    """The file to write. Sizes in bytes."""

    path: Path
    free_bytes: int | None


def resolve_target(text: str, clock: Clock) -> Path:
    """The path `text`. If this is a directory, the path of a file `etcd-backup-YYYYmmdd-HHMMSS.db` in the directory.

    A path that ends with a slash counts as a directory too. The time is local, as `date` prints it, so that the names
    match those of common backup scripts.
    """
    path = Path(text)
    if text.endswith(os.sep) or os.path.isdir(path):  # does not raise an error if the parent cannot be read
        return path / f"etcd-backup-{clock.now().astimezone():%Y%m%d-%H%M%S}.db"
    return path


def check_target(
    path: Path,
    needed_bytes: int,
    *,
    replaces: bool = False,
    free_bytes: FreeBytes = free_bytes_of,
    if_taken: str = "specify a directory with a trailing slash to get a timestamped file name, or add --replace",
) -> Target:
    """Check `path` before writing. With `replaces`, an old snapshot may exist; it takes space until the new snapshot is complete.

    `if_taken` is the next step in the error if the path exists. Raises `TargetExists`, `TargetUnwritable` or `TargetFull`.
    """
    directory = path.parent
    if replaces:
        refuse_other_files(path)
    elif os.path.lexists(path):
        raise errors.TargetExists(f"`{path}` exists", where=str(path), next_step=if_taken)
    if not file_status.is_dir(directory):
        raise missing_directory(path)
    if not os.access(directory, os.W_OK | os.X_OK):
        raise errors.TargetUnwritable(
            f"cannot write `{path}`", where=str(directory), why="permission denied or read-only file system"
        )
    room = require_room(directory, needed_bytes, "the snapshot", largest_file_bytes=needed_bytes, count_free=free_bytes)
    return Target(path, room)


# --- overwriting ---
#
# Decides whether a save may replace an existing file. Nothing else in `save` overwrites files.
#
# The old file stays until the new one is complete and proven; one rename then replaces it. A newer snapshot, or a file that is not
# a snapshot, is never replaced.


def refuse_other_files(path: Path) -> None:
    """Raise `TargetExists` if `path` exists and is not a plain snapshot. An empty file counts as a failed snapshot."""
    if not os.path.lexists(path):
        return
    if lacks_its_log(path.resolve()):
        raise errors.TargetExists(
            f"refusing to replace `{path}` because it is the database file in an etcd data directory",
            where=str(path),
            next_step="specify another file",
        )
    try:
        with path.open("rb") as file:
            head = file.read(HEAD_BYTES)
    except OSError:
        head = b"?"
    if file_status.is_symlink(path) or not file_status.is_file(path) or (head and not is_database(head)):
        raise errors.TargetExists(
            f"refusing to replace `{path}` because it is a symbolic link or is not a plain snapshot file",
            where=str(path),
            next_step="specify another file",
        )


def refuse_newer(path: Path, revision: Revision) -> None:
    """Raise `TargetExists` if the snapshot at `path` is newer than `revision`: this file may be the last copy of a cluster."""
    try:
        with open_file(path) as store:
            there = store.revision
    except BackstayError:
        return  # it is absent or damaged, so replacing it loses nothing
    if there > revision:
        raise errors.TargetExists(
            f"refusing to replace snapshot `{path}` because it contains newer data than this etcd",
            where=str(path),
            why=f"the file is at revision {there}, but etcd is at revision {revision}. This usually means that the "
            "file is from another cluster or that etcd was restored from an older backup",
            next_step="rename the existing file and try again",
        )
