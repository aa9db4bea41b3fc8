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
        return "the connection to the share is lost: unmount the share and mount it again, then repeat the command"
    if number == errno.EROFS:
        return (
            "use another disk, or find out with `dmesg` why this one is read-only: Linux makes it so after a disk error"
        )
    if number in _REFUSED and os.geteuid() == 0:
        return (
            "root was refused, so sudo does not help. On an NFS share, root often has no rights (`root_squash`): run the command "
            "as the owner of the directory. Elsewhere, SELinux may refuse: `ausearch -m avc` shows that"
        )
    return ""
