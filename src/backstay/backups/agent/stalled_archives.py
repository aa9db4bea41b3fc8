"""Detect change archives that have stopped without reporting an error, for example because the archiving process exited."""

from collections.abc import Sequence
from datetime import datetime
from functools import partial
from pathlib import Path

from backstay import errors
from backstay.backups.agent.problems import Problem, ProblemSet
from backstay.backups.agent.repository_destination import RepositoryCopy
from backstay.backups.agent.status import ARCHIVE_PAUSE
from backstay.backups.archive.status_files import present_problems, read_reports
from backstay.findings.backups import ARCHIVE_BEHIND
from backstay.runtime.workers import outcome


def stalled_archives(state: Path, cluster: str, copies: Sequence[RepositoryCopy], now: datetime) -> ProblemSet:
    """Return a problem for each change archive that has not been updated for several minutes, unless the archive
    process already reports a problem with it. `state` is this host's state directory.

    If this host has no recent progress report for a repository, the repository is queried, because another host may be
    doing the archiving.
    """
    reports = read_reports(state, cluster)
    failing = present_problems(state, cluster, now)
    found = list[Problem]()
    unchecked = list(failing)  # A running archive process sends its own alerts.
    for copy in copies:
        until = reports[copy.name].until if copy.name in reports else None
        if copy.name in failing or _is_fresh(until, now):
            continue
        end = outcome(partial(_archive_end, copy))
        if isinstance(end, errors.BackstayError):
            unchecked.append(copy.name)
        elif not _is_fresh(end, now):
            since = (
                "no changes have been archived yet"
                if end is None
                else f"the last archived change is from {end:%Y-%m-%d %H:%M} UTC"
            )
            found.append(Problem.of_finding(ARCHIVE_BEHIND.at(copy.name, since), copy.name))
    return ProblemSet.of(found, unchecked)


def _is_fresh(time: datetime | None, now: datetime) -> bool:
    return time is not None and abs(now - time) <= ARCHIVE_PAUSE


def _archive_end(copy: RepositoryCopy) -> datetime | None:
    with copy.open() as opened:
        return opened.archived()
