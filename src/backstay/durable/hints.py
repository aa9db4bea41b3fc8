"""Suggest a remedy for an OS error on a file or directory.

The default advice to use sudo does not help if the user is already root, the disk is read-only or the server of a
network share is unreachable.
"""

import errno
import os

_SHARE_IS_GONE = {
    errno.ESTALE,
    errno.ENOTCONN,
    errno.EHOSTDOWN,
    errno.EHOSTUNREACH,
    errno.ETIMEDOUT,
    errno.ECONNABORTED,
}
_REFUSED = (errno.EACCES, errno.EPERM)


def step_for(number: int | None) -> str:
    """Return the remedy for an errno value, or an empty string if the default remedy applies."""
    if number in _SHARE_IS_GONE:
        return "the connection to the network share was lost; unmount and remount the share, then run the command again"
    if number == errno.EROFS:
        return (
            "use another disk, or check `dmesg` to find out why this one is read-only; Linux remounts a file system "
            "read-only after a disk error"
        )
    if number in _REFUSED and os.geteuid() == 0:
        return (
            "access was denied to root, so sudo will not help. NFS shares often restrict root (`root_squash`); in "
            "that case, run the command as the directory's owner. Otherwise, check for SELinux denials with "
            "`ausearch -m avc`"
        )
    return ""
