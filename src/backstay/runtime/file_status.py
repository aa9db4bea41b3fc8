"""Check whether paths exist, determine their file type and match glob patterns without hiding I/O errors.

The checks raise `OSError` if the result cannot be determined, whereas the corresponding `Path` methods return False on
any error. With those methods, a database would appear to have been deleted after a permission error, a disk failure or
a dead mount, and backstay would act on that. Use `os.path` where a false negative is harmless.
"""

import errno
import os
import stat
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path, PurePath

_NOTHING_THERE = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP)


def exists(path: Path) -> bool:
    """Check whether `path` exists. A symbolic link exists only if its target does."""
    return _mode(path) is not None


def is_file(path: Path) -> bool:
    """Check whether `path` is a regular file or a symbolic link to one."""
    return stat.S_ISREG(_mode(path) or 0)


def is_dir(path: Path) -> bool:
    """Check whether `path` is a directory or a symbolic link to one."""
    return stat.S_ISDIR(_mode(path) or 0)


def is_symlink(path: Path) -> bool:
    """Check whether `path` is a symbolic link."""
    return stat.S_ISLNK(_mode(path, follow_symlinks=False) or 0)


def glob(directory: Path, pattern: str) -> Iterator[Path]:
    """Yield the paths under `directory` that match `pattern`.

    A directory that is missing or that the user may not list has no matches. An error in a subdirectory is raised after
    the last match, so that a caller that stops early does not walk the whole tree.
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
    """List a directory to raise the I/O errors that `Path.glob` would suppress. Permission errors and missing
    directories, such as those in /proc, are ignored.
    """
    with suppress(PermissionError, FileNotFoundError, NotADirectoryError, ProcessLookupError):
        os.listdir(directory)


def _mode(path: Path, *, follow_symlinks: bool = True) -> int | None:
    try:
        return path.stat(follow_symlinks=follow_symlinks).st_mode
    except OSError as problem:
        if problem.errno not in _NOTHING_THERE:
            raise
        return None
    except ValueError:  # The path is invalid, for example because it contains a null byte.
        return None
