"""Unique names for incomplete files and directories, which stay locked while the process that created them is alive.

    NAME.part-BBBBBBBBRRRRRRRR        B: identifies the kernel boot, R: random

An unlocked file with this name was left behind by a killed process. Locks are shared by all processes on one kernel,
but not necessarily with other machines on a shared file system, so files from another machine or boot are removed only
after an hour without changes. A process that exits normally removes its own temporary files (`remove_own`). No other
files are removed.
"""

import contextlib
import fcntl
import hashlib
import os
import re
import shutil
import stat
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple
lazy import subprocess

from backstay.durable.disk import Disk, LocalDisk
from backstay.durable.os_errors import translated
from backstay.durable.pacing import freed_in_steps
from backstay.runtime import file_status
from backstay.runtime.child_processes import environment_for, removal_command
from backstay.runtime.clock import boot_id

_MARK = ".part-"
_NAME = re.compile(rf".*{re.escape(_MARK)}([0-9a-f]{{8}})[0-9a-f]{{8}}", re.DOTALL)
_LONGEST_NAME = 255
_STILL_SECONDS = 3600.0
_own: list[Path] = []
"""The temporary paths created by the main thread that may still exist. Only the main thread can be interrupted by a signal."""


class Held(NamedTuple):
    """A temporary file or directory that this process has locked. Closing `descriptor` releases the lock."""

    path: Path
    descriptor: int


def hold_file(disk: Disk, directory: Path, mode: int, *, name: str = "") -> Held:
    """Create and lock a temporary file in `directory`, to be renamed to `name` later. If `name` is empty, the file is hidden."""
    while True:
        path = _fresh(directory, name)
        descriptor = disk.create(path, mode)
        _lock(descriptor)
        if os.path.lexists(path):
            return Held(path, descriptor)
        os.close(descriptor)  # Another process removed the file as stale before we locked it, so try again.


def hold_directory(disk: Disk, parent: Path, mode: int, *, name: str = "") -> Held:
    """Create and lock a temporary directory in `parent`, to be renamed to `name` later. If `name` is empty, the
    directory is hidden.
    """
    while True:
        path = _fresh(parent, name)
        try:
            disk.make_directory(path, mode)
            descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC)
        except FileNotFoundError:
            if not file_status.is_dir(parent):
                raise
            continue  # Another process removed the directory as stale before we locked it, so try again.
        _lock(descriptor)
        if file_status.exists(path):
            return Held(path, descriptor)
        os.close(descriptor)


def find_leftovers(directory: Path) -> list[Path]:
    """Return the temporary files and directories that killed processes left in `directory`."""
    return [path for path, _ in _leftovers(directory)]


def remove_leftovers(directory: Path) -> None:
    """Remove the temporary files and directories that killed processes left in `directory`, ignoring errors."""
    for path, _ in _leftovers(directory):
        _remove(path)


def remove_own() -> None:
    """Remove the temporary files and directories created by the main thread. Call this only when the process exits.

    A `finally` block is not enough, because a signal can arrive just before its `try` or during the cleanup.
    """
    for path in tuple(_own):
        _remove(path)


def _remove(path: Path) -> None:
    with contextlib.suppress(OSError):
        if stat.S_ISDIR(path.lstat().st_mode):
            # Rename the directory first, so that its owner, if still running, cannot publish a partly deleted
            # directory.
            doomed = _fresh(path.parent, path.name.rpartition(_MARK)[0])
            path.rename(doomed)
            _remove_tree(doomed)
        else:
            path.unlink()


def _remove_tree(directory: Path) -> None:
    with contextlib.ExitStack() as freeing:
        for parent, _, names in os.walk(directory):
            for file in (Path(parent, name) for name in names):
                if not os.path.islink(file):
                    freeing.enter_context(freed_in_steps(file))
        shutil.rmtree(directory, ignore_errors=True)


def leftover_bytes(directory: Path) -> int:
    """Return the number of bytes that `remove_leftovers` would free."""
    return sum(
        entry.st_size
        for path, status in _leftovers(directory)
        for entry in ([status] if stat.S_ISREG(status.st_mode) else _statuses(path))
        if entry.st_nlink == 1  # Removing a file that has another hard link does not free any space.
    )


def is_temporary(path: Path) -> bool:
    """Check whether `path` or any of its parent directories has a temporary name."""
    return any(_NAME.fullmatch(part) for part in path.parts)


def _fresh(directory: Path, name: str) -> Path:
    ending = f"{_MARK}{_kernel()}{os.urandom(4).hex()}"
    fits = len(os.fsencode(name)) + len(ending) <= _LONGEST_NAME
    path = directory / ((name if fits else "") + ending)
    if threading.current_thread() is threading.main_thread():
        _own[:] = [*filter(os.path.lexists, _own), path]
    return path


def _kernel() -> str:
    return hashlib.sha256((boot_id() or os.uname().nodename).encode()).hexdigest()[:8]


def _lock(descriptor: int) -> None:
    # Ignore the error if the file system does not support locks. The file is still safe from cleanup, because another
    # process would have to lock it before removing it, and that would fail too.
    with contextlib.suppress(OSError):
        fcntl.flock(descriptor, fcntl.LOCK_EX)


def _leftovers(directory: Path) -> Iterator[tuple[Path, os.stat_result]]:
    """Yield each stale temporary file or directory with its `stat` result, holding its lock while the caller uses it."""
    try:
        names = sorted(os.listdir(directory))
    except OSError:
        return
    for name in names:
        if (found := _NAME.fullmatch(name)) is None:
            continue
        path = directory / name
        with contextlib.suppress(OSError), _locked(path) as status:
            if _is_dead(path, status, is_of_this_kernel=found[1] == _kernel()):
                yield path, status


@contextlib.contextmanager
def _locked(path: Path) -> Iterator[os.stat_result]:
    """Lock a possibly stale temporary file. Raises `OSError` if another process holds the lock or the file cannot be locked."""
    descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        yield os.fstat(descriptor)
    finally:
        os.close(descriptor)


def _is_dead(path: Path, status: os.stat_result, *, is_of_this_kernel: bool) -> bool:
    if stat.S_ISDIR(status.st_mode):
        if status.st_uid != os.geteuid():
            return False
    elif not stat.S_ISREG(status.st_mode):
        return False
    if is_of_this_kernel:
        return True
    changed = max((entry.st_mtime for entry in _statuses(path)), default=0.0)
    return time.time() - max(changed, status.st_mtime) > _STILL_SECONDS


def _statuses(directory: Path) -> Iterator[os.stat_result]:
    """Yield the `lstat` result of every entry under `directory`, recursively."""
    for parent, folders, files in os.walk(directory):
        for name in (*folders, *files):
            with contextlib.suppress(OSError):
                yield os.lstat(os.path.join(parent, name))


@contextlib.contextmanager
def scratch_directory(parent: Path, *, in_clear: bool = False) -> Iterator[Path]:
    """Create a private temporary directory in `parent`, or raise a backstay error, and remove it on exit. Stale
    temporary files in `parent` are removed first.

    Set `in_clear` if the directory will contain unencrypted backup data. A separate process then removes the directory
    even if this process is killed.
    """
    with translated(parent):
        remove_leftovers(parent)
        held = hold_directory(LocalDisk(), parent, 0o700)
    remover = None
    try:
        remover = _remover(held.path) if in_clear else None
        yield held.path
    finally:
        _remove_tree(held.path)
        os.close(held.descriptor)
        if remover is not None:
            remover.communicate()


def _remover(directory: Path) -> subprocess.Popen[bytes]:
    """Start the process that removes `directory`. It runs in its own session so that it survives Ctrl-C or a closed terminal."""
    return subprocess.Popen(
        removal_command(directory), env=environment_for(), start_new_session=True,
        stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
    )  # fmt: skip
