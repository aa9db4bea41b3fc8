"""Enforce space limits on writes so that backstay does not fill the disk of a running etcd (see
docs/reference/host.md).

`LocalDisk` checks the limits as a file grows, and `free_space.require_room` checks them before a long operation.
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
"""The maximum size of a file that is written without a free space check. This exemption does not apply to backup data.

backstay must be able to write its small state files on a nearly full disk. Otherwise, it could not back up to another
disk, send an alert or delete old backups.
"""
ALWAYS_IN_MEMORY_BYTES = 4 << 20
"""The size up to which a temporary file is treated as ordinary process memory."""
MOVE_SCRATCH = "choose a directory on another disk by setting TMPDIR or `scratch_dir` in backstay.toml"
SCRATCH_PER_BYTE = 3
"""The maximum scratch space needed by a backup and its restore test, as a multiple of the database size."""
LOG_FILE_BYTES = 64 << 20
"""The size that etcd preallocates for a WAL segment, rounded up."""

RESERVE_BYTES = 256 << 20
"""The maximum disk space reserved for etcd, which preallocates 64 MB per WAL segment and exits as soon as a write fails
on a full disk.
"""
_RESERVE_INODES = 64
_MEMORY_RESERVE_BYTES = 128 << 20
_UNTOUCHED_MEMORY_BYTES = 512 << 20
_IN_MEMORY = ("tmpfs", "ramfs")
_repairs: list[None] = []


@contextlib.contextmanager
def using_reserve() -> Iterator[None]:
    """Disable the space limits on all threads for the duration of the block. Use this only for a recovery or repair
    that the operator has confirmed.
    """
    _repairs.append(None)
    try:
        yield
    finally:
        _repairs.pop()


def etcd_reserve(total_bytes: int) -> int:
    """Return the number of bytes reserved for etcd on a file system of the given size."""
    return min(RESERVE_BYTES, total_bytes // 5)


def spare_memory(held_bytes: int = 0) -> int:
    """Return the maximum size for an in-memory file that currently holds `held_bytes`. The limit is low enough for a
    process to have three such files at once.
    """
    return max(0, available_memory() + held_bytes - _UNTOUCHED_MEMORY_BYTES) // 4


def grant_room(target: Path | int, size: int, *, can_wait: bool = False) -> None:
    """Raise `RoomRefusedError` if writing `size` more bytes to `target`, a directory or file descriptor, would use
    reserved disk space or memory.

    Set `can_wait` if the write can be postponed. Such a write to a directory is also refused if it would take free
    space from above the kubelet's eviction threshold to below it. If free space is already below the threshold,
    postponing the write would not help.
    """
    if _repairs or size <= 0:
        return
    _grant_disk(target, size, can_wait=can_wait)
    _grant_memory(target, size, can_wait=can_wait)


def _grant_disk(target: Path | int, size: int, *, can_wait: bool) -> None:
    try:
        disk = os.statvfs(target)
    except OSError:
        return  # The write itself will report the error.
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
    """Raise `RoomRefusedError` if writing to a memory-backed file would use too much memory.

    The kernel cannot reclaim the pages of such a file. This includes files on tmpfs, regardless of the free space that
    it reports.
    """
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
    if available and size > granted:  # 0 means that the available memory is unknown.
        raise RoomRefusedError(
            errno.ENOSPC,
            f"{size_text(size)} is required, but the file system is stored in memory ({mount.file_system}), and "
            f"backstay can use only {size_text(max(0, granted))} of the {size_text(available)} of available memory",
        )
