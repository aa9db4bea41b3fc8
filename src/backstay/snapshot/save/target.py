"""Resolves the output path of a snapshot and checks that a file of the required size can be written there.

The checks run before the first request to etcd and again once the snapshot size is known. They do not write to disk.
The actual write can still fail, because another process may modify the file system after the check.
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
    """The output path of a snapshot and the free disk space at that location, in bytes."""

    path: Path
    free_bytes: int | None


def resolve_target(text: str, clock: Clock) -> Path:
    """Return the output path for `text`. If `text` is a directory, append the file name
    `etcd-backup-YYYYmmdd-HHMMSS.db`.

    A path with a trailing slash is also treated as a directory. The timestamp is in local time, as printed by `date`,
    so that the file names match those of common backup scripts.
    """
    path = Path(text)
    # `os.path.isdir` does not raise an exception if the parent directory is unreadable.
    if text.endswith(os.sep) or os.path.isdir(path):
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
    """Check that a snapshot of `needed_bytes` can be written to `path`.

    If `replaces` is true, an existing snapshot is allowed, but it occupies disk space until the new snapshot is
    complete. Otherwise an existing path is an error, and `if_taken` is the suggested fix. Raises `TargetExists`,
    `TargetUnwritable` or `TargetFull`.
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
# The following functions decide whether an existing file may be replaced. No other code in `save` overwrites files.
#
# The old file is kept until the new snapshot is complete and verified, and is then replaced with a single rename. A
# newer snapshot, or a file that is not a snapshot, is never replaced.


def refuse_other_files(path: Path) -> None:
    """Raise `TargetExists` if `path` exists and is not a plain snapshot file. An empty file is treated as a failed
    snapshot and may be replaced.
    """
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
    """Raise `TargetExists` if the snapshot at `path` is newer than `revision`, because the file may be the last
    remaining backup of a cluster.
    """
    try:
        with open_file(path) as store:
            there = store.revision
    except BackstayError:
        return  # The file is missing or corrupt, so it is safe to replace.
    if there > revision:
        raise errors.TargetExists(
            f"refusing to replace snapshot `{path}` because it contains newer data than this etcd",
            where=str(path),
            why=f"the file is at revision {there}, but etcd is at revision {revision}. This usually means that the "
            "file is from another cluster or that etcd was restored from an older backup",
            next_step="rename the existing file and try again",
        )
