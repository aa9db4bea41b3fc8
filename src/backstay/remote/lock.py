"""Locks that prevent a second administrator from operating on a host while a --hosts command is using it.

    /var/lib/backstay/hosts/administrator   locked while the command is connected; records who runs it and its current step
    /var/lib/backstay/hosts/session         locked until the last call finishes, even if the connection was lost

The kernel releases both locks when their process exits, so stale locks never have to be removed manually.
"""

import contextlib
import fcntl
import os
from contextlib import ExitStack
from pathlib import Path

from backstay.durable import make_directories, translated
from backstay.host.control_plane import is_locked
from backstay.recover.lock import ADMINISTRATOR, HOSTS_DIRECTORY, other_administrator
from backstay.remote.session import Session
from backstay.runtime.wait import retry

DIRECTORY = HOSTS_DIRECTORY
_SESSION = "session"
_RELEASE_SECONDS = 3.0
"""How long to wait for the lock, because the host may not notice that the previous connection has closed until after
the next one opens.
"""


def lock_host(session: Session, administrator: str) -> None:
    """Acquire the administrator and session locks on the remote host. Raises `RecoveryUnfinished` if another command is
    connected.
    """
    directory = session.host.path(DIRECTORY)
    with translated(directory):
        make_directories(session.disk, directory, 0o700)
    first = _open(session.host.path(ADMINISTRATOR), session.while_connected)
    try:
        retry(
            lambda: fcntl.flock(first, fcntl.LOCK_EX | fcntl.LOCK_NB),
            session.clock,
            on=(BlockingIOError,),
            timeout=_RELEASE_SECONDS,
        )
    except BlockingIOError:
        raise other_administrator(session.host) from None
    announce(session, administrator)
    if is_locked(directory / _SESSION):
        session.watch().begin("waiting for the interrupted command to finish its current step", None)
    fcntl.flock(_open(directory / _SESSION, session.until_exit), fcntl.LOCK_EX)


def announce(session: Session, text: str) -> None:
    """Write `text` to the remote host's lock file, to be shown to anyone who fails to acquire the lock."""
    with contextlib.suppress(OSError):
        session.host.path(ADMINISTRATOR).write_text(text, errors="replace")


def _open(path: Path, lifetime: ExitStack) -> int:
    with translated(path):
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    lifetime.callback(os.close, descriptor)
    return descriptor
