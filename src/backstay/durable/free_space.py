"""Check free disk space before starting a long operation that needs it."""

import os
import resource
from collections.abc import Callable
from pathlib import Path

from backstay import errors
from backstay.durable.os_errors import RoomRefusedError
from backstay.durable.room import grant_room
from backstay.durable.temporary import is_temporary, leftover_bytes
from backstay.runtime import file_status
from backstay.text.values import size_text


def free_bytes(directory: Path) -> int | None:
    """Return the free bytes on the file system of `directory`, or `None` if the file system does not report them.
    Raises `OSError` on failure.
    """
    figures = os.statvfs(directory)
    # Some network and FUSE file systems do not report block counts.
    return figures.f_bavail * figures.f_frsize if figures.f_blocks else None


FreeBytes = Callable[[Path], int | None]
"""A function that returns the bytes available to an unprivileged user in a directory, or `None` if unknown."""


def require_room(
    directory: Path,
    needed_bytes: int,
    what: str,
    *,
    largest_file_bytes: int = 0,
    next_step: str = "",
    count_free: FreeBytes | None = None,
    can_wait: bool = False,
) -> int | None:
    """Check that `directory` has `needed_bytes` of free space. Return the free space, or `None` if it is unknown.

    Raises `TargetFull` if there is not enough space, if the space is reserved (see `grant_room`), or if
    `largest_file_bytes` exceeds this process's file size limit. `what` describes the data in the error message.

    If `directory` does not exist yet, its nearest existing parent is checked. Temporary files left by killed processes
    count as free space, because the next write removes them.
    """
    existing = next(
        ancestor for ancestor in (directory.absolute(), *directory.absolute().parents) if file_status.is_dir(ancestor)
    )
    try:
        free = (count_free or free_bytes)(existing)
    except OSError:
        return None  # The write itself will report the error.
    leftovers = leftover_bytes(existing)
    why = ""
    if free is not None:
        free += leftovers
        if free < needed_bytes:
            why = f"{size_text(needed_bytes)} required, {size_text(free)} available"
    try:
        grant_room(existing, needed_bytes - leftovers, can_wait=can_wait)
    except RoomRefusedError as refusal:
        why = str(refusal.strerror)
    if why:
        shown = next(ancestor for ancestor in (existing, *existing.parents) if not is_temporary(ancestor))
        raise errors.TargetFull(
            f"not enough free space in `{shown}` for {what}", where=str(shown), why=why, next_step=next_step
        )
    limit = resource.getrlimit(resource.RLIMIT_FSIZE)[0]
    if limit != resource.RLIM_INFINITY and limit < largest_file_bytes:
        raise errors.TargetFull(
            f"{what} would exceed the file size limit of this process",
            where=str(existing),
            why=f"the file requires {size_text(largest_file_bytes)}, but the limit is {size_text(limit)}",
            next_step="raise the limit with `ulimit -f unlimited` in a root shell, or with LimitFSIZE= in the systemd unit",
        )
    return free
