"""Warn once if a file system does not support an operation. For example, many network file systems cannot sync a
directory.

`LocalDisk` reports these cases by calling `lacks`, and `report_to` sets the function that displays the warning.
"""

import errno
import os
from collections.abc import Callable
from pathlib import Path

UNSUPPORTED = frozenset({errno.EINVAL, errno.ENOTSUP, errno.ENOSYS, errno.ENOTTY})
"""The errno values that indicate an unsupported operation, as opposed to a failing disk."""

_reporters: list[Callable[[str], None]] = []
_known: set[int] = set()


def report_to(reporter: Callable[[str], None]) -> None:
    """Send all subsequent file system warnings in this process to `reporter`."""
    _reporters[:] = [reporter]
    _known.clear()


def lacks(target: Path | int, what: str) -> None:
    """Warn that the file system of `target` does not support an operation, at most once per file system.

    `target` is a path or a file descriptor. `what` describes the operation and the consequence.
    """
    device = os.stat(target).st_dev
    if device in _known:
        return
    _known.add(device)
    where = target if isinstance(target, Path) else os.path.dirname(os.readlink(f"/proc/self/fd/{target}"))
    warn(f"the file system containing `{where}` cannot {what}")


def warn(sentence: str) -> None:
    """Report a file system warning to the user."""
    for report in _reporters:
        report(sentence)
