"""Ends the Job of a volume with its session, even if the administrator's machine is lost.

The session is not the main process of the Job, because the output of that process would go into the logs of the cluster.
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
    """The main process: return when a session has ended, or if none begins."""
    if wait_until((root / _LOCK).exists, clock, timeout=_FIRST_CALL_SECONDS, interval=1.0):
        with (root / _LOCK).open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_SH)


@contextmanager
def hold_open(root: Path) -> Iterator[None]:
    """Keep `await_session` waiting. The file gets its name only after it is locked."""
    new = root / f"{_LOCK}.new"
    with new.open("wb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        new.rename(root / _LOCK)
        yield
