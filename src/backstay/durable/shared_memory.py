"""This user's directory in shared memory, which has room while the disks are full, and which a reboot empties."""

import os
import stat
from contextlib import suppress
from pathlib import Path

from backstay.runtime import machine

_MODE = 0o700


def private_directory(*, creates: bool = False) -> Path | None:
    """The directory; None if it is missing, or not ours alone. Everybody may write to /dev/shm, so it is checked."""
    directory = machine.shared_memory() / f"backstay-{os.geteuid()}"
    with suppress(OSError):
        if creates:
            directory.mkdir(mode=_MODE, exist_ok=True)
        found = directory.lstat()
        if (found.st_uid, found.st_mode & ~stat.S_ISGID) == (os.geteuid(), stat.S_IFDIR | _MODE):
            return directory
    return None
