"""Preserve the symlinks, owner, mode, ACL and security label of a file that is replaced.

Files are replaced by renaming, so that a crash leaves either the old or the new content. Without this module, a service
that runs as its own user could not read a file that root has changed, and a symlink into a secrets mount would be
replaced by a regular file outside that mount.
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
    """Return the file to replace when writing to `path`. If `path` is a symlink, this is its final target.

    Raises `TargetUnwritable` if the target is not a regular file, or if another user could use the symlink to make this
    process overwrite a file of their choice. Raises `OSError` for file system errors.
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
    """Copy the owner, group and permissions of the file `old`, if it exists, to the new file that is open as
    `descriptor`.

    Return False and leave the new file unchanged in these cases:

    * This process cannot set the owner or group.
    * `old` is not a regular file.
    * `old` is in a shared directory such as /tmp and belongs to neither this user nor the directory's owner. Its owner
      could have created it to gain access to the new content.

    Raises `OSError` for other failures.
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
        # Most files have no ACL or SELinux label, and many file systems do not support them.
        with contextlib.suppress(OSError):
            os.setxattr(descriptor, name, os.getxattr(old, name))
    return is_kept
