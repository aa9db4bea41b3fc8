"""Anonymous temporary files. The kernel removes them even if the process is killed, so they can hold unencrypted
Secrets.

A file is normally stored on the disk of its directory. If that disk is too full, or if writing to it could delay etcd,
the file stays in memory as long as enough memory is available.
"""

import errno
import io
import os
from pathlib import Path
from typing import TYPE_CHECKING
lazy import tempfile

from backstay import errors
from backstay.durable.disk import LocalDisk
from backstay.durable.free_space import require_room
from backstay.durable.os_errors import translated
from backstay.durable.pacing import STEP_BYTES, freed_in_steps, is_paced
from backstay.durable.room import ALWAYS_IN_MEMORY_BYTES, MOVE_SCRATCH, grant_room, spare_memory
from backstay.durable.unsupported_operations import UNSUPPORTED, warn
from backstay.runtime.closeable import Closing
from backstay.runtime.memory import create_in_memory

if TYPE_CHECKING:  # These names exist only in type stubs.
    from _typeshed import ReadableBuffer


class NamelessFile(io.FileIO):
    """An anonymous temporary file that starts in memory and moves to the disk of `directory` as it grows. Methods may
    raise `OSError`.

    The move keeps the file descriptor valid, but any duplicate of the descriptor still refers to the old file. Before
    writing by any means other than `write`, settle the file's location with `require`, `expect` or `move_to_disk`.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._settled_bytes = ALWAYS_IN_MEMORY_BYTES
        try:
            descriptor = create_in_memory("backstay")
            self.is_in_memory = True
        except OSError:
            descriptor = _create_on_disk(directory)
            self.is_in_memory = False
        super().__init__(descriptor, "r+")

    @property
    def path(self) -> Path:
        """A path through which this process can reopen the file."""
        return Path(f"/dev/fd/{self.fileno()}")

    def require(self, size: int, what: str, *, can_wait: bool = False) -> None:
        """Choose between memory and disk for `size` bytes, and raise `TargetFull` if neither has enough space. `what`
        describes the data in messages.
        """
        require_room(self.directory, 0, what, largest_file_bytes=size)
        with translated(self.directory):
            self.expect(size, can_wait=can_wait)
        try:
            require_room(self.directory, size, what, next_step=MOVE_SCRATCH, can_wait=can_wait)
        except errors.TargetFull as problem:
            if not self.is_in_memory:
                raise
            warn(f"{problem.what}, so it will be kept in memory; {MOVE_SCRATCH}")

    def expect(self, size: int, *, can_wait: bool = False) -> None:
        """Choose between memory and disk for a file of about `size` bytes."""
        if size > self._settled_bytes:
            self._settled_bytes = size
            if size > spare_memory() or self._suits_disk(size, can_wait=can_wait):
                self.move_to_disk()

    def write(self, data: ReadableBuffer, /) -> int:
        """Write all of `data`, moving the file to disk first if appropriate."""
        view = memoryview(data)
        if self.is_in_memory and (end := self.tell() + len(view)) > self._settled_bytes:
            self._settled_bytes = end + STEP_BYTES
            most = spare_memory(self.tell())
            if end > most or self._suits_disk(most):
                self.move_to_disk()
        LocalDisk().write(self.fileno(), [view])
        return len(view)

    def move_to_disk(self) -> None:
        """Move the file from memory to disk, keeping its descriptor and position."""
        if not self.is_in_memory:
            return
        size = os.fstat(self.fileno()).st_size
        grant_room(self.directory, size)
        with io.FileIO(_create_on_disk(self.directory), "r+") as moved:
            for offset in range(0, size, STEP_BYTES):
                LocalDisk().write(moved.fileno(), [os.pread(self.fileno(), STEP_BYTES, offset)])
            moved.seek(self.tell())
            os.dup2(moved.fileno(), self.fileno(), inheritable=False)
        self.is_in_memory = False

    def pace_other_writers(self) -> None:
        """Reopen the file with `O_DSYNC` if it is on etcd's disk, to throttle code that writes directly to the descriptor."""
        if not self.is_in_memory and is_paced(self.fileno()):
            with io.FileIO(os.open(self.path, os.O_RDWR | os.O_DSYNC), "r+") as paced:
                os.dup2(paced.fileno(), self.fileno(), inheritable=False)

    def close(self) -> None:
        """Close the file, which frees its storage unless it has been reopened elsewhere. Safe to call more than once."""
        if self.closed or self.is_in_memory:
            super().close()
            return
        with freed_in_steps(self.path):
            super().close()

    def _suits_disk(self, size: int, *, can_wait: bool = False) -> bool:
        try:
            require_room(self.directory, size, "a temporary file", can_wait=can_wait)
        except errors.TargetFull:
            return False
        return os.access(self.directory, os.W_OK) and not is_paced(self.directory)


def _create_on_disk(directory: Path) -> int:
    with tempfile.TemporaryFile(prefix="backstay-", dir=directory, buffering=0) as file:
        return os.dup(file.fileno())


class DrillDisk(LocalDisk, Closing):
    """A `Disk` for the disposable data directory of a restore test. Its files are anonymous and exist until `close` is
    called.

    Directories contain only symlinks to this process's file descriptors. etcd follows these links, and they no longer
    resolve if the process is killed. On a file system without symlinks, such as exFAT, regular files are used instead.
    """

    def __init__(self) -> None:
        self._files: list[NamelessFile] = []
        self._next: NamelessFile | None = None

    def require_database(self, directory: Path, size: int, *, beside_bytes: int = 0) -> None:
        """Check that there is space for a database of `size` bytes and for `beside_bytes` of other files. Raise
        `TargetFull` if there is not.

        This also allocates the anonymous file for the database. It is used for the next file that is created, so the
        caller must create the database first.
        """
        self._next = self._new_file(directory)
        self._next.require(size, "the restore test database", can_wait=True)
        on_disk = 0 if self._next.is_in_memory else size
        require_room(directory, on_disk + beside_bytes, "the restore test", next_step=MOVE_SCRATCH, can_wait=True)

    def create(self, path: Path, mode: int) -> int:
        if not os.path.isdir("/proc/self/fd"):
            return super().create(path, mode)
        file = self._next or self._new_file(path.parent)
        self._next = None
        try:
            path.symlink_to(Path("/proc/self/fd").resolve() / str(file.fileno()))
        except OSError as problem:
            if problem.errno not in (errno.EPERM, *UNSUPPORTED):
                raise
            return super().create(path, mode)
        # Reopen the file, because a duplicated descriptor would keep the caller's lock held and block etcd.
        return os.open(file.path, os.O_RDWR | os.O_CLOEXEC)

    def publish(self, temporary: Path, final: Path) -> None:
        os.rename(temporary, final)

    def sync(self, descriptor: int) -> None:
        """Do nothing, because these files do not need to survive a power failure."""

    def sync_directory(self, path: Path) -> None:
        """Do nothing, because this directory does not need to survive a power failure."""

    def close(self) -> None:
        """Close and free all files. Safe to call more than once."""
        for file in self._files:
            file.close()

    def _new_file(self, directory: Path) -> NamelessFile:
        self._files.append(NamelessFile(directory))
        return self._files[-1]
