"""Opens the follower of one cluster, with its spool and its sender. Only one follower of a cluster can work on a host."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path

from backstay.clock import Clock
from backstay.durable import translated
from backstay.etcd.connection import ConnectionOptions
from backstay.jobs.archive.following import Follower, Pace
from backstay.jobs.archive.members import Members
from backstay.jobs.archive.roots import archive_directory
from backstay.jobs.archive.sending import Sender
from backstay.jobs.archive.spool import MOST_BYTES, Spool
from backstay.jobs.archive.tail import Cutter
from backstay.jobs.automation.journal import lock_file
from backstay.jobs.backup.state import WriterState
from backstay.repository.repository import Entropy, Repository


@contextmanager
def opened_follower(
    repository: Repository,
    state: WriterState,
    cluster: str,
    options: ConnectionOptions | Members,
    make_backup: Callable[[str], None],
    *,
    clock: Clock,
    entropy: Entropy,
    spill: Path,
    pace: Pace | None = None,
    most_bytes: int = MOST_BYTES,
) -> Iterator[Follower]:
    """The follower of `cluster`. `state` must exist. See `Follower` for `make_backup`. The spool holds at most `most_bytes`.

    `options` may be open `Members`, whose watch then outlives this follower.

    Raises `RUN_AT_WORK` if another process follows the cluster, and the errors of the state directory.
    """
    directory = archive_directory(state.directory, cluster)
    with translated(directory):
        directory.mkdir(mode=0o700, exist_ok=True)
    descriptor = lock_file(directory / "lock")
    try:
        spool = Spool(directory, repository)
        pace = pace or Pace()
        with (
            nullcontext(options) if isinstance(options, Members) else Members(options, clock, pace) as members,
            Sender(repository, spool, retry_seconds=5 * pace.retry, check_seconds=pace.cut) as sender,
        ):
            cutter = Cutter(
                repository, state, spool, sender, clock=clock, entropy=entropy, spill=spill, cut_bytes=pace.cut_bytes
            )
            yield Follower(members, spool, sender, cutter, make_backup, clock=clock, pace=pace, most_bytes=most_bytes)
    finally:
        if descriptor is not None:
            os.close(descriptor)
