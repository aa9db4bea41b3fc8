"""How long to wait until an etcd answers, and how long an etcd must run before its start counts as successful.

A large store on a slow disk takes minutes to read and to copy, so fixed timeouts would be too short.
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
"""Ten times as long as etcd waits before it elects another leader."""

LASTING_SECONDS = 3.0
"""An etcd that fails right after each start runs for a shorter time than this."""

_READ_ATTEMPTS = 5
_POLL_SECONDS = 0.2
_CHECK_SECONDS = 0.05

SLOWEST_BYTES_PER_SECOND = 20 << 20
"""etcd reads its whole database before it answers any request. No disk is expected to be slower than this."""


def seconds_to_start(data_directory: Path, least: float) -> float:
    """`least` for an empty store, and more for a large database in `data_directory`."""
    size = 0
    with contextlib.suppress(OSError):
        size = (data_directory / "member" / "snap" / "db").stat().st_size
    return least + size / SLOWEST_BYTES_PER_SECOND


def newest_write(directory: Path) -> int:
    """The time of the newest change below `directory`. Files may appear and disappear while etcd copies."""
    newest = 0
    for parent, folders, files in os.walk(
        directory
    ):  # unlike `Path.rglob`, this skips a directory that has disappeared
        for name in (*folders, *files):
            with contextlib.suppress(OSError):
                newest = max(newest, Path(parent, name).stat().st_mtime_ns)
    return newest


def lasts(is_so: Callable[[], bool], clock: Clock, seconds: float | None = None) -> bool:
    """Whether `is_so` stays true for these `seconds`, by default `LASTING_SECONDS`.

    One check is not enough, because a failing etcd also runs for a moment.
    """
    return not wait_until(lambda: not is_so(), clock, timeout=seconds or LASTING_SECONDS, interval=_CHECK_SECONDS)


def between_starts[T](read: Callable[[], T], clock: Clock) -> T:
    """The result of `read`, which is repeated if etcd interferes: a failing etcd locks and writes its files at each start."""
    for _ in range(_READ_ATTEMPTS - 1):
        with contextlib.suppress(errors.DirectoryInUse, errors.SourceChanged):
            return read()
        clock.sleep(_POLL_SECONDS)
    return read()


def after_election[T](ask: Callable[[], T], clock: Clock) -> T:
    """The result of `ask`, which needs a majority. If the leader has just failed, wait until the members elect a new leader."""
    return retry(ask, clock, on=WITHOUT_LEADER, timeout=ELECTION_SECONDS, interval=_POLL_SECONDS)
