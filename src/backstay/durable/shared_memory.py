"""A per-user directory in shared memory. It remains writable when the disks are full and is cleared on reboot."""

import os
import stat
from contextlib import suppress
from pathlib import Path

from backstay.runtime import machine

_MODE = 0o700


def private_directory(*, creates: bool = False) -> Path | None:
    """Return this user's directory in shared memory, or `None` if it is missing or not private. Its owner and mode are
    checked because /dev/shm is world-writable.
    """
    directory = machine.shared_memory() / f"backstay-{os.geteuid()}"
    with suppress(OSError):
        if creates:
            directory.mkdir(mode=_MODE, exist_ok=True)
        found = directory.lstat()
        if (found.st_uid, found.st_mode & ~stat.S_ISGID) == (os.geteuid(), stat.S_IFDIR | _MODE):
            return directory
    return None
