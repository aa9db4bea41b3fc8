"""Write files and directories atomically, so that they appear under their final name complete or not at all.

If several processes write the same target concurrently without `replaces`, normally only the first to finish succeeds.
"""

import contextlib
import errno
import os
import shutil
from collections.abc import Iterator
from pathlib import Path

from backstay import errors
from backstay.durable.disk import Buffers, Disk
from backstay.durable.os_errors import refuse_occupied, translated
from backstay.durable.replacement import copy_access, replaced_file
from backstay.durable.temporary import Held, hold_directory, hold_file, is_temporary, remove_leftovers
from backstay.runtime import file_status


class DurableFile:
    """A file that is being written under a temporary name. `durable_file` renames it on success and removes it on failure."""

    def __init__(self, disk: Disk, held: Held) -> None:
        self.path = held.path
        """The temporary path, for callers that need to read back the data."""
        self.size = 0
        self.keeps_access = True
        """False if this file replaces another file whose owner and group could not be preserved."""
        self._disk = disk
        self._descriptor = held.descriptor

    def write(self, buffers: Buffers) -> None:
        """Append `buffers` to the file."""
        self._disk.write(self._descriptor, buffers)
        self.size += sum(map(len, buffers))

    def write_at(self, data: bytes, offset: int) -> None:
        """Write `data` at `offset`, which must be inside the written part or directly after it."""
        self._disk.write_at(self._descriptor, data, offset)
        self.size = max(self.size, offset + len(data))

    def truncate(self) -> None:
        """Truncate the file to zero length so that it can be rewritten."""
        os.ftruncate(self._descriptor, 0)
        os.lseek(self._descriptor, 0, os.SEEK_SET)
        self.size = 0

    def sync(self) -> None:
        """Wait until everything written so far is on stable storage."""
        self._disk.sync(self._descriptor)

    @property
    def descriptor(self) -> int:
        """The file descriptor, for reading the written data back (mmap, pread)."""
        return self._descriptor


@contextlib.contextmanager
def durable_file(disk: Disk, final: Path, *, mode: int = 0o600, replaces: bool = False) -> Iterator[DurableFile]:
    """Write the file `final` atomically, using a temporary name in the same directory.

    The file is renamed if the block completes normally, and removed if it raises an exception. An existing file is
    replaced only if `replaces` is set, in which case its symlinks, owner and mode are preserved where possible (see
    `replacement`). OS errors are converted to backstay errors such as `TargetFull`.
    """
    with translated(final):
        if os.path.lexists(final) and not replaces:
            raise errors.TargetExists(f"`{final}` exists", where=str(final))
        if replaces:
            final = replaced_file(final)
        _tidy(final)
        held = hold_file(disk, final.parent, mode, name=final.name)
        try:
            file = DurableFile(disk, held)
            if replaces:
                file.keeps_access = copy_access(final, held.descriptor)
            yield file
            file.sync()
            if replaces:
                disk.replace(held.path, final)
            else:
                _publish(disk, held, final)
        except BaseException:
            with contextlib.suppress(OSError):
                held.path.unlink()
            raise
        finally:
            os.close(held.descriptor)
        disk.sync_directory(final.parent)


@contextlib.contextmanager
def temporary_file(disk: Disk, directory: Path, mode: int) -> Iterator[DurableFile]:
    """Create a temporary file in `directory`. The file is removed on exit unless the caller has renamed it."""
    with translated(directory):
        remove_leftovers(directory)
        held = hold_file(disk, directory, mode)
    try:
        yield DurableFile(disk, held)
    finally:
        with contextlib.suppress(OSError):
            held.path.unlink()
        os.close(held.descriptor)


PARENT_MODE = 0o755
"""The mode for newly created parent directories, used even if the directory below them is private."""


def make_parents(disk: Disk, path: Path) -> None:
    """Create the missing parent directories of `path`. OS errors are converted to backstay errors."""
    with translated(path):
        make_directories(disk, path.absolute().parent, PARENT_MODE)


def make_directories(disk: Disk, directory: Path, mode: int) -> None:
    """Create `directory` and any missing parents, syncing each new directory entry. Raises `OSError` on failure."""
    missing = [parent for parent in (directory, *directory.parents) if not file_status.exists(parent)]
    for ancestor in reversed(missing):
        try:
            disk.make_directory(ancestor, mode)
        except FileExistsError:  # Another thread or process may have created the directory first.
            if not file_status.is_dir(ancestor):
                raise
        disk.sync_directory(ancestor.parent)


def rewrite(disk: Disk, path: Path, data: bytes, *, mode: int = 0o644) -> None:
    """Atomically replace a small file, normally preserving its symlinks, owner and mode. A new file gets `mode`, and
    missing parent directories are created.
    """
    make_parents(disk, path)
    is_there = file_status.exists(path)
    with durable_file(disk, path, mode=path.stat().st_mode & 0o777 if is_there else mode, replaces=is_there) as file:
        file.write([data])


def write_durable(disk: Disk, final: Path, data: bytes, *, mode: int = 0o600) -> None:
    """Write a small file durably."""
    with durable_file(disk, final, mode=mode) as file:
        file.write([data])


@contextlib.contextmanager
def durable_directory(disk: Disk, final: Path, *, mode: int = 0o700) -> Iterator[Path]:
    """Create the directory `final` atomically, by populating it under a temporary name in the same parent directory.

    The context manager yields the temporary path. The caller must sync everything that it writes there, using
    `durable_file` or `Disk.sync_directory`.
    """
    with translated(final):
        refuse_occupied(final)
        _tidy(final)
        held = hold_directory(disk, final.parent, mode, name=final.name)
        try:
            yield held.path
            disk.sync_directory(held.path)
            _publish(disk, held, final)
        except BaseException:
            shutil.rmtree(held.path, ignore_errors=True)
            raise
        finally:
            os.close(held.descriptor)
        disk.sync_directory(final.parent)


def _tidy(final: Path) -> None:
    """Remove temporary files that killed processes left in the directory of `final`. A directory that is itself
    temporary is skipped, because it cannot contain such leftovers.
    """
    if not is_temporary(final.parent):
        remove_leftovers(final.parent)


def _publish(disk: Disk, held: Held, final: Path) -> None:
    try:
        disk.publish(held.path, final)
    except OSError as problem:
        if problem.errno not in (errno.EEXIST, errno.ENOTEMPTY):
            raise
        raise errors.TargetExists(
            f"`{final}` was created by another process while this command was running",
            where=str(final),
            why="this command does not overwrite existing files or directories",
        ) from problem
