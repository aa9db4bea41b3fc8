"""Check that at least one repository has all of etcd's changes up to the last scheduled run, as `keep_changes`
requires. This module performs no I/O.

Only a host that runs the timer can distinguish a stopped archive from an idle etcd. On other hosts, the result is
unknown.
"""

from collections.abc import Collection, Mapping
from datetime import UTC, datetime, timedelta

from backstay.backups.archive.status_files import ArchiveReport
from backstay.errors.findings import Finding
from backstay.findings.backups import CHANGES_UNSAVED
from backstay.text.plural import enumerated
from backstay.text.times import moment_text

LONGEST_PAUSE = timedelta(hours=1)
"""How long archiving may be paused before it is reported as a problem. A rolling reboot or upgrade finishes well within
this time.
"""


def last_success(report: ArchiveReport) -> datetime | None:
    """Return the last time at which this host confirmed that etcd's changes had reached the repository. The changes may
    have been archived by another host.
    """
    times = [report.until]
    if report.other_batch and report.looks and not report.is_abandoned:
        times.append(datetime.fromtimestamp(report.looks[-1][0], UTC))
    return max(filter(None, times), default=None)


def is_behind(reports: Mapping[str, ArchiveReport], now: datetime) -> bool:
    """Check whether this host has not seen archiving succeed for too long. Another host may have archived the changes,
    but finding that out requires reading the repositories.
    """
    successes = filter(None, map(last_success, reports.values()))
    return bool(reports) and not any(now - time < LONGEST_PAUSE for time in successes)


def saved_until(
    in_copies: datetime | None, reports: Mapping[str, ArchiveReport], unread: Collection[str]
) -> datetime | None:
    """Return the latest time up to which etcd's changes are known to be saved.

    `in_copies` is the time according to the repositories that could be read. For those that could not (`unread`), this
    host's archive `reports` are used instead.
    """
    times = [in_copies]
    for name, report in reports.items():
        if name in unread or report.other_batch:
            times.append(last_success(report))
    return max(filter(None, times), default=None)


def unsaved_finding(cluster: str, until: datetime, reports: Mapping[str, ArchiveReport], now: datetime) -> Finding:
    """Return the finding for changes after `until` that have not been archived, including the reasons recorded by the last run."""
    reasons = [f"in {enumerated(names)}, {why}" for why, names in pauses(reports).items()]
    why = "; ".join(reasons) or "no run on this host has archived them"
    return CHANGES_UNSAVED.at(cluster, f"no changes have been archived since {moment_text(until, now)} UTC: {why}")


def pauses(reports: Mapping[str, ArchiveReport]) -> dict[str, list[str]]:
    """Return the repositories in which archiving is paused, grouped by reason."""
    found: dict[str, list[str]] = {}
    for name, report in reports.items():
        if report.paused:
            found.setdefault(report.paused, []).append(name)
    return found
