"""Writes and deletes large files on etcd's disk in small steps, so that etcd's own syncs never wait long.

etcd answers a write only after a sync, and the disk serves that sync after everything that is already queued. Both the
writeback of a large file and the discarding of its blocks after a deletion fill that queue for up to seconds.
"""

import contextlib
import fcntl
import os
import signal
from collections.abc import Iterator
from pathlib import Path

from backstay.durable.etcd_disks import is_etcd_disk

STEP_BYTES = 2 << 20
"""A paced file is synced whenever it has grown by this size."""
_FREED_BYTES = 8 << 20
_outages: list[None] = []


@contextlib.contextmanager
def full_speed() -> Iterator[None]:
    """Pace nothing in this block, on any thread. In an outage, the time until etcd serves again counts for more."""
    _outages.append(None)
    try:
        yield
    finally:
        _outages.pop()


def is_paced(target: Path | int) -> bool:
    """Whether large writes to the directory or file descriptor `target` would stall a running etcd."""
    return not _outages and is_etcd_disk(target)


@contextlib.contextmanager
def freed_in_steps(file: Path) -> Iterator[None]:
    """The block removes the last name of `file`, or closes its last descriptor. Its blocks are then freed in steps."""
    descriptor = None
    with contextlib.suppress(OSError):
        if file.stat().st_size > _FREED_BYTES and is_paced(file):
            descriptor = os.open(file, os.O_WRONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    try:
        yield
    finally:
        if descriptor is not None:
            with contextlib.suppress(OSError):  # then the kernel frees the blocks at once
                _shrink_unused(descriptor)
            os.close(descriptor)


def _shrink_unused(descriptor: int) -> None:
    """A hard link or a reader must keep the content. The kernel refuses the lease if anybody else has the file open."""
    status = os.fstat(descriptor)
    if status.st_nlink:
        return
    fcntl.fcntl(descriptor, fcntl.F_SETSIG, signal.SIGURG)  # the usual signal for a broken lease ends the process
    fcntl.fcntl(descriptor, fcntl.F_SETLEASE, fcntl.F_WRLCK)
    fcntl.fcntl(descriptor, fcntl.F_SETLEASE, fcntl.F_UNLCK)
    for size in reversed(range(0, status.st_size, _FREED_BYTES)):
        os.ftruncate(descriptor, size)
        os.fsync(descriptor)
