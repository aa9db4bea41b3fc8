"""`backstay run` as a service: it checks every minute, and keeps the archives, until it gets SIGTERM."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Protocol

from backstay import errors
from backstay.backups.agent.journal import RunJournal
from backstay.cli.commands.run.archive_threads import Archives
from backstay.cli.options.shared import chosen_file
from backstay.cli.output.reporter import Reporting
from backstay.config.parser import load
from backstay.durable import LocalDisk
from backstay.resolve.repositories import Access
from backstay.resolve.repository_names import named_cluster
from backstay.runtime.clock import Clock
from backstay.runtime.workers import unexpected

_LOOK_SECONDS = 60.0


class Check(Protocol):
    """Checks the cluster once, and returns the exit status."""

    def __call__(self, *, tells_idle: bool, archives: Archives) -> int: ...


def serve(check: Check, cluster: str, access: Access, reporting: Reporting, clock: Clock, scale: float) -> None:
    """Call `check` every minute. Raises `RUN_AT_WORK`, and the errors of the first check."""
    try:
        with _only_one(cluster, access), Archives(reporting, clock, scale=scale) as archives:
            check(tells_idle=True, archives=archives)
            while True:
                clock.sleep(_LOOK_SECONDS / scale)
                try:
                    check(tells_idle=False, archives=archives)
                except Exception as defect:  # any error: the command must survive one failed check
                    problem = defect if isinstance(defect, errors.BackstayError) else unexpected(defect)
                    reporting.warn(
                        f"this run failed, and backstay tries again in a minute: {problem}", code=problem.kind.code
                    )
    except KeyboardInterrupt as interruption:
        # SIGTERM arrives as an interruption with the name of the signal. It is the usual end of a service, and not an error.
        if str(interruption) != "SIGTERM":
            raise
        reporting.note("stopped by SIGTERM")


@contextmanager
def _only_one(cluster: str, access: Access) -> Iterator[None]:
    """Let one process on this host stay and make the backups: cron would start one more each time. Raises `RUN_AT_WORK`."""
    file = chosen_file(access.config)
    configuration = load(file)
    configured = named_cluster(configuration, cluster, file)
    journal = RunJournal(access.of(configuration).state_directory, configured.name, LocalDisk())
    with journal.lock_service(file, is_maintainer=access.is_given):
        yield
