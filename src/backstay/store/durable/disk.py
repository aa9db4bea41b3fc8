"""The disk operations of a running store: those of `backstay.durable`, and a few that change a directory in place.

Only the store's own files are ever replaced or deleted. All such operations go through `StoreDisk`, so that tests can
simulate a power cut at every step.
"""

import os
from pathlib import Path
from typing import Protocol

from backstay.durable import Disk, LocalDisk
from backstay.durable.disk import Buffers, write_at_once


class StoreDisk(Disk, Protocol):
    """The operations that create, append to, rotate and checkpoint a store. Any of them can fail."""

    def open(self, path: Path) -> int:
        """Open an existing file for reading and writing; returns a file descriptor."""
        ...

    def allocate(self, descriptor: int, size: int) -> None:
        """Extend the file with zeros to at least `size` bytes, so that later writes do not change its length."""
        ...

    def truncate(self, descriptor: int, size: int) -> None:
        """Cut the file to `size` bytes."""
        ...

    def sync_data(self, descriptor: int) -> None:
        """Return when the file's bytes, and its length if that changed, are on stable storage."""
        ...

    def replace(self, temporary: Path, final: Path) -> None:
        """Rename `temporary` to `final` in one step, and replace a file of that name."""
        ...

    def remove(self, path: Path) -> None:
        """Remove one file."""
        ...


class LocalStoreDisk(LocalDisk):
    """The file systems of this machine. Without `waits`, nothing is synced: a power cut can lose acknowledged writes."""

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
        else:  # macOS can set the length, but not reserve the blocks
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
