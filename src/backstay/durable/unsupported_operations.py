"""Warns once if a file system does not support an operation. For example, many network file systems cannot sync a directory.

`LocalDisk` calls `lacks`. `report_to` sets the function that warns the user.
"""

import errno
import os
from collections.abc import Callable
from pathlib import Path

UNSUPPORTED = frozenset({errno.EINVAL, errno.ENOTSUP, errno.ENOSYS, errno.ENOTTY})
"""The errors of a file system that does not support an operation. A failing disk causes other errors."""

_reporters: list[Callable[[str], None]] = []
_known: set[int] = set()


def report_to(reporter: Callable[[str], None]) -> None:
    """From now on, `reporter` gets the warnings of this process."""
    _reporters[:] = [reporter]
    _known.clear()


def lacks(target: Path | int, what: str) -> None:
    """Warn that the file system of `target` cannot do `what`, but only once for each file system.

    `target` is a path or a file descriptor. `what` also names the consequence.
    """
    device = os.stat(target).st_dev
    if device in _known:
        return
    _known.add(device)
    where = target if isinstance(target, Path) else os.path.dirname(os.readlink(f"/proc/self/fd/{target}"))
    warn(f"the file system containing `{where}` cannot {what}")


def warn(sentence: str) -> None:
    """Tell the user about a file system."""
    for report in _reporters:
        report(sentence)
