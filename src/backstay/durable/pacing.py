"""Writes and deletes large files on etcd's disk in small steps, so that etcd's own syncs never wait long.

etcd answers a write only after a sync, and the disk serves that sync after everything that is already queued. Both the
writeback of a large file and the discarding of its blocks after a deletion fill that queue for up to seconds.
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
"""The smallest amount by which a paced file grows between two syncs."""
_LARGEST_STEP_BYTES = 8 << 20
_SYNC_SECONDS = 0.012
"""How long one sync may keep the disk busy. etcd's own syncs normally take up to 10 ms."""
_FREED_BYTES = 8 << 20
_outages: list[None] = []
_steps: dict[int, int] = {}
"""The current step of each device."""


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


def next_step(step: int, seconds: float) -> int:
    """Return the size of the next step, after the sync of `step` bytes took `seconds`.

    Much of a sync's duration does not depend on its size, so larger steps are faster overall. A slow sync resets the step.
    """
    if seconds > _SYNC_SECONDS:
        return STEP_BYTES
    return min(2 * step, _LARGEST_STEP_BYTES) if seconds <= _SYNC_SECONDS / 2 else step


def pace(descriptor: int, begin: int, end: int, sync: Callable[[int], None]) -> None:
    """Call `sync` if the file is on etcd's disk and the write from `begin` to `end` has completed a step."""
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
