"""Check the target directories of a restore, and rename completed directories to their final names.

Directories are written under temporary names. The root of a volume cannot be renamed, so in that case only its `member`
subdirectory is renamed.
"""

import contextlib
import os
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path

from backstay import errors
from backstay.durable import (
    Disk,
    durable_directory,
    hold_directory,
    is_temporary,
    refuse_occupied,
    remove_leftovers,
    translated,
)
from backstay.errors import BackstayError
from backstay.errors.suggest import advice
from backstay.runtime import file_status
from backstay.snapshot.restore.plan import Target
from backstay.snapshot.restore.wal import LOG_NAME

DIRECTORY_MODE = 0o700
_BESIDE = (
    "restore to a new directory, and do not move the existing data while etcd may be running. On a control-plane "
    "host, you can instead run `sudo backstay recover --from FILE`, which stops etcd first and keeps the old data"
)
_OF_FILE_SYSTEMS = {"lost+found"}


def refuse_occupied_targets(targets: tuple[Target, ...], parent: Path | None) -> None:
    """Raise `TargetExists`, with etcd's error message, unless every target is missing, an empty directory or an empty
    volume.

    The same error is raised if a WAL directory would also contain the database.
    """
    directories = [(parent, "directory")] if parent is not None else []
    for target in targets:
        directories.append((target.directory, "data-dir"))
        if target.wal_directory is not None:
            directories.append((target.wal_directory, "wal-dir"))
            _refuse_log_among_data(target.directory, target.wal_directory)
    for path, flag in directories:
        assert path is not None
        try:
            if not is_volume(path):
                refuse_occupied(path)
        except (BackstayError, OSError) as problem:
            what = f'{flag} "{path}" ' + ("exists" if flag == "wal-dir" else "not empty or could not be read")
            step = advice(_BESIDE) if os.path.isdir(path / "member") else ""
            raise errors.TargetExists(what, where=str(path), why=str(problem), next_step=step) from problem


def is_volume(path: Path) -> bool:
    """Check whether `path` is the root of a volume that is empty apart from `lost+found` and temporary files."""
    if not file_status.is_dir(path) or file_status.is_symlink(path):
        return False
    names = {child.name for child in path.iterdir() if not is_temporary(Path(child.name))}
    return names <= _OF_FILE_SYSTEMS and (bool(names) or path.is_mount())


def _refuse_log_among_data(directory: Path, log_directory: Path) -> None:
    """Reject a WAL directory that would also contain the database, because etcd requires separate directories."""
    data, log = directory.absolute(), log_directory.absolute()
    if log in (data, data / "member", data / "member" / "snap"):
        raise errors.TargetExists(
            f'--wal-dir "{log_directory}" would also contain the new database',
            where=str(log_directory),
            why="etcd requires a separate directory for its write-ahead log",
            next_step="set --wal-dir to a separate directory, or omit it",
        )


@contextlib.contextmanager
def appearing(disk: Disk, directory: Path) -> Iterator[Path]:
    """Yield a temporary directory and rename it to `directory` on success. If `directory` is the root of a volume, only
    `member` is renamed.
    """
    if not is_volume(directory):
        with durable_directory(disk, directory, mode=DIRECTORY_MODE) as temporary:
            yield temporary
        return
    with translated(directory):
        remove_leftovers(directory)
        held = hold_directory(disk, directory, DIRECTORY_MODE)
        try:
            yield held.path
            disk.publish(held.path / "member", directory / "member")
            disk.sync_directory(directory)
        finally:
            shutil.rmtree(held.path, ignore_errors=True)
            os.close(held.descriptor)


@contextlib.contextmanager
def _appearing_log(disk: Disk, directory: Path) -> Iterator[Path]:
    """Yield a temporary directory for the WAL, and rename it to `directory` on success. If `directory` is the root of a
    volume, yield `directory` itself instead.
    """
    if is_volume(directory):
        yield directory
        return
    with durable_directory(disk, directory, mode=DIRECTORY_MODE) as temporary:
        yield temporary


def fill_both[Filled](
    disk: Disk,
    directory: Path,
    log_directory: Path,
    *,
    fill: Callable[[Path], Filled],
    write_log: Callable[[Path], None],
) -> Filled:
    """Write a data directory and a separate WAL directory. The two cannot be moved into place in one atomic step.

    The WAL is moved first, because etcd would start a new cluster if it found a database without a WAL (see etcd-files,
    section 8.4). If moving the data directory then fails, the WAL is deleted. If the process is killed between the two
    steps, the WAL is left behind, and the next restore does not overwrite it.
    """
    of_data = of_log = None
    try:
        with appearing(disk, directory) as temporary:
            filled = fill(temporary)
            of_data = _identity(temporary / "member")
            with _appearing_log(disk, log_directory) as log:
                write_log(log)
                of_log = _identity(log / LOG_NAME)
        return filled
    except BaseException:
        written = log_directory / LOG_NAME
        if of_log is not None and _identity(written) == of_log and _identity(directory / "member") != of_data:
            with contextlib.suppress(OSError):
                written.unlink()
                log_directory.rmdir()  # This fails harmlessly if the directory is the root of a volume.
        raise


def _identity(path: Path) -> tuple[int, int] | None:
    """Return the device and inode numbers of `path`, or None if it does not exist."""
    try:
        status = path.stat()
    except OSError:
        return None
    return status.st_dev, status.st_ino
