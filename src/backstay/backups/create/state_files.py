"""Read, write and lock files in this host's state directory. `host_state` defines what the files contain."""

import contextlib
import fcntl
import os
import re
from pathlib import Path

from backstay import errors
from backstay.runtime import file_status
lazy from backstay.durable import Disk, write_durable
lazy from backstay.durable.git_trees import hide_from_git

DIRECTORY_MODE = 0o700


class StateFiles:
    """A directory of state files that is readable only by its owner and is created on the first write."""

    def __init__(self, directory: Path, disk: Disk) -> None:
        self._directory = directory
        self._disk = disk

    def _note(self, path: Path, text: str) -> None:
        """Write a small file unless it already exists. An agent and a maintenance process on the same host may write it
        concurrently.
        """
        if file_status.exists(path):
            return
        with contextlib.suppress(errors.TargetExists):
            write_durable(self._disk, path, text.encode())

    def _files(self, pattern: re.Pattern[str]) -> list[Path]:
        try:
            return sorted(path for path in self._directory.iterdir() if pattern.fullmatch(path.name))
        except FileNotFoundError:
            return []
        except OSError as problem:
            raise self._unusable(self._directory, problem) from problem

    def _read(self, path: Path) -> bytes | None:
        try:
            return path.read_bytes()
        except FileNotFoundError:
            return None
        except OSError as problem:
            raise self._unusable(path, problem) from problem

    def _remove(self, path: Path) -> None:
        try:
            path.unlink(missing_ok=True)
            self._disk.sync_directory(path.parent)
        except OSError as problem:
            raise self._unusable(path, problem) from problem

    def _make(self) -> None:
        try:
            self._directory.parent.mkdir(parents=True, exist_ok=True, mode=DIRECTORY_MODE)
            self._directory.mkdir(exist_ok=True, mode=DIRECTORY_MODE)
            os.chmod(self._directory, DIRECTORY_MODE)
        except OSError as problem:
            raise self._unusable(self._directory, problem) from problem
        hide_from_git(self._disk, self._directory)

    def _unusable(self, path: Path, problem: OSError) -> errors.BackstayError:
        return errors.StateUnusable(
            "the backstay state directory on this host cannot be read or written",
            where=str(path),
            why=problem.strerror or str(problem),
        )


def lock_file(path: Path, *, waits: bool = False) -> int | None:
    """Lock `path` and return a file descriptor that holds the lock until it is closed. Returns None if the file cannot
    be opened, so that backups can continue.

    Raises `RunAtWork` if another process holds the lock and `waits` is false.
    """
    try:
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    except OSError:
        return None
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | (0 if waits else fcntl.LOCK_NB))
    except BlockingIOError:
        os.close(descriptor)
        raise errors.RunAtWork(
            "another backstay process is already running for this cluster", where=str(path.parent)
        ) from None
    except OSError:
        pass  # The file system does not support locks, so no other process can hold one.
    return descriptor
