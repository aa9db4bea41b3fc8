"""Throttle writes and deletions of large files on etcd's disk so that they do not delay etcd's fsyncs.

etcd acknowledges a write only after an fsync, which has to wait for all I/O that is already queued. Writing back a
large file, or discarding its blocks after deletion, can fill the queue for seconds.
"""

import contextlib
import fcntl
import os
import signal
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from backstay.durable.etcd_disks import is_etcd_disk

STEP_BYTES = 2 << 20
"""The minimum number of bytes written between two fsyncs of a throttled file."""
_LARGEST_STEP_BYTES = 8 << 20
_SYNC_SECONDS = 0.012
"""The target maximum duration of one fsync. etcd's own fsyncs normally take up to 10 ms."""
_FREED_BYTES = 8 << 20
_outages: list[None] = []
_steps: dict[int, int] = {}
"""The current number of bytes to write between fsyncs, per device."""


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


def next_step(step: int, seconds: float) -> int:
    """Return the number of bytes to write before the next fsync. The previous fsync covered `step` bytes and took
    `seconds`.

    Much of the cost of an fsync is fixed, so writing more bytes per fsync gives higher throughput. After a slow fsync,
    the amount drops back to the minimum.
    """
    if seconds > _SYNC_SECONDS:
        return STEP_BYTES
    return min(2 * step, _LARGEST_STEP_BYTES) if seconds <= _SYNC_SECONDS / 2 else step


def pace(descriptor: int, begin: int, end: int, sync: Callable[[int], None]) -> None:
    """Sync a file on etcd's disk at regular intervals while it is being written. `sync` is called if the write from
    offset `begin` to `end` crossed a multiple of the current step size. Files on other disks are not synced.
    """
    if not is_paced(descriptor):
        return
    device = os.fstat(descriptor).st_dev
    step = _steps.get(device, STEP_BYTES)
    if begin // step < end // step:
        began = time.monotonic()
        sync(descriptor)
        _steps[device] = next_step(step, time.monotonic() - began)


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
    """Truncate a deleted file in steps, unless it still has a hard link or is open elsewhere.

    A write lease is used to detect other users, because the kernel refuses it if the file is open elsewhere.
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
