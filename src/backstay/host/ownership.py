"""Changes the owner of a restored directory tree to the user that etcd runs as.

This is safe even if that user tries to replace files concurrently: the top directory is changed last, and no other user
can enter the tree while root owns it. With SELinux, the tree also receives the label of the old data, because the etcd
container could not read it otherwise.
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
    """Return the SELinux label of `path`, or "" if it has none."""
    with contextlib.suppress(OSError, UnicodeDecodeError):
        return os.getxattr(path, _LABEL).rstrip(b"\0").decode("ascii")
    return ""


def owner_of_restored(directory: Path) -> tuple[int, int] | None:
    """Return the UID and GID that should own a data directory created by root, or None if no change of owner is needed.

    The owner is the user of the etcd installation that is configured to use the directory, falling back to the owner of
    the parent directory.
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
    """Change the owner of the restored `paths` to the user who should own the data directory. Raises `TargetUnwritable`
    on failure.
    """
    owner = owner_of_restored(directory)
    for path in paths:
        if owner is not None and path is not None:
            with translated(path):
                give_tree(path, *owner)


def give_tree(root: Path, user: int, group: int, *, mode: int | None = None, label: str = "") -> None:
    """Recursively set the owner, group and SELinux label of a directory tree. This is skipped unless the process runs
    as root and root still owns the tree.

    `mode`, if given, is always applied to the top directory. Raises `OSError` on failure.
    """
    held = os.open(root, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC)
    try:
        # If root no longer owns the directory, an earlier attempt has already changed the owner.
        if os.geteuid() == 0 == os.fstat(held).st_uid:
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
    """Set the SELinux label, ignoring errors because some file systems do not support labels."""
    if label:
        with contextlib.suppress(OSError):
            os.setxattr(path, _LABEL, label.encode("ascii") + b"\0", follow_symlinks=False)
