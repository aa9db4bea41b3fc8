"""The error for a certificate or key of a client that cannot be read. Both discovery and the connection report it."""

import grp
from pathlib import Path

from backstay import errors


def unreadable(path: str, problem: OSError, *, flag: str = "") -> errors.BackstayError:
    """`CredentialsUnreadable` for `path`. The next step suggests sudo, or the group that may read the file."""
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
    """The name of the group that may read `path`; empty if there is none or it is unknown."""
    try:
        status = path.stat()
        if not status.st_mode & 0o040:
            return ""
        return grp.getgrgid(status.st_gid).gr_name
    except OSError, KeyError:  # a parent directory is unreadable, or the group has no name
        return ""
