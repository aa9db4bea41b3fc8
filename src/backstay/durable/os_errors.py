"""Convert write failures, such as existing targets and OS errors, to backstay errors."""

import contextlib
import errno
import os
from collections.abc import Iterator
from pathlib import Path

from backstay import errors
from backstay.durable.hints import step_for
from backstay.errors.suggest import ROUTINE, suggest
from backstay.runtime import file_status
from backstay.runtime.out_of_memory import is_out_of_memory, memory_error
from backstay.text.values import size_text


class RoomRefusedError(OSError):
    """An error indicating that the remaining disk space or memory is reserved for other processes. Callers handle it
    like a full disk.
    """


def refuse_occupied(target: Path) -> None:
    """Raise `TargetExists` unless `target` is absent or an empty directory."""
    if not os.path.lexists(target):
        return
    if not file_status.is_dir(target) or file_status.is_symlink(target):
        raise errors.TargetExists(
            f"`{target}` must be a directory, but is a file or a symbolic link", where=str(target)
        )
    if names := sorted(path.name for path in target.iterdir()):
        more = f" and {len(names) - 1} more" if len(names) > 1 else ""
        raise errors.TargetExists(
            f"`{target}` exists and is not an empty directory: it contains {names[0]}{more}", where=str(target)
        )


@contextlib.contextmanager
def translated(target: Path, *, needed_bytes: int = 0) -> Iterator[None]:
    """Convert an `OSError` raised while writing `target` to a backstay error. `needed_bytes` is the minimum space that
    `target` requires.
    """
    try:
        yield
    except OSError as problem:
        raise target_error(problem, target, needed_bytes=needed_bytes) from problem


def missing_directory(target: Path) -> errors.BackstayError:
    """Return the error for a target whose parent directory does not exist."""
    return errors.TargetUnwritable(
        f"cannot write `{target}`",
        where=str(target.parent),
        why=f"the directory `{target.parent}` does not exist",
        next_step=f"create the directory first: `{suggest(ROUTINE, 'mkdir -p {}', target.parent)}`",
    )


def target_error(problem: OSError, target: Path, *, needed_bytes: int = 0) -> errors.BackstayError:
    """Return the backstay error for an `OSError` raised while writing `target`. If the disk is full, the message
    includes `needed_bytes`.
    """
    if is_out_of_memory(problem):
        return memory_error()
    why = problem.strerror or str(problem)
    where, step = str(problem.filename or target), step_for(problem.errno)
    if isinstance(problem, RoomRefusedError):
        step = (
            "free up space on this disk or use another disk. To store temporary files elsewhere, set TMPDIR or "
            "`scratch_dir` in backstay.toml"
        )
        return errors.TargetFull(f"not enough free space for `{target}`", where=where, why=why, next_step=step)
    if problem.errno in (errno.ENOSPC, errno.EDQUOT):
        why += f"; at least {size_text(needed_bytes)} is required" if needed_bytes else ""
        return errors.TargetFull(f"cannot write `{target}`: no space left", where=where, why=why)
    if problem.errno in (errno.EEXIST, errno.ENOTEMPTY):
        return errors.TargetExists(f"`{target}` exists", where=where, why=why)
    if problem.errno == errno.ENOENT and not file_status.is_dir(target.absolute().parent):
        return missing_directory(target)
    if problem.errno in (errno.EACCES, errno.EPERM, errno.EROFS, errno.ENOENT, errno.ENOTDIR):
        return errors.TargetUnwritable(f"cannot write `{target}`", where=where, why=why, next_step=step)
    return errors.InputOutput(f"cannot write `{target}`", where=where, why=why, next_step=step)
