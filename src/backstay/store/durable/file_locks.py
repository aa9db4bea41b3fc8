"""Locks the same files as etcd so that only one backstay or etcd process can use a data directory at a time.

etcd locks `db` and every open WAL segment. The kernel releases a lock when its file is closed, even if the process is
killed.
"""

import errno
import fcntl
import os
from pathlib import Path

from backstay import errors


class DirectoryLocks:
    """The file locks held on a data directory, indexed by path. `close` releases all of them."""

    def __init__(self) -> None:
        self._held: dict[Path, int] = {}

    def take(self, path: Path) -> None:
        """Lock a file or directory. Raises `DirectoryInUse` if another process holds the lock."""
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
        try:
            lock_exclusively(descriptor, path)
        except BaseException:
            os.close(descriptor)
            raise
        self._held[path] = descriptor

    def moved(self, before: Path, after: Path) -> None:
        """Record that the locked file `before` was renamed to `after`, and release the lock on the file that it replaced."""
        self.release(after)
        self._held[after] = self._held.pop(before)

    def release(self, path: Path) -> None:
        """Release the lock on `path` if it is held."""
        if (descriptor := self._held.pop(path, None)) is not None:
            os.close(descriptor)

    def close(self) -> None:
        """Release all locks."""
        for path in list(self._held):
            self.release(path)


def lock_exclusively(descriptor: int, path: Path) -> None:
    """Acquire an exclusive lock on an open file. Raises `DirectoryInUse` if another process holds the lock."""
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as problem:
        if problem.errno in (errno.EWOULDBLOCK, errno.EAGAIN, errno.EACCES):
            raise errors.DirectoryInUse(
                f"`{path}` is in use",
                where=str(path),
                why="it is locked by a running etcd or backstay process",
                next_step="stop the other process or choose a different data directory",
            ) from problem
        # Any other error means that the file system (network or FUSE) does not support locks, so no process has locked the file.
