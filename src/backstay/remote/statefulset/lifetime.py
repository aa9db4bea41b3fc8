"""Ends the Kubernetes Job that accesses a volume when backstay's session in that Job ends, even if the administrator's
machine has failed.

The Job's main process only waits for the session to end. The session runs as a separate process, because the output of
the main process is written to the cluster's logs.
"""

import fcntl
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from backstay.runtime.clock import Clock
from backstay.runtime.wait import wait_until

_LOCK = "var/lib/backstay/session"
_FIRST_CALL_SECONDS = 600.0


def await_session(clock: Clock, root: Path = Path("/")) -> None:
    """Block until a session has ended, or until the timeout if none starts. This runs as the Job's main process."""
    if wait_until((root / _LOCK).exists, clock, timeout=_FIRST_CALL_SECONDS, interval=1.0):
        with (root / _LOCK).open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_SH)


@contextmanager
def hold_open(root: Path) -> Iterator[None]:
    """Hold the lock that keeps `await_session` waiting. The file is locked before it is renamed into place to avoid a race."""
    new = root / f"{_LOCK}.new"
    with new.open("wb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        new.rename(root / _LOCK)
        yield
