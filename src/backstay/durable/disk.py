"""The `Disk` interface for durable file system operations, and `LocalDisk`, its implementation for the local machine.

Tests use another implementation that can simulate an error or a crash at any operation.
"""

import contextlib
import errno
import os
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Protocol

from backstay.durable.pacing import STEP_BYTES, freed_in_steps, is_paced
from backstay.durable.room import NOTE_BYTES, grant_room
from backstay.durable.unsupported_operations import UNSUPPORTED, lacks
from backstay.runtime import file_status

Buffers = Sequence[bytes | bytearray | memoryview]

_LOSS = "so recently written files may be lost in a power failure"
_PRIVATE = "enforce file permissions, so other users may be able to read the files that backstay writes there"
_MOST_BUFFERS = 1000  # Must be below IOV_MAX (1024 on Linux and macOS).
_PIECE_BYTES = 128 << 10
"""The maximum size of a single `writev` call.

Larger writes add up to one second per gigabyte. Linux allocates larger blocks of memory for them, so it can rarely
reuse recently freed pages.
"""


class Disk(Protocol):
    """The file system operations needed for durable writes. Each method is a single operation that can fail or be
    followed by a crash.
    """

    def create(self, path: Path, mode: int) -> int:
        """Create `path` for reading and writing, and return its file descriptor. Fail if the file already exists."""
        ...

    def write(self, descriptor: int, buffers: Buffers) -> None:
        """Append all of `buffers` to the file."""
        ...

    def write_at(self, descriptor: int, data: bytes, offset: int) -> None:
        """Write `data` at `offset`."""
        ...

    def sync(self, descriptor: int) -> None:
        """Wait until the file's data is on stable storage."""
        ...

    def make_directory(self, path: Path, mode: int) -> None:
        """Create a directory without creating its parents."""
        ...

    def publish(self, temporary: Path, final: Path) -> None:
        """Rename `temporary` to `final`. Fail if `final` exists, unless it is an empty directory."""
        ...

    def replace(self, temporary: Path, final: Path) -> None:
        """Rename the file `temporary` to `final`, atomically replacing any existing file."""
        ...

    def sync_directory(self, path: Path) -> None:
        """Wait until the directory entries in `path` are on stable storage."""
        ...


_WITHOUT_LINKS = UNSUPPORTED | {errno.EPERM, errno.EACCES, errno.EXDEV, errno.EMLINK}
_OWNED_BY_OTHERS = frozenset({errno.EPERM, errno.EACCES})
"""Errors from `chmod` that are tolerated. On many network shares, all files are owned by the mounting user, so other
users cannot change the mode of files that they create.
"""


class LocalDisk:
    """The `Disk` implementation for local file systems. Operations that a file system does not support are skipped with
    a warning.

    Free space is checked periodically as a file grows, and writes to etcd's disk are throttled.
    """

    def create(self, path: Path, mode: int) -> int:
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, mode)
        with _optional(path.parent, _PRIVATE, _OWNED_BY_OTHERS):
            os.fchmod(descriptor, mode)  # Apply the requested mode regardless of the umask.
        return descriptor

    def write(self, descriptor: int, buffers: Buffers) -> None:
        position = os.lseek(descriptor, 0, os.SEEK_CUR)
        for batch, size in _batches(buffers):
            end = position + size
            is_next_step = position // STEP_BYTES < end // STEP_BYTES
            if is_next_step or position <= NOTE_BYTES < end:
                grant_room(descriptor, size + STEP_BYTES)
            _write_fully(descriptor, batch)
            if is_next_step and is_paced(descriptor):
                _sync(descriptor)
            position = end

    def write_at(self, descriptor: int, data: bytes, offset: int) -> None:
        view = memoryview(data)
        while view:
            written = os.pwrite(descriptor, view, offset)
            view, offset = view[written:], offset + written

    def sync(self, descriptor: int) -> None:
        _sync(descriptor)

    def make_directory(self, path: Path, mode: int) -> None:
        path.mkdir(mode=mode)
        with _optional(path, _PRIVATE, _OWNED_BY_OTHERS):
            path.chmod(mode)

    def publish(self, temporary: Path, final: Path) -> None:
        if file_status.is_dir(temporary):
            os.rename(temporary, final)  # On POSIX, this replaces an empty directory and fails for a non-empty one.
            return
        try:
            os.link(temporary, final)  # `link` is atomic and fails if the target exists.
        except OSError as problem:
            if problem.errno not in _WITHOUT_LINKS:
                raise
            # The file system does not support hard links, so fall back to a non-atomic check and rename.
            if os.path.lexists(final):
                raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST), str(final)) from None
            os.rename(temporary, final)
            return
        with contextlib.suppress(FileNotFoundError):
            os.unlink(temporary)

    def replace(self, temporary: Path, final: Path) -> None:
        with freed_in_steps(final):
            os.replace(temporary, final)

    def sync_directory(self, path: Path) -> None:
        try:
            descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        except PermissionError:  # Syncing a directory requires read access, but this user can only write to it.
            lacks(path, f"sync directories for this user, {_LOSS}")
            return
        try:
            with _optional(path, f"sync directories, {_LOSS}"):
                os.fsync(descriptor)
        finally:
            os.close(descriptor)


def write_at_once(descriptor: int, buffers: Buffers) -> None:
    """Append `buffers` without free-space checks or throttling. Those limits exist to protect etcd, so the embedded
    server, which takes etcd's place, is exempt from them.
    """
    for batch, _ in _batches(buffers):
        _write_fully(descriptor, batch)


def _sync(descriptor: int) -> None:
    with _optional(descriptor, f"sync files, {_LOSS}"):
        os.fsync(descriptor)


@contextlib.contextmanager
def _optional(target: Path | int, what: str, also: frozenset[int] = frozenset()) -> Iterator[None]:
    """Log a warning instead of failing if the file system does not support the operation in the block. `also` lists
    additional errno values to treat as unsupported.
    """
    try:
        yield
    except OSError as problem:
        if problem.errno not in UNSUPPORTED | also:
            raise
        lacks(target, what)


def _batches(buffers: Buffers) -> Iterator[tuple[list[bytes | bytearray | memoryview], int]]:
    """Yield the list of buffers for each `writev` call, with their total size."""
    batch: list[bytes | bytearray | memoryview] = []
    size = 0
    for piece in _pieces(buffers):
        if size + len(piece) > _PIECE_BYTES or len(batch) == _MOST_BUFFERS:
            yield batch, size
            batch = []
            size = 0
        batch.append(piece)
        size += len(piece)
    yield batch, size


def _pieces(buffers: Buffers) -> Iterator[bytes | bytearray | memoryview]:
    """Split `buffers` into pieces of at most `_PIECE_BYTES`."""
    for buffer in buffers:
        if len(buffer) <= _PIECE_BYTES:
            yield buffer
            continue
        view = memoryview(buffer)
        for start in range(0, len(view), _PIECE_BYTES):
            yield view[start : start + _PIECE_BYTES]


def _write_fully(descriptor: int, pending: list[bytes | bytearray | memoryview]) -> None:
    while pending:
        written = os.writev(descriptor, pending)
        while pending and written >= len(pending[0]):
            written -= len(pending[0])
            pending.pop(0)
        if written:
            pending[0] = memoryview(pending[0])[written:]
