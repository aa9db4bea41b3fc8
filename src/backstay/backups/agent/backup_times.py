"""Provide the start times of recent backups, so that health checks can distinguish backups from snapshots taken for the
change archive.
"""

from pathlib import Path

from backstay.backups.agent.journal import RunJournal
from backstay.backups.archive.status_files import read_reports
from backstay.durable import LocalDisk


def backup_times(state: Path, cluster: str) -> tuple[float, ...] | None:
    """Return the start times of the backups known to this host, including those taken by other hosts.

    Health checks use these times to distinguish backups from snapshots taken for the change archive. If this host does
    not know of an archive, there is nothing to distinguish, and the result is None.
    """
    reports = read_reports(state, cluster).values()
    if not reports:
        return None
    copies = RunJournal(state, cluster, LocalDisk()).load().copies.values()
    times = {run.started for copy in copies for run in copy.runs}
    times.update(time for report in reports for time in report.restarts)
    return tuple(sorted(time.timestamp() for time in times))
