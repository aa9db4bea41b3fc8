"""The next step for an error of the operating system about a file or directory.

`run the command with sudo` helps neither root, nor on a read-only disk, nor if the server of a share is gone.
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
    """The next step for this `errno`; empty if the usual next step is right."""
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
