"""Lets only one command change this host at a time: a recovery, a repair, or a command with --hosts or --statefulset.

The kernel ends a lock with its process, so nobody ever has to break one.
"""

import contextlib
import fcntl
import os
from collections.abc import Iterator
from pathlib import Path

from backstay import errors
from backstay.durable import Disk, make_directories, translated
from backstay.durable.pacing import full_speed
from backstay.durable.room import using_reserve
from backstay.durable.state_directory import CLUSTER_JOURNALS
from backstay.host import Host
from backstay.host.control_plane import is_locked
from backstay.recover.journal_lines import DIRECTORY, MODE

HOSTS_DIRECTORY = CLUSTER_JOURNALS
ADMINISTRATOR = f"{HOSTS_DIRECTORY}/administrator"
"""Locked while a command for several hosts is connected. It says who runs that command, and what it is doing."""


@contextlib.contextmanager
def exclusive(host: Host, disk: Disk, *, has_driver: bool = False) -> Iterator[Path]:
    """Lock the directory of this host's recoveries, and yield it. Raises `RecoveryUnfinished` if another command works here.

    Only a confirmed recovery or repair takes this lock, so its writes yield to no etcd.
    With `has_driver`, the caller is a part of the command that holds `ADMINISTRATOR`.
    """
    directory = host.path(DIRECTORY)
    with translated(directory):
        make_directories(disk, directory, MODE)
        descriptor = os.open(directory / "lock", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise errors.RecoveryUnfinished(
                "another recovery or repair is running on this host",
                where=str(directory),
                next_step="wait for it to finish, then rerun the command",
            ) from None
        if not has_driver:
            refuse_other_administrator(host)
        with using_reserve(), full_speed():
            yield directory
    finally:
        os.close(descriptor)


def refuse_other_administrator(host: Host) -> None:
    """Raise `RecoveryUnfinished` while a command for several hosts works on this one."""
    if is_locked(host.path(ADMINISTRATOR)):
        raise other_administrator(host)


def other_administrator(host: Host) -> errors.BackstayError:
    """The error for whoever finds `ADMINISTRATOR` locked."""
    return errors.RecoveryUnfinished(
        "another command with --hosts or --statefulset is operating on this host",
        why=host.path(ADMINISTRATOR).read_text(errors="replace"),
        next_step="wait for that command to finish. If the machine running it has failed, the lock on this host is "
        "released within a minute",
    )
