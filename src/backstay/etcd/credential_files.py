"""Build the error for an unreadable client certificate or key. Both discovery and the connection code use it."""

import grp
from pathlib import Path

from backstay import errors


def unreadable(path: str, problem: OSError, *, flag: str = "") -> errors.BackstayError:
    """Return a `CredentialsUnreadable` error for `path`. If permission was denied, the error suggests using sudo or a
    group that can read the file.
    """
    what = f"cannot read `{path}`" + (f" ({flag})" if flag else "")
    why = problem.strerror or str(problem)
    if isinstance(problem, PermissionError):
        group = _readable_by_group(Path(path))
        step = "run the command with sudo" + (f", or as a member of the group `{group}`" if group else "")
    elif isinstance(problem, FileNotFoundError):
        step = "check the path"
    else:
        step = ""
    return errors.CredentialsUnreadable(what, where=path, why=why, next_step=step)


def _readable_by_group(path: Path) -> str:
    """Return the name of the group that can read `path`, or an empty string if there is none or it is unknown."""
    try:
        status = path.stat()
        if not status.st_mode & 0o040:
            return ""
        return grp.getgrgid(status.st_gid).gr_name
    except OSError, KeyError:  # A parent directory is unreadable, or the group has no name.
        return ""
