"""A replaced file keeps the links to it, its owner, its mode, its ACL and its security label.

A new file gets the name by a rename, so that a crash leaves the old or the new content. Without this module, a service with its own
user could not read a file that root has changed, and a link into a secrets mount would become a file outside of it.
"""

import contextlib
import errno
import os
import stat
from pathlib import Path

from backstay import errors
from backstay.runtime import file_status

_MOST_LINKS = 40
_ATTRIBUTES = ("system.posix_acl_access", "security.selinux")
_SHARED_DIRECTORY = stat.S_ISVTX | stat.S_IWOTH


def replaced_file(path: Path) -> Path:
    """The file that gets the new content of `path`: `path` itself, or where its links lead.

    Raises `OSError`, and `TargetUnwritable` for a link that would let another user choose which file this process overwrites.
    """
    if not file_status.is_symlink(path):
        return path
    status, file = path.stat(), path
    if not stat.S_ISREG(status.st_mode):
        raise errors.TargetUnwritable(f"the symbolic link `{path}` does not point to a regular file", where=str(path))
    for _ in range(_MOST_LINKS):
        if not file_status.is_symlink(file):
            return file
        if file.lstat().st_uid not in (0, os.geteuid(), status.st_uid):
            raise errors.TargetUnwritable(
                f"refusing to write through the symbolic link `{file}`",
                where=str(path),
                why="the link and its target have different owners",
                next_step=f"if the link is correct, specify `{path.resolve()}` instead",
            )
        file = file.parent / file.readlink()
    raise OSError(errno.ELOOP, os.strerror(errno.ELOOP))


def copy_access(old: Path, descriptor: int) -> bool:
    """Give the new file `descriptor` the owner, group and permissions of `old`, if that exists.

    Returns False if this process may not; then the new file keeps its own. It also keeps them in a directory such as /tmp, where
    any user could have created `old` to get at the new content. Raises `OSError`.
    """
    try:
        status = old.lstat()
    except FileNotFoundError:
        return True
    directory, new = old.parent.stat(), os.fstat(descriptor)
    is_shared = directory.st_mode & _SHARED_DIRECTORY == _SHARED_DIRECTORY
    if not stat.S_ISREG(status.st_mode) or (is_shared and status.st_uid not in (directory.st_uid, os.geteuid())):
        return False
    is_kept = True
    try:
        if (new.st_uid, new.st_gid) != (status.st_uid, status.st_gid):
            os.fchown(descriptor, status.st_uid, status.st_gid)
    except OSError as problem:
        if problem.errno not in (errno.EPERM, errno.EINVAL, errno.ENOTSUP):
            raise
        is_kept = False
    if is_kept and new.st_mode != status.st_mode:
        os.fchmod(descriptor, stat.S_IMODE(status.st_mode))
    for name in _ATTRIBUTES if is_kept and hasattr(os, "getxattr") else ():
        with contextlib.suppress(OSError):  # most files have neither, and many file systems support neither
            os.setxattr(descriptor, name, os.getxattr(old, name))
    return is_kept
