"""Disk operations for the embedded server. These extend `backstay.durable` with a few operations that modify a
directory in place.

Only the server's own files are replaced or deleted. Except for the removal of temporary files, these operations go
through `StoreDisk` so that tests can simulate a power failure at every step.
"""

import os
from pathlib import Path
from typing import Protocol

from backstay.durable import Disk, LocalDisk
from backstay.durable.disk import Buffers, write_at_once


class StoreDisk(Disk, Protocol):
    """The file system operations needed to create a data directory, append to and rotate its WAL, and write
    checkpoints. Any operation can fail.
    """

    def open(self, path: Path) -> int:
        """Open an existing file for reading and writing and return its file descriptor."""
        ...

    def allocate(self, descriptor: int, size: int) -> None:
        """Extend the file with zeros to at least `size` bytes, so that later writes do not change its length."""
        ...

    def truncate(self, descriptor: int, size: int) -> None:
        """Truncate the file to `size` bytes."""
        ...

    def sync_data(self, descriptor: int) -> None:
        """Block until the file's data and any change to its length are on stable storage."""
        ...

    def replace(self, temporary: Path, final: Path) -> None:
        """Atomically rename `temporary` to `final`, replacing any existing file."""
        ...

    def remove(self, path: Path) -> None:
        """Delete the file at `path`."""
        ...


class LocalStoreDisk(LocalDisk):
    """A `StoreDisk` backed by the local file system. If `waits` is false, fsync is skipped, so a power failure can lose
    acknowledged writes.
    """

    waits = True

    def __init__(self, *, waits: bool = True) -> None:
        self.waits = waits

    def write(self, descriptor: int, buffers: Buffers) -> None:
        write_at_once(descriptor, buffers)

    def sync(self, descriptor: int) -> None:
        if self.waits:
            super().sync(descriptor)

    def sync_directory(self, path: Path) -> None:
        if self.waits:
            super().sync_directory(path)

    def open(self, path: Path) -> int:
        return os.open(path, os.O_RDWR | os.O_CLOEXEC)

    def allocate(self, descriptor: int, size: int) -> None:
        if os.fstat(descriptor).st_size >= size:
            return
        if hasattr(os, "posix_fallocate"):
            os.posix_fallocate(descriptor, 0, size)
        else:  # macOS has no `posix_fallocate`, so set the length without reserving blocks.
            os.ftruncate(descriptor, size)

    def truncate(self, descriptor: int, size: int) -> None:
        os.ftruncate(descriptor, size)

    def sync_data(self, descriptor: int) -> None:
        if self.waits:
            os.fdatasync(descriptor)

    def replace(self, temporary: Path, final: Path) -> None:
        os.replace(temporary, final)

    def remove(self, path: Path) -> None:
        path.unlink()
