"""Whether a path exists, what kind of file it is, and which paths match a pattern.

These functions raise `OSError` if they cannot tell. The methods of `Path` with the same names answer "no" for every error.
A database behind a missing permission, on a failing disk or on a dead mount would then seem to be gone, and backstay would act
on that. Where "no" is harmless, use `os.path`.
"""

import errno
import os
import stat
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path, PurePath

_NOTHING_THERE = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP)


def exists(path: Path) -> bool:
    """Whether there is anything at `path`. A link counts only if its target exists."""
    return _mode(path) is not None


def is_file(path: Path) -> bool:
    """Whether `path` is a regular file, or a link to one."""
    return stat.S_ISREG(_mode(path) or 0)


def is_dir(path: Path) -> bool:
    """Whether `path` is a directory, or a link to one."""
    return stat.S_ISDIR(_mode(path) or 0)


def is_symlink(path: Path) -> bool:
    """Whether `path` itself is a symbolic link."""
    return stat.S_ISLNK(_mode(path, follow_symlinks=False) or 0)


def glob(directory: Path, pattern: str) -> Iterator[Path]:
    """The paths below `directory` that match `pattern`.

    There are none in a directory that is missing, or that this user may not list. An error in a subdirectory is raised after
    the last match, so a caller that stops early does not walk the whole tree.
    """
    if is_dir(directory):
        _try_to_list(directory)
    return _matches(directory, pattern)


def _matches(directory: Path, pattern: str) -> Iterator[Path]:
    yield from directory.glob(pattern)
    for parent in PurePath(pattern).parents[:-1]:
        for subdirectory in directory.glob(f"{parent}/"):
            _try_to_list(subdirectory)


def _try_to_list(directory: Path) -> None:
    """Raise the error that `Path.glob` hides. A directory in /proc ends with its process."""
    with suppress(PermissionError, FileNotFoundError, NotADirectoryError, ProcessLookupError):
        os.listdir(directory)


def _mode(path: Path, *, follow_symlinks: bool = True) -> int | None:
    try:
        return path.stat(follow_symlinks=follow_symlinks).st_mode
    except OSError as problem:
        if problem.errno not in _NOTHING_THERE:
            raise
        return None
    except ValueError:  # no file has such a name, as one with a null byte
        return None
