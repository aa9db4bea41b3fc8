"""Maps source files into memory for reading, and raises an error if a file is changed while it is read.

The mapped pages belong to the kernel's cache, so the process needs little memory of its own.
"""

import contextlib
import errno
import fcntl
import mmap
import os
import re
import stat
import sys
from pathlib import Path

from backstay import errors
from backstay.durable import scratch_place
from backstay.formats.bbolt import Buffer
from backstay.runtime.memory import is_in_memory, is_in_page_cache
from backstay.snapshot.opened.change_detection import settled, unchanged
lazy from backstay.durable import LocalDisk
lazy from backstay.durable.hints import step_for
lazy from backstay.durable.nameless_file import NamelessFile
lazy from backstay.durable.pacing import freed_in_steps
lazy from backstay.runtime import file_status, native
lazy from backstay.runtime.out_of_memory import is_out_of_memory, memory_error
lazy from backstay.snapshot.opened.downloads import shown

TRAILER_SIZE = 32
"""Bytes of the SHA-256 that `snapshot save` appends."""

_ADDRESS = re.compile(r"(?:s3|gs|az|sftp|https?):/", re.IGNORECASE)
"""The beginning of an address. `Path` has already removed one of its two slashes."""
_SECTOR = 512
_SAMPLES = 256
_COPY_BYTES = 1 << 20
_ENDS = (KeyboardInterrupt, SystemExit, GeneratorExit)
"""A change of the file never causes these exceptions, so `SourceChanged` does not replace them."""


class MappedFile:
    """A file that is mapped for reading, and must not change until it is closed.

    `close` raises `SourceChanged` if the file has changed. If another error is being raised, `SourceChanged` replaces it, because
    the change may have caused the other error. A caller that makes a new file from the mapped file must call `require_unchanged`
    before it publishes the new file. Later changes of the mapped file do not matter.
    """

    def __init__(self, path: Path, *, refuse_in_use: bool) -> None:
        """Open `path`. With `refuse_in_use`, the file is locked, so that no etcd can write to it."""
        self.path = path
        self._descriptor = _open_for_reading(path)
        self._is_open, self._is_checked = True, False
        self._pages: native.extension.MappedPages | None = None
        try:
            if refuse_in_use:
                refuse_locked(self._descriptor, path)
            self._before = settled(self._descriptor)
            self.size = self._before.st_size
            self._mapping = self._mapped() if self.size else None  # an empty file cannot be mapped
            self.buffer: Buffer = b"" if self._mapping is None else self._mapping
            self._trailer = trailer_of(self.buffer)
        except BaseException:
            os.close(self._descriptor)
            raise

    def _mapped(self) -> mmap.mmap:
        """The file in memory.

        If a mapped file is truncated, the kernel kills every process that reads a page after its new end. The extension prevents
        this. Without the extension, a private copy is mapped, if the disk has room for it.
        """
        if native.absent is not None:
            with contextlib.suppress(OSError), NamelessFile(scratch_place()) as copy:
                copy.expect(self.size)
                _copy(self._descriptor, copy.fileno(), self.size)
                return mmap.mmap(copy.fileno(), self.size, access=mmap.ACCESS_READ)
        try:
            mapping = mmap.mmap(self._descriptor, self.size, access=mmap.ACCESS_READ)
        except ValueError as problem:  # the file was truncated
            raise self._changed() from problem
        if native.absent is None:
            self._pages = native.extension.MappedPages(mapping)
        return mapping

    @property
    def state(self) -> tuple[int, ...]:
        """Identifies the file and its content at the time of opening. A later change gives another state."""
        status = self._before
        return status.st_dev, status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns

    @property
    def descriptor(self) -> int:
        """The descriptor of the open file."""
        return self._descriptor

    @property
    def is_cached(self) -> bool:
        """Whether a sample of the file's pages is in the kernel's cache. False if the system does not support this check."""
        if is_in_memory(self._descriptor):
            return True
        offsets = (self.size * sample // _SAMPLES for sample in range(_SAMPLES))
        return all(is_in_page_cache(self._descriptor, offset) for offset in offsets)

    def release(self) -> None:
        """Release the mapped pages. The kernel maps them again when they are needed."""
        if self._mapping is not None and hasattr(mmap, "MADV_DONTNEED"):
            self._mapping.madvise(mmap.MADV_DONTNEED)

    def require_unchanged(self) -> None:
        """Raise `SourceChanged` if the file was written to since it was opened, and `InputOutput` if a page could not be read.

        Files that a running etcd has locked may change. They can be opened only without `refuse_in_use`.
        """
        now = unchanged(self._descriptor, self.path, self._before, self._trailer)
        if now is not None:
            self._before = now  # the ctime may differ, because the file was renamed
        elif not _is_locked(self._descriptor):
            raise self._changed()
        if now is not None and self._pages is not None and self._pages.lacks_pages:
            raise errors.InputOutput(f"cannot read all of `{shown(self.path)}`", where=shown(self.path))
        self._is_checked = True

    def _changed(self) -> errors.BackstayError:
        return errors.SourceChanged(
            f"`{shown(self.path)}` was modified while it was being read", where=shown(self.path)
        )

    def close(self) -> None:
        """Unmap the file and release its lock. First calls `require_unchanged`, unless the caller has already called it."""
        if not self._is_open:
            return
        self._is_open = False
        try:
            if not self._is_checked and not isinstance(sys.exception(), _ENDS):
                self.require_unchanged()
        finally:
            if self._pages is not None:
                self._pages.release()
            if self._mapping is not None:
                self._mapping.close()
            self._close_descriptor()

    def _close_descriptor(self) -> None:
        if self._before.st_nlink:
            os.close(self._descriptor)
            return
        with freed_in_steps(Path(f"/dev/fd/{self._descriptor}")):
            os.close(self._descriptor)


def refuse_locked(descriptor: int, path: Path) -> None:
    """Lock the file (shared) until `descriptor` is closed. Raises `DirectoryInUse` if another process has an exclusive lock."""
    if _is_locked(descriptor):
        raise errors.DirectoryInUse(
            f"`{path}` is in use", where=str(path), why="another process, such as a running etcd, has locked the file"
        )


def _is_locked(descriptor: int) -> bool:
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except OSError as problem:
        # Any other error means that the file system (network or FUSE) does not support locks, so no etcd has locked the file.
        return problem.errno in (errno.EWOULDBLOCK, errno.EAGAIN, errno.EACCES)
    return False


def trailer_of(file: Buffer) -> bytes | None:
    """The SHA-256 in the last 32 bytes, or None if the file's size shows that there is none (etcd-files section 3.2)."""
    return bytes(file[len(file) - TRAILER_SIZE :]) if len(file) % _SECTOR == TRAILER_SIZE else None


def refuse_living(path: Path) -> None:
    """Raise `DirectoryInUse` for the database of a running etcd, because its writes would look like damage."""
    if file_status.is_file(path):
        MappedFile(path, refuse_in_use=True).close()


def _open_for_reading(path: Path) -> int:
    # Do not block: if the path is a pipe, opening it would wait for a writer.
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK)
    except OSError as problem:
        raise source_error(problem, path) from problem
    mode = os.fstat(descriptor).st_mode
    if stat.S_ISREG(mode):
        return descriptor
    os.close(descriptor)
    kind = "a directory" if stat.S_ISDIR(mode) else "not a regular file"
    # A pipe cannot be used, because the file is not read from beginning to end.
    step = "save the data to a file first and specify that file; it can be compressed" if stat.S_ISFIFO(mode) else ""
    raise errors.SourceUnknown(f"`{path}` is {kind}", where=str(path), next_step=step)


def _copy(source: int, target: int, size: int) -> None:
    """Copy `size` bytes, without allocating space for zeros. If the source was truncated, the rest becomes zeros."""
    os.ftruncate(target, size)
    for start in range(0, size, _COPY_BYTES):
        piece = os.pread(source, min(_COPY_BYTES, size - start), start)
        if piece.count(0) != len(piece):
            os.lseek(target, start, os.SEEK_SET)
            LocalDisk().write(target, [piece])


def source_error(problem: OSError, path: Path) -> errors.BackstayError:
    """The declared error for an `OSError` that occurred while `path` was opened or read."""
    if is_out_of_memory(problem):
        return memory_error()
    why = problem.strerror or str(problem)
    where, step = str(problem.filename or shown(path)), step_for(problem.errno)
    if problem.errno in (errno.ENOENT, errno.ENOTDIR):
        if _ADDRESS.match(str(path)):
            step = "download the file first and specify the local copy"
        return errors.SourceNotFound(f"`{path}` does not exist", where=where, next_step=step)
    if problem.errno in (errno.EACCES, errno.EPERM):
        return errors.SourceUnreadable(f"cannot read `{shown(path)}`", where=where, why=why, next_step=step)
    return errors.InputOutput(f"cannot read `{shown(path)}`", where=where, why=why, next_step=step)
