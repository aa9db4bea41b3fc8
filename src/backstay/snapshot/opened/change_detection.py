"""Detects whether a file was changed while it was read. `mapped_files` uses this for every source file.

    before = settled(descriptor)                 first, before any byte is read
    unchanged(descriptor, path, before)          last, before the data is used

The kernel updates the change time (ctime) of a file before the first byte of a write or truncation, and programs cannot set it. So
a file with the same ctime at the end was not changed in between. Three cases need care:

* The clock for ctime advances in ticks. Two changes within one tick can have the same time, so reading begins after the tick of the
  last change.
* A long write updates the ctime only when it begins. It holds the lock of the file until it ends, and SEEK_HOLE waits for this
  lock.
* A network file system may answer `fstat` from a cache, but it asks its server when a file is opened.

A rename, a new link and `chmod` also update the ctime, but not the time of the last write (mtime). However, programs can set the
mtime.
"""

import contextlib
import hashlib
import os
import time
from pathlib import Path

_SECOND = 1_000_000_000
_TICK = _SECOND // 100
_COARSE_TICK = 2 * _SECOND
"""For file systems that store only whole seconds."""
_READ_BYTES = 4 << 20


def settled(descriptor: int) -> os.stat_result:
    """The status of an open file, after the last change is complete. Every later change of its content changes the status."""
    status = _status(descriptor)
    tick = _TICK if status.st_ctime_ns % _SECOND else _COARSE_TICK
    left = status.st_ctime_ns + tick - time.time_ns()
    if 0 < left <= tick:
        time.sleep(left / _SECOND)
    if status.st_size and hasattr(os, "SEEK_HOLE"):
        with contextlib.suppress(OSError):  # the file was truncated, which `unchanged` will notice
            os.lseek(descriptor, status.st_size - 1, os.SEEK_HOLE)
        os.lseek(descriptor, 0, os.SEEK_SET)
    return status


def unchanged(
    descriptor: int, path: Path, before: os.stat_result, sha256: bytes | None = None
) -> os.stat_result | None:
    """The present status of the file that was at `path`, or None if its content may have changed since `before`.

    `sha256` has the last 32 bytes of the file at the time of `before`, if they are the SHA-256 of all bytes before them.
    """
    now = settled(descriptor)
    if (now.st_size, now.st_mtime_ns) != (before.st_size, before.st_mtime_ns):
        return None
    if now.st_ctime_ns == before.st_ctime_ns:
        return now
    # Either the name or the mode was changed, or a program has written to the file and then reset its mtime.
    if _named(now) == _named(before) and _is_at(path, now):
        return None
    if sha256 is not None and _digest(descriptor, now.st_size - len(sha256)) != sha256:
        return None
    return now


def _status(descriptor: int) -> os.stat_result:
    try:
        again = os.open(f"/dev/fd/{descriptor}", os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK)
    except OSError:  # this process has no permission to open the file any more
        return os.fstat(descriptor)
    try:
        return os.fstat(again)
    finally:
        os.close(again)


def _named(status: os.stat_result) -> tuple[int, ...]:
    return status.st_nlink, status.st_mode, status.st_uid, status.st_gid


def _is_at(path: Path, status: os.stat_result) -> bool:
    try:
        return os.path.samestat(path.stat(), status)
    except OSError:
        return False


def _digest(descriptor: int, size: int) -> bytes:
    digest = hashlib.sha256()
    for start in range(0, size, _READ_BYTES):
        digest.update(os.pread(descriptor, min(_READ_BYTES, size - start), start))
    return digest.digest()
