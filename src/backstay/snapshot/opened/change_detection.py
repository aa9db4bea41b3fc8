"""Detect whether a file was modified while it was being read. `mapped_files` uses this for every source file.

    before = settled(descriptor)           # before reading any data
    unchanged(descriptor, path, before)    # before using the data

The kernel updates a file's ctime before a write or truncation begins, and processes cannot set it. An unchanged ctime
therefore means that the file was not modified. Three cases need special handling:

* The ctime clock advances in ticks, so two changes can have the same timestamp. Reading therefore starts only after the
  tick of the last change has passed.
* A long write updates the ctime only when it starts. It holds the inode lock until it finishes, and SEEK_HOLE waits for
  that lock.
* A network file system may serve `fstat` from its cache, but it queries the server when a file is opened.

Renaming, linking and `chmod` also update the ctime but not the mtime. The mtime alone is not reliable because processes
can set it.
"""

import contextlib
import hashlib
import os
import time
from pathlib import Path

_SECOND = 1_000_000_000
_TICK = _SECOND // 100
_COARSE_TICK = 2 * _SECOND
"""The timestamp granularity assumed for file systems that store only whole seconds."""
_READ_BYTES = 4 << 20


def settled(descriptor: int) -> os.stat_result:
    """Wait for the last write to an open file to complete, and return the file's status. Any later change to its
    content will change that status.
    """
    status = _status(descriptor)
    tick = _TICK if status.st_ctime_ns % _SECOND else _COARSE_TICK
    left = status.st_ctime_ns + tick - time.time_ns()
    if 0 < left <= tick:
        time.sleep(left / _SECOND)
    if status.st_size and hasattr(os, "SEEK_HOLE"):
        with contextlib.suppress(OSError):  # The file was truncated, which `unchanged` will detect.
            os.lseek(descriptor, status.st_size - 1, os.SEEK_HOLE)
        os.lseek(descriptor, 0, os.SEEK_SET)
    return status


def unchanged(
    descriptor: int, path: Path, before: os.stat_result, sha256: bytes | None = None
) -> os.stat_result | None:
    """Return the current `stat` result for an open file, or None if its content may have changed since the earlier
    result `before`.

    If the file originally ended with a SHA-256 trailer, pass it as `sha256`. It is used to verify the content after a
    rename, link or `chmod`.
    """
    now = settled(descriptor)
    if (now.st_size, now.st_mtime_ns) != (before.st_size, before.st_mtime_ns):
        return None
    if now.st_ctime_ns == before.st_ctime_ns:
        return now
    # Only the ctime has changed. Either the file's name or permissions changed, or a process wrote to the file and then
    # reset its mtime.
    if _named(now) == _named(before) and _is_at(path, now):
        return None
    if sha256 is not None and _digest(descriptor, now.st_size - len(sha256)) != sha256:
        return None
    return now


def _status(descriptor: int) -> os.stat_result:
    try:
        again = os.open(f"/dev/fd/{descriptor}", os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK)
    except OSError:  # This process no longer has permission to open the file.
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
