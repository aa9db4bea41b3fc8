"""`Disk`, the interface for all durable steps, and `LocalDisk`, which performs these steps on this machine.

Tests use another implementation, which can simulate an error or a crash at any step.
"""

import contextlib
import errno
import os
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Protocol

from backstay.durable.pacing import STEP_BYTES, freed_in_steps, pace
from backstay.durable.room import NOTE_BYTES, grant_room
from backstay.durable.unsupported_operations import UNSUPPORTED, lacks
from backstay.runtime import file_status

Buffers = Sequence[bytes | bytearray | memoryview]

_LOSS = "so recently written files may be lost in a power failure"
_PRIVATE = "enforce file permissions, so other users may be able to read the files that backstay writes there"
_MOST_BUFFERS = 1000  # below IOV_MAX (1024 on Linux and macOS)
_PIECE_BYTES = 128 << 10
"""Larger writes are slower, by up to a second for a gigabyte.

For a larger write, Linux needs larger blocks of memory, so it can seldom use pages that were freed recently.
"""


class Disk(Protocol):
    """The durable steps. Each method is one step, which can fail, or after which the machine can fail."""

    def create(self, path: Path, mode: int) -> int:
        """Create `path` for writing and reading; an existing file is an error. Returns a file descriptor."""
        ...

    def write(self, descriptor: int, buffers: Buffers) -> None:
        """Append all of `buffers` to the file."""
        ...

    def write_at(self, descriptor: int, data: bytes, offset: int) -> None:
        """Write `data` at `offset`."""
        ...

    def sync(self, descriptor: int) -> None:
        """Wait until the file's bytes are on stable storage."""
        ...

    def make_directory(self, path: Path, mode: int) -> None:
        """Create one directory."""
        ...

    def publish(self, temporary: Path, final: Path) -> None:
        """Give `temporary` its final name. It replaces nothing except an empty directory."""
        ...

    def replace(self, temporary: Path, final: Path) -> None:
        """Give the file `temporary` its final name, atomically replacing an existing file."""
        ...

    def sync_directory(self, path: Path) -> None:
        """Wait until the names in `path` are on stable storage."""
        ...


_WITHOUT_LINKS = UNSUPPORTED | {errno.EPERM, errno.EACCES, errno.EXDEV, errno.EMLINK}
_OWNED_BY_OTHERS = frozenset({errno.EPERM, errno.EACCES})
"""On many shares, all files belong to the user of the mount, so other users cannot change the mode of files that they create."""


class LocalDisk:
    """The machine's own file systems. If a file system does not support a step, the step is skipped, with a warning.

    A growing file asks for its room step by step, and is paced on etcd's disk.
    """

    def create(self, path: Path, mode: int) -> int:
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, mode)
        with _optional(path.parent, _PRIVATE, _OWNED_BY_OTHERS):
            os.fchmod(descriptor, mode)  # the umask must not change the requested mode
        return descriptor

    def write(self, descriptor: int, buffers: Buffers) -> None:
        position = os.lseek(descriptor, 0, os.SEEK_CUR)
        for batch, size in _batches(buffers):
            end = position + size
            is_next_step = position // STEP_BYTES < end // STEP_BYTES
            if is_next_step or position <= NOTE_BYTES < end:
                grant_room(descriptor, size + STEP_BYTES)
            _write_fully(descriptor, batch)
            if is_next_step:
                pace(descriptor, position, end, _sync)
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
            os.rename(temporary, final)  # POSIX: replaces an empty directory, refuses a full one
            return
        try:
            os.link(temporary, final)  # atomic, and fails if the name exists
        except OSError as problem:
            if problem.errno not in _WITHOUT_LINKS:
                raise
            if os.path.lexists(final):  # a file system without hard links: the check and the rename are two steps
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
        except PermissionError:  # a directory in which this user may write, but not read
            lacks(path, f"sync directories for this user, {_LOSS}")
            return
        try:
            with _optional(path, f"sync directories, {_LOSS}"):
                os.fsync(descriptor)
        finally:
            os.close(descriptor)


def write_at_once(descriptor: int, buffers: Buffers) -> None:
    """Append `buffers` without asking for room, and without pacing. This is for the store, which is the etcd of its disk."""
    for batch, _ in _batches(buffers):
        _write_fully(descriptor, batch)


def _sync(descriptor: int) -> None:
    with _optional(descriptor, f"sync files, {_LOSS}"):
        os.fsync(descriptor)


@contextlib.contextmanager
def _optional(target: Path | int, what: str, also: frozenset[int] = frozenset()) -> Iterator[None]:
    """Skip the step in the block, with a warning, if the file system does not support it. `also` has more errors that show this."""
    try:
        yield
    except OSError as problem:
        if problem.errno not in UNSUPPORTED | also:
            raise
        lacks(target, what)


def _batches(buffers: Buffers) -> Iterator[tuple[list[bytes | bytearray | memoryview], int]]:
    """The pieces for each system call, and their size."""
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
    """The same bytes in pieces of at most `_PIECE_BYTES`."""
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
