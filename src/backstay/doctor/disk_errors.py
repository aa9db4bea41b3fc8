"""Finds files that the kernel cannot read, because the disk fails or its file system is damaged. Called by `start`.

Without this check, a directory that cannot be listed looks like an empty one.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator
from pathlib import Path

_OF_DISKS = frozenset({errno.EIO, errno.EUCLEAN, errno.EBADMSG, errno.ENXIO, errno.ESTALE})


def first_error(paths: tuple[Path, ...]) -> str:
    """The first file or directory below `paths` that the kernel cannot read, with the error; "" if there is none."""
    return next((f"{problem.filename}: {problem.strerror}" for path in paths for problem in _errors(path)), "")


def _errors(path: Path) -> Iterator[OSError]:
    found: list[OSError] = []
    for folder, _, names in os.walk(path, onerror=found.append):
        for name in names:
            try:
                _read_a_little(os.path.join(folder, name))
            except OSError as problem:
                found.append(problem)
    yield from (oserror for oserror in found if oserror.errno in _OF_DISKS)


def _read_a_little(path: str) -> None:
    """Read the first byte. Reading whole databases would take too long."""
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK | os.O_NOFOLLOW)
    try:
        os.read(descriptor, 1)
    except OSError as problem:
        problem.filename = path
        raise
    finally:
        os.close(descriptor)
