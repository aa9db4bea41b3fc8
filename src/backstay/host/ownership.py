"""Gives a restored tree to the user that etcd runs as. This is safe even if that user tries to replace files at the same time.

The top directory changes its owner last: as long as it belongs to root, no other user can enter the tree. With SELinux, the tree
also gets the label of the old data. Without this label, the container of etcd could not read the tree.
"""

import contextlib
import os
from pathlib import Path

from backstay.durable import translated
from backstay.host.discovery import discover
from backstay.runtime import machine
lazy from backstay.host.accounts import ids_of

_LABEL = "security.selinux"


def label_of(path: Path) -> str:
    """The label that SELinux has given `path`; "" where there is none."""
    with contextlib.suppress(OSError, UnicodeDecodeError):
        return os.getxattr(path, _LABEL).rstrip(b"\0").decode("ascii")
    return ""


def owner_of_restored(directory: Path) -> tuple[int, int] | None:
    """The owner for a data directory that root makes; None if root should own it.

    The owner is the user of the etcd that is configured to use the directory, else the owner of the parent directory.
    """
    if os.geteuid() != 0:
        return None
    absolute = directory.absolute()
    user = next(
        (
            installation
            for installation in discover(machine.root()).found
            if installation.data_dir == absolute and installation.user
        ),
        None,
    )
    if user is not None and (ids := ids_of(Path("/"), user.user, user.group)) is not None:
        return ids if ids[0] else None
    status = absolute.parent.stat()
    return (status.st_uid, status.st_gid) if status.st_uid else None


def give_restored(directory: Path, *paths: Path | None) -> None:
    """Give `paths`, which were restored, to the owner for the data directory `directory`. Raises `TargetUnwritable`."""
    owner = owner_of_restored(directory)
    for path in paths:
        if owner is not None and path is not None:
            with translated(path):
                give_tree(path, *owner)


def give_tree(root: Path, user: int, group: int, *, mode: int | None = None, label: str = "") -> None:
    """If this process runs as root, give the tree to `user` and `group`, and set its SELinux `label`.

    Then set the `mode` of the top directory. Raises `OSError`.
    """
    held = os.open(root, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC)
    try:
        if os.geteuid() == 0 == os.fstat(held).st_uid:  # otherwise, an earlier run has already changed the owner
            for _, folders, files, dir_fd in os.fwalk(".", topdown=False, dir_fd=held):
                for name in (*folders, *files):
                    _label(f"/proc/self/fd/{dir_fd}/{name}", label)
                    os.chown(name, user, group, dir_fd=dir_fd, follow_symlinks=False)
            _label(f"/proc/self/fd/{held}/.", label)
            os.fchown(held, user, group)
        if mode is not None:
            os.fchmod(held, mode)
    finally:
        os.close(held)


def _label(path: str, label: str) -> None:
    """Set the label. Errors are ignored, because some file systems have no labels."""
    if label:
        with contextlib.suppress(OSError):
            os.setxattr(path, _LABEL, label.encode("ascii") + b"\0", follow_symlinks=False)
