"""Decides which programs backstay may run although nobody has named them, and keeps a program that has no path available.

backstay usually runs as root, and any user or pod can call a program `etcd`. So a program is trusted only if nobody except root
and this user can have chosen its content.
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
"""The programs that this process keeps open, by device and inode."""


def trusted_file(path: Path) -> Path | None:
    """`path` without links, if only root and this user can change the file or replace it; else None."""
    try:
        resolved = path.resolve(strict=True)
        return resolved if all(_is_protected(part.lstat()) for part in (resolved, *resolved.parents)) else None
    except OSError, RuntimeError:
        return None


def program_of(process: Process, proc: Path = _PROC) -> Path | None:
    """A path that runs the program of `process`, even after the process has ended; None if the program is not trusted.

    Root or this user must have started the process, on the host itself, in a static pod or in backstay's own pod: in any other
    container, root may be a stranger.
    """
    try:
        # Everything is read through one descriptor, so that it is about one process even if its id is used again.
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
    """A path that runs `content` for as long as this process lives. Raises `OSError`."""
    with open(create_in_memory(name), "wb") as file:
        shutil.copyfileobj(content, file)
        file.flush()
        return _hold(_path_of(file.fileno()))  # opened again, because the kernel runs no file that is open for writing


def is_stale(path: Path) -> bool:
    """Whether another process of backstay has made `path`. Its id may now belong to anybody."""
    return path.match("/proc/*/fd/*") and path not in _held.values()


def _is_sidecar(entry: Path, proc: Path) -> bool:
    """Whether this process runs in a pod whose containers share their processes, and `entry` is one of them."""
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
    """The path of one of our descriptors, as our children see it too."""
    return _PROC / os.readlink(_PROC / "self") / "fd" / str(descriptor)


def _is_protected(status: os.stat_result) -> bool:
    is_sticky = stat.S_ISDIR(status.st_mode) and status.st_mode & stat.S_ISVTX
    others = stat.S_IWOTH | (stat.S_IWGRP if status.st_gid else 0)
    return status.st_uid in (0, os.geteuid()) and bool(is_sticky or not status.st_mode & others)
