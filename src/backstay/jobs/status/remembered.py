"""Finds problems with the destinations that this host has backed up to without a backstay.toml. Used by `doctor`."""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from pathlib import Path

from backstay import errors
from backstay.backups.agent.status import ClusterStatus, judge
from backstay.errors.findings import Finding, Severity
from backstay.errors.suggest import advice
from backstay.findings.backups import COPY_UNREACHABLE
from backstay.history.last_backups import LastBackup
from backstay.host import Host
from backstay.host.silent_mounts import is_below
from backstay.jobs.status.plain import read_plain_status
from backstay.jobs.status.repository import read_status, unconfigured_copy
from backstay.repository.object_names import DESCRIPTION
from backstay.resolve.repositories import Access
from backstay.runtime import file_status
from backstay.runtime.clock import SystemClock
from backstay.runtime.workers import outcome
from backstay.telemetry import SilentReporter


def remembered_problems(last_backups: Iterable[LastBackup], access: Access, host: Host) -> tuple[Finding, ...]:
    """Check the destinations that the backups in `last_backups` were written to, and return the problems that `status`
    would report. Remote destinations are not checked; an informational finding is returned for them instead.
    """
    return tuple(finding for last in last_backups for finding in _current_problems(last, access, host))


def _current_problems(last: LastBackup, access: Access, host: Host) -> Iterator[Finding]:
    folder = Path(last.location.removeprefix("file://"))
    # Only local directories can be checked, because the options and credentials for remote storage are not recorded.
    if not folder.is_absolute():
        check = advice("check it with `backstay status REPO`, or add it to backstay.toml")
        finding = COPY_UNREACHABLE.at(
            last.location,
            "this location was not checked because it is not configured in any backstay.toml",
            remedy=check,
        )
        yield replace(finding, severity=Severity.NOTE)
        return
    statuses = outcome(lambda: _read(folder, last.cluster, access, host))
    if isinstance(statuses, errors.BackstayError):
        statuses = [judge(last.cluster, None, [unconfigured_copy(str(folder), statuses)], SystemClock().now())]
    forget = (
        "mount the backup location; if you no longer use that location, delete the directory "
        f"{last.path.parent if last.path else ''}"
    )
    for finding in (finding for status in statuses for finding in status.problems):
        yield replace(finding, remedy=forget) if finding.code == COPY_UNREACHABLE.code else finding


def _read(folder: Path, cluster: str, access: Access, host: Host) -> list[ClusterStatus]:
    if is_below(folder, host.silent_mounts()):
        raise errors.StorageUnreachable("its file server is not responding")
    statuses = []
    if file_status.exists(folder / DESCRIPTION):
        statuses = read_status(str(folder), cluster, access, SilentReporter()).clusters
    elif file_status.is_dir(folder):
        statuses = read_plain_status(str(folder), cluster, access)
    if not statuses:
        raise errors.SourceNotFound("the backups that this host stored there are missing")
    return statuses
