"""Locks that allow only one command at a time to modify this host: a recovery, a repair or a command run with --hosts
or --statefulset.

The kernel releases a lock when its process exits, so stale locks never have to be removed manually.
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
"""The file that is locked while a multi-host command is connected to this host. It records who is running the command
and what it is doing.
"""


@contextlib.contextmanager
def exclusive(host: Host, disk: Disk, *, has_driver: bool = False) -> Iterator[Path]:
    """Lock this host's recovery directory and yield its path. Raises `RecoveryUnfinished` if another command is
    operating on the host.

    backstay normally throttles its disk writes to protect etcd. Throttling is off while the lock is held, because the
    lock is taken only for a recovery or repair that the operator has confirmed.

    A multi-host command holds a separate lock (`ADMINISTRATOR`), which normally blocks this one. Set `has_driver` if
    the caller is running on behalf of that command.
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
    """Raise `RecoveryUnfinished` if a multi-host command is operating on this host."""
    if is_locked(host.path(ADMINISTRATOR)):
        raise other_administrator(host)


def other_administrator(host: Host) -> errors.BackstayError:
    """Return the error to raise when another multi-host command holds the `ADMINISTRATOR` lock."""
    return errors.RecoveryUnfinished(
        "another command with --hosts or --statefulset is operating on this host",
        why=host.path(ADMINISTRATOR).read_text(errors="replace"),
        next_step="wait for that command to finish. If the machine running it has failed, the lock on this host is "
        "released within a minute",
    )
