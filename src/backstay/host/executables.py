"""Decides which binaries backstay may run without the user specifying them. If such a binary has no usable path, it is
kept open and run through its file descriptor.

backstay usually runs as root, and any user or pod can create a binary named `etcd`. A binary is therefore trusted only
if it is controlled or already being run by root or the current user.
"""

import os
import shutil
import stat
from pathlib import Path
from typing import IO

from backstay.host import procfs
from backstay.host.interface import Process
from backstay.runtime.memory import create_in_memory

_PROC = Path("/proc")
_held: dict[tuple[int, int], Path] = {}
"""The binaries that this process keeps open, keyed by device and inode."""


def trusted_file(path: Path) -> Path | None:
    """Return `path` with symlinks resolved if only root, the root group and the current user can modify or replace the
    file. Otherwise return None.
    """
    try:
        resolved = path.resolve(strict=True)
        return resolved if all(_is_protected(part.lstat()) for part in (resolved, *resolved.parents)) else None
    except OSError, RuntimeError:
        return None


def program_of(process: Process, proc: Path = _PROC) -> Path | None:
    """Return a path to the executable of `process`, or None if the executable is not trusted. The path stays valid
    after that process exits.

    The executable is trusted only if the process belongs to root or the current user, and runs directly on the host, in
    a static pod or in backstay's own pod. A process in any other container is not trusted, even if it runs as root.
    """
    try:
        # Read everything through one directory descriptor, so that PID reuse cannot mix up two processes.
        directory = os.open(proc / str(process.pid), os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    except OSError:
        return None
    try:
        entry = _path_of(directory)
        is_outside = os.readlink(entry / "ns" / "mnt") == os.readlink(proc / "self" / "ns" / "mnt")
        is_trusted = is_outside or procfs.is_in_static_pod(entry) or _is_sidecar(entry, proc)
        if procfs.user_ids(entry) - {0, os.geteuid()} or not is_trusted:
            return None
        on_host = trusted_file(Path(os.readlink(entry / "exe")))
        return on_host if on_host is not None and on_host.samefile(entry / "exe") else _hold(entry / "exe")
    except OSError:
        return None
    finally:
        os.close(directory)


def in_memory(content: IO[bytes], name: str) -> Path:
    """Copy `content` to an in-memory file and return an executable path that is valid until this process exits. Raises
    `OSError` on failure.
    """
    with open(create_in_memory(name), "wb") as file:
        shutil.copyfileobj(content, file)
        file.flush()
        # Reopen the file read-only, because the kernel refuses to execute a file that is open for writing.
        return _hold(_path_of(file.fileno()))


def is_stale(path: Path) -> bool:
    """Check whether `path` is a `/proc/PID/fd` path from another backstay process. Such a path is unsafe to use,
    because the PID may since have been reused.
    """
    return path.match("/proc/*/fd/*") and path not in _held.values()


def _is_sidecar(entry: Path, proc: Path) -> bool:
    """Check whether the process at `entry` runs in the same pod as this process, with a shared PID namespace."""
    has_same_pids = os.readlink(entry / "ns" / "pid") == os.readlink(proc / "self" / "ns" / "pid")
    return has_same_pids and (proc / "1" / "comm").read_bytes().strip() in (b"pause", b"pod")


def _hold(path: Path) -> Path:
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    status = os.fstat(descriptor)
    held = _held.setdefault((status.st_dev, status.st_ino), _path_of(descriptor))
    if held != _path_of(descriptor):
        os.close(descriptor)
    return held


def _path_of(descriptor: int) -> Path:
    """Return a `/proc` path for one of this process's file descriptors that is also valid in child processes."""
    return _PROC / os.readlink(_PROC / "self") / "fd" / str(descriptor)


def _is_protected(status: os.stat_result) -> bool:
    is_sticky = stat.S_ISDIR(status.st_mode) and status.st_mode & stat.S_ISVTX
    others = stat.S_IWOTH | (stat.S_IWGRP if status.st_gid else 0)
    return status.st_uid in (0, os.geteuid()) and bool(is_sticky or not status.st_mode & others)
