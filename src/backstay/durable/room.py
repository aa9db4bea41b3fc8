"""Grants room to every writer, so that backstay never fills the disk of a running etcd (docs/reference/host.md).

`LocalDisk` asks while a file grows. `free_space.require_room` asks before long work.
"""

import contextlib
import errno
import os
from collections.abc import Iterator
from pathlib import Path

from backstay.durable.etcd_disks import is_etcd_disk
from backstay.durable.eviction import eviction_limit
from backstay.durable.mounts import mount_of
from backstay.durable.os_errors import RoomRefusedError
from backstay.runtime import machine
from backstay.runtime.memory import available_memory, is_in_memory
from backstay.text.values import size_text

NOTE_BYTES = 64 << 10
"""A file up to this size need not ask, unless it has backed-up data.

Without its notes, a run on a filling disk could neither back up to another disk, nor send its alert, nor delete old backups.
"""
ALWAYS_IN_MEMORY_BYTES = 4 << 20
"""A temporary file up to this size counts as ordinary memory of the process."""
MOVE_SCRATCH = "choose a directory on another disk by setting TMPDIR or `scratch_dir` in backstay.toml"
SCRATCH_PER_BYTE = 3
"""A backup with its drill takes up to so many times the database as scratch space."""
LOG_FILE_BYTES = 64 << 20
"""What etcd allocates for one file of its log, rounded up."""

RESERVE_BYTES = 256 << 20
"""etcd allocates 64 MB for each file of its log, and ends at the first write that finds the disk full."""
_RESERVE_INODES = 64
_MEMORY_RESERVE_BYTES = 128 << 20
_UNTOUCHED_MEMORY_BYTES = 512 << 20
_IN_MEMORY = ("tmpfs", "ramfs")
_repairs: list[None] = []


@contextlib.contextmanager
def using_reserve() -> Iterator[None]:
    """Grant every thread all room in this block. Only for a recovery or repair that a person has confirmed."""
    _repairs.append(None)
    try:
        yield
    finally:
        _repairs.pop()


def etcd_reserve(total_bytes: int) -> int:
    """The bytes that stay free for etcd on a file system of this size."""
    return min(RESERVE_BYTES, total_bytes // 5)


def spare_memory(held_bytes: int = 0) -> int:
    """How large a file in memory may become, of which `held_bytes` are there already. A run has up to three such files."""
    return max(0, available_memory() + held_bytes - _UNTOUCHED_MEMORY_BYTES) // 4


def grant_room(target: Path | int, size: int, *, can_wait: bool = False) -> None:
    """Raise `RoomRefusedError` unless `size` more bytes may be written to the directory or file descriptor `target`.

    Work that `can_wait` must not make the kubelet evict pods either. If the disk is already below that limit, waiting helps nobody.
    """
    if _repairs or size <= 0:
        return
    _grant_disk(target, size, can_wait=can_wait)
    _grant_memory(target, size, can_wait=can_wait)


def _grant_disk(target: Path | int, size: int, *, can_wait: bool) -> None:
    try:
        disk = os.statvfs(target)
    except OSError:
        return  # writing will report the problem
    total = disk.f_blocks * disk.f_frsize
    free = disk.f_bavail * disk.f_frsize
    if not total:
        return
    figures = f"{size_text(size)} required, {size_text(free)} available"
    if free - size < etcd_reserve(total) and is_etcd_disk(target):
        raise RoomRefusedError(
            errno.ENOSPC, f"{figures}, of which {size_text(etcd_reserve(total))} is reserved for etcd"
        )
    if disk.f_files and disk.f_favail < _RESERVE_INODES and is_etcd_disk(target):
        raise RoomRefusedError(errno.ENOSPC, f"the remaining {disk.f_favail} inodes are reserved for etcd")
    if can_wait and isinstance(target, Path):
        limit = eviction_limit(target, total, Path(os.environ.get("BACKSTAY_HOST_ROOT") or machine.root()))
        if limit and free - size < limit <= free:
            raise RoomRefusedError(
                errno.ENOSPC, f"{figures}, and the kubelet evicts pods when free space falls below {size_text(limit)}"
            )


def _grant_memory(target: Path | int, size: int, *, can_wait: bool) -> None:
    """The kernel cannot drop the pages of a file in memory. A tmpfs has such files too, however much room it reports."""
    if (os.fstat(target).st_size if isinstance(target, int) else size) <= ALWAYS_IN_MEMORY_BYTES:
        return
    if isinstance(target, int) and is_in_memory(target):
        if available_memory() - size < _MEMORY_RESERVE_BYTES:
            raise RoomRefusedError(errno.ENOSPC, "the temporary file is held in memory, and memory is running low")
        return
    mount = mount_of(target)
    if mount is None or mount.file_system not in _IN_MEMORY:
        return
    available = available_memory()
    granted = spare_memory() if can_wait else available - _MEMORY_RESERVE_BYTES
    if available and size > granted:  # 0 means unknown
        raise RoomRefusedError(
            errno.ENOSPC,
            f"{size_text(size)} is required, but the file system is stored in memory ({mount.file_system}), and "
            f"backstay can use only {size_text(max(0, granted))} of the {size_text(available)} of available memory",
        )
