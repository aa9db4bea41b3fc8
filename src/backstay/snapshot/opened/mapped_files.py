"""Memory-map source files for reading, and raise an error if a file is modified while it is being read.

Mapped pages belong to the kernel's page cache, so the process needs little private memory.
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
"""The size in bytes of the SHA-256 trailer that `snapshot save` appends."""

_ADDRESS = re.compile(r"(?:s3|gs|az|sftp|https?):/", re.IGNORECASE)
"""A pattern that matches a URL scheme. It expects a single slash because `Path` collapses the double slash."""
_SECTOR = 512
_SAMPLES = 256
_COPY_BYTES = 1 << 20
_ENDS = (KeyboardInterrupt, SystemExit, GeneratorExit)
"""Exceptions that are propagated unchanged even if the file has been modified. A modification cannot cause them, so
they are not converted to `SourceChanged`.
"""


class MappedFile:
    """A read-only memory-mapped file that must not be modified until it is closed.

    `close` raises `SourceChanged` if the file has been modified. It does so even while another error is being raised,
    because the modification may have caused that error.

    Before publishing output that is based on this file, call `require_unchanged`. `close` then skips its own check.
    """

    def __init__(self, path: Path, *, refuse_in_use: bool) -> None:
        """Open and map `path`. If `refuse_in_use` is true, lock the file so that etcd cannot write to it."""
        self.path = path
        self._descriptor = _open_for_reading(path)
        self._is_open, self._is_checked = True, False
        self._pages: native.extension.MappedPages | None = None
        try:
            if refuse_in_use:
                refuse_locked(self._descriptor, path)
            self._before = settled(self._descriptor)
            self.size = self._before.st_size
            self._mapping = self._mapped() if self.size else None  # An empty file cannot be mapped.
            self.buffer: Buffer = b"" if self._mapping is None else self._mapping
            self._trailer = trailer_of(self.buffer)
        except BaseException:
            os.close(self._descriptor)
            raise

    def _mapped(self) -> mmap.mmap:
        """Map the file into memory.

        If a mapped file is truncated, the kernel kills any process that reads a page past the new end. The Rust
        extension guards against this. Without the extension, a private copy is mapped instead if there is enough disk
        space.
        """
        if native.absent is not None:
            with contextlib.suppress(OSError), NamelessFile(scratch_place()) as copy:
                copy.expect(self.size)
                _copy(self._descriptor, copy.fileno(), self.size)
                return mmap.mmap(copy.fileno(), self.size, access=mmap.ACCESS_READ)
        try:
            mapping = mmap.mmap(self._descriptor, self.size, access=mmap.ACCESS_READ)
        except ValueError as problem:  # The file was truncated after it was opened.
            raise self._changed() from problem
        if native.absent is None:
            self._pages = native.extension.MappedPages(mapping)
        return mapping

    @property
    def state(self) -> tuple[int, ...]:
        """A fingerprint of the file's identity, size and timestamps when it was opened or last found to be unchanged. A
        later modification produces a different fingerprint.
        """
        status = self._before
        return status.st_dev, status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns

    @property
    def descriptor(self) -> int:
        return self._descriptor

    @property
    def is_cached(self) -> bool:
        """Whether all sampled pages of the file are in the page cache. This is False if the system does not support the check."""
        if is_in_memory(self._descriptor):
            return True
        offsets = (self.size * sample // _SAMPLES for sample in range(_SAMPLES))
        return all(is_in_page_cache(self._descriptor, offset) for offset in offsets)

    def release(self) -> None:
        """Release the mapped pages. The kernel maps them again when they are needed."""
        if self._mapping is not None and hasattr(mmap, "MADV_DONTNEED"):
            self._mapping.madvise(mmap.MADV_DONTNEED)

    def require_unchanged(self) -> None:
        """Raise `SourceChanged` if the file has been modified since it was opened, or `InputOutput` if a page could not
        be read.

        Changes are tolerated if a running etcd has locked the file. Such a file can be opened only if `refuse_in_use`
        is false.
        """
        now = unchanged(self._descriptor, self.path, self._before, self._trailer)
        if now is not None:
            self._before = now  # The ctime may have changed if the file was renamed.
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
        """Unmap the file and release its lock, after checking with `require_unchanged` that the file was not modified.

        The check is skipped if it has already passed, or during a `KeyboardInterrupt`, `SystemExit` or `GeneratorExit`.
        """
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
    """Take a shared lock on the file until `descriptor` is closed. Raises `DirectoryInUse` if another process holds an
    exclusive lock.
    """
    if _is_locked(descriptor):
        raise errors.DirectoryInUse(
            f"`{path}` is in use", where=str(path), why="another process, such as a running etcd, has locked the file"
        )


def _is_locked(descriptor: int) -> bool:
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except OSError as problem:
        # Any other error means that the file system (network or FUSE) does not support locks, so etcd cannot have
        # locked the file.
        return problem.errno in (errno.EWOULDBLOCK, errno.EAGAIN, errno.EACCES)
    return False


def trailer_of(file: Buffer) -> bytes | None:
    """Return the 32-byte SHA-256 trailer, or None if the file size shows that there is none (see etcd-files, section 3.2)."""
    return bytes(file[len(file) - TRAILER_SIZE :]) if len(file) % _SECTOR == TRAILER_SIZE else None


def refuse_living(path: Path) -> None:
    """Raise `DirectoryInUse` if `path` is the database of a running etcd, whose concurrent writes would look like corruption."""
    if file_status.is_file(path):
        MappedFile(path, refuse_in_use=True).close()


def _open_for_reading(path: Path) -> int:
    # Use O_NONBLOCK because opening a named pipe would otherwise wait for a writer.
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK)
    except OSError as problem:
        raise source_error(problem, path) from problem
    mode = os.fstat(descriptor).st_mode
    if stat.S_ISREG(mode):
        return descriptor
    os.close(descriptor)
    kind = "a directory" if stat.S_ISDIR(mode) else "not a regular file"
    # Pipes are not supported because the file requires random access.
    step = "save the data to a file first and specify that file; it can be compressed" if stat.S_ISFIFO(mode) else ""
    raise errors.SourceUnknown(f"`{path}` is {kind}", where=str(path), next_step=step)


def _copy(source: int, target: int, size: int) -> None:
    """Copy `size` bytes to a sparse file. If the source has been truncated, the remainder is filled with zeros."""
    os.ftruncate(target, size)
    for start in range(0, size, _COPY_BYTES):
        piece = os.pread(source, min(_COPY_BYTES, size - start), start)
        if piece.count(0) != len(piece):
            os.lseek(target, start, os.SEEK_SET)
            LocalDisk().write(target, [piece])


def source_error(problem: OSError, path: Path) -> errors.BackstayError:
    """Convert an `OSError` raised while opening or reading `path` to the corresponding `BackstayError`."""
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
