"""Throttle writes and deletions of large files on etcd's disk so that they do not delay etcd's fsyncs.

etcd acknowledges a write only after an fsync, which has to wait for all I/O that is already queued. Writing back a
large file, or discarding its blocks after deletion, can fill the queue for seconds.
"""

import contextlib
import fcntl
import os
import signal
from collections.abc import Iterator
from pathlib import Path

from backstay.durable.etcd_disks import is_etcd_disk

STEP_BYTES = 2 << 20
"""The number of bytes written between two fsyncs of a throttled file."""
_FREED_BYTES = 8 << 20
_outages: list[None] = []


@contextlib.contextmanager
def full_speed() -> Iterator[None]:
    """Disable throttling on all threads for the duration of the block. During an outage, restoring etcd quickly is more
    important.
    """
    _outages.append(None)
    try:
        yield
    finally:
        _outages.pop()


def is_paced(target: Path | int) -> bool:
    """Check whether writes to `target`, a directory or file descriptor, must be throttled to avoid stalling a running etcd."""
    return not _outages and is_etcd_disk(target)


@contextlib.contextmanager
def freed_in_steps(file: Path) -> Iterator[None]:
    """Free the disk blocks of a large `file` gradually if it is on etcd's disk.

    Wrap the code that removes the file's last link or closes its last descriptor in this context manager.
    """
    descriptor = None
    with contextlib.suppress(OSError):
        if file.stat().st_size > _FREED_BYTES and is_paced(file):
            descriptor = os.open(file, os.O_WRONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    try:
        yield
    finally:
        if descriptor is not None:
            # Errors are harmless here: the kernel then frees all the blocks at once instead of gradually.
            with contextlib.suppress(OSError):
                _shrink_unused(descriptor)
            os.close(descriptor)


def _shrink_unused(descriptor: int) -> None:
    """Truncate a deleted file gradually, unless it still has a hard link or is open elsewhere.

    To find out whether the file is open elsewhere, this requests a write lease, which the kernel refuses in that case.
    """
    status = os.fstat(descriptor)
    if status.st_nlink:
        return
    # If another process opens the file, the kernel signals the lease holder. The default signal would terminate this
    # process, so use SIGURG.
    fcntl.fcntl(descriptor, fcntl.F_SETSIG, signal.SIGURG)
    fcntl.fcntl(descriptor, fcntl.F_SETLEASE, fcntl.F_WRLCK)
    fcntl.fcntl(descriptor, fcntl.F_SETLEASE, fcntl.F_UNLCK)
    for size in reversed(range(0, status.st_size, _FREED_BYTES)):
        os.ftruncate(descriptor, size)
        os.fsync(descriptor)
