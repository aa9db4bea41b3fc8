"""Timeouts for waiting until etcd responds, and for how long it must stay up before its start counts as successful.

The startup timeouts scale with the database size, because a large database on a slow disk takes minutes to read and
replicate.
"""

import contextlib
import os
from collections.abc import Callable
from pathlib import Path

from backstay import errors
from backstay.runtime.clock import Clock
from backstay.runtime.wait import retry, wait_until

WITHOUT_LEADER = (errors.DeadlineExceeded, errors.ClusterUnavailable)
"""The errors that a member returns if it cannot reach a majority of the members."""

ELECTION_SECONDS = 10.0
"""How long to wait for a leader election: ten times etcd's default election timeout."""

LASTING_SECONDS = 3.0
"""How long etcd must stay up to be considered stable. A crash-looping etcd exits sooner than this."""

_READ_ATTEMPTS = 5
_POLL_SECONDS = 0.2
_CHECK_SECONDS = 0.05

SLOWEST_BYTES_PER_SECOND = 20 << 20
"""The lowest expected disk read rate, used to scale the startup timeout. etcd reads its whole database before serving
any requests.
"""


def seconds_to_start(data_directory: Path, least: float) -> float:
    """Return the startup timeout for etcd: `least` seconds plus an allowance for the size of the database in `data_directory`."""
    size = 0
    with contextlib.suppress(OSError):
        size = (data_directory / "member" / "snap" / "db").stat().st_size
    return least + size / SLOWEST_BYTES_PER_SECOND


def newest_write(directory: Path) -> int:
    """Return the latest modification time under `directory` in nanoseconds, tolerating files that disappear while etcd
    is replicating.
    """
    newest = 0
    for parent, folders, files in os.walk(directory):  # `os.walk` skips directories that have disappeared.
        for name in (*folders, *files):
            with contextlib.suppress(OSError):
                newest = max(newest, Path(parent, name).stat().st_mtime_ns)
    return newest


def lasts(is_so: Callable[[], bool], clock: Clock, seconds: float | None = None) -> bool:
    """Check whether a condition stays true for the given number of seconds (by default, `LASTING_SECONDS`).

    A single check is not enough, because even a crash-looping etcd runs briefly after each restart.
    """
    return not wait_until(lambda: not is_so(), clock, timeout=seconds or LASTING_SECONDS, interval=_CHECK_SECONDS)


def between_starts[T](read: Callable[[], T], clock: Clock) -> T:
    """Call `read`, retrying if etcd interferes. A crash-looping etcd locks and modifies its files on every start."""
    for _ in range(_READ_ATTEMPTS - 1):
        with contextlib.suppress(errors.DirectoryInUse, errors.SourceChanged):
            return read()
        clock.sleep(_POLL_SECONDS)
    return read()


def after_election[T](ask: Callable[[], T], clock: Clock) -> T:
    """Make a request that requires quorum by calling `ask`, and retry it while the members are electing a new leader."""
    return retry(ask, clock, on=WITHOUT_LEADER, timeout=ELECTION_SECONDS, interval=_POLL_SECONDS)
