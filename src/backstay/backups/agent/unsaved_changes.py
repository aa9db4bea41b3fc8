"""The promise of `keep_changes`: some repository has etcd's changes up to the last run. Pure.

Only a host that runs the timer can tell an archive that has stopped from an etcd without changes. Elsewhere, that is unknown.
"""

from collections.abc import Collection, Mapping
from datetime import UTC, datetime, timedelta

from backstay.backups.archive.status_files import ArchiveReport
from backstay.errors.findings import Finding
from backstay.findings.backups import CHANGES_UNSAVED
from backstay.text.plural import enumerated
from backstay.text.times import moment_text

LONGEST_PAUSE = timedelta(hours=1)
"""A rolling reboot or upgrade ends well before."""


def last_success(report: ArchiveReport) -> datetime | None:
    """When a run of this host last knew that the repository had etcd's changes, stored by itself or by another host."""
    times = [report.until]
    if report.other_batch and report.looks and not report.is_abandoned:
        times.append(datetime.fromtimestamp(report.looks[-1][0], UTC))
    return max(filter(None, times), default=None)


def is_behind(reports: Mapping[str, ArchiveReport], now: datetime) -> bool:
    """Whether the runs of this host have had no success for too long. Only the repositories can tell whether another host has."""
    successes = filter(None, map(last_success, reports.values()))
    return bool(reports) and not any(now - time < LONGEST_PAUSE for time in successes)


def saved_until(
    in_copies: datetime | None, reports: Mapping[str, ArchiveReport], unread: Collection[str]
) -> datetime | None:
    """The last time that is known to be saved. `in_copies` is what the repositories show, except those that are `unread`."""
    times = [in_copies]
    for name, report in reports.items():
        if name in unread or report.other_batch:
            times.append(last_success(report))
    return max(filter(None, times), default=None)


def unsaved_finding(cluster: str, until: datetime, reports: Mapping[str, ArchiveReport], now: datetime) -> Finding:
    """The finding about the changes after `until`, with the reasons that the last run has noted."""
    reasons = [f"in {enumerated(names)}, {why}" for why, names in pauses(reports).items()]
    why = "; ".join(reasons) or "no run on this host has archived them"
    return CHANGES_UNSAVED.at(cluster, f"no changes have been archived since {moment_text(until, now)} UTC: {why}")


def pauses(reports: Mapping[str, ArchiveReport]) -> dict[str, list[str]]:
    """The repositories whose archive pauses, by the reason."""
    found: dict[str, list[str]] = {}
    for name, report in reports.items():
        if report.paused:
            found.setdefault(report.paused, []).append(name)
    return found
