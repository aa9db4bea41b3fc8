"""Summarise a cluster's backup status in a few words, for cluster lists in the terminal, the console and reports."""

from collections.abc import Sequence
from datetime import datetime

from backstay import errors
from backstay.backups.agent.status import ClusterStatus
from backstay.findings.backup_contents import (
    BACKUP_DIVERGED,
    BACKUP_INCOMPLETE,
    BACKUP_UNCOMPARED,
    BACKUP_UNREADABLE,
    HISTORY_BREAK,
    SNAPSHOT_STALE,
)
from backstay.findings.backups import (
    ARCHIVE_BEHIND,
    ARCHIVE_FAILING,
    ARCHIVE_GAP,
    ATTEMPT_FAILED,
    BACKUP_IN_FUTURE,
    CHANGES_UNSAVED,
    COPY_BEHIND,
    COPY_TAMPERED,
    DELETION_OVERDUE,
    DRILL_FAILED,
    DRILL_OVERDUE,
    NOTHING_SAVED,
    POINTS_DISPUTED,
    RPO_BREACHED,
    RTO_BREACHED,
    RTO_UNMEASURED,
    VERIFICATION_FAILED,
    VERIFICATION_OLD,
)
from backstay.findings.repositories import NAME_SHARED
from backstay.repository.record.entries import Entry
from backstay.text.plural import plural
from backstay.text.times import day_text, moment_text
lazy from backstay.history.holds import Suspicion

_PHRASES = {
    HISTORY_BREAK.code: "etcd has lost data",
    BACKUP_UNCOMPARED.code: "a backup in {} was not compared with later backups",
    BACKUP_IN_FUTURE.code: "the last backup in {} is dated in the future",
    SNAPSHOT_STALE.code: "the last backup may be missing recent writes",
    BACKUP_UNREADABLE.code: "the last backup contains undecryptable values",
    BACKUP_DIVERGED.code: "the last backup is from an inconsistent member",
    BACKUP_INCOMPLETE.code: "the last backup is missing a file",
    NAME_SHARED.code: "two clusters share this name in {}",
    POINTS_DISPUTED.code: "backups in {} were wrongly marked for deletion",
    ARCHIVE_BEHIND.code: "archiving to {} is lagging",
    ARCHIVE_FAILING.code: "archiving to {} is failing",
    ARCHIVE_GAP.code: "the change archive in {} has a gap",
    ATTEMPT_FAILED.code: "the last backup attempt failed",
    CHANGES_UNSAVED.code: "changes are not being archived",
    COPY_BEHIND.code: "{} is missing the latest backup",
    COPY_TAMPERED.code: "{} is corrupt or was tampered with",
    DELETION_OVERDUE.code: "expired backups in {} are not being pruned",
    DRILL_FAILED.code: "the last drill from {} failed",
    DRILL_OVERDUE.code: "drills are overdue",
    NOTHING_SAVED.code: "no backups exist",
    RTO_BREACHED.code: "the restore time exceeds the RTO",
    RTO_UNMEASURED.code: "no drill has succeeded yet",
    VERIFICATION_FAILED.code: "a backup in {} is corrupt",
    VERIFICATION_OLD.code: "verification of {} is overdue",
}


def needs_attention(status: ClusterStatus) -> bool:
    """Check whether there is a problem with the backups, etcd or alert delivery. This is broader than the command's
    exit status, which reflects only backup problems.
    """
    return bool(status.problems or beside_backups(status))


def is_unconfirmed(status: ClusterStatus) -> bool:
    """Check whether it is unclear if the change archive is up to date. This is the case if the last archived change is
    old, and this machine cannot determine whether etcd is idle or archiving has stopped.

    Returns False if the cluster already has a backup problem or is retired.
    """
    is_reported = any(finding.code == CHANGES_UNSAVED.code for finding in status.findings)
    return status.has_old_changes and not (is_reported or status.problems or status.retired)


def is_ok(status: ClusterStatus) -> bool:
    """Check whether `backstay status` reports this cluster as OK."""
    return not needs_attention(status) and not is_unconfirmed(status)


def has_outage(status: ClusterStatus) -> bool:
    """Check whether an etcd member was unreachable or not accepting writes at the last health check."""
    return status.etcd is not None and status.etcd.has_outage


def overall_summary(status: ClusterStatus) -> str:
    """Summarise the backup status and any etcd or alerting problems. Returns an empty string if the cluster is OK."""
    return "; ".join(filter(None, (summary(status), beside_backups(status))))


def beside_backups(status: ClusterStatus) -> str:
    """Summarise the problems with etcd and alert delivery. Returns an empty string if there are none."""
    phrases = []
    if status.etcd is not None and status.etcd.has_outage:
        is_timeout = status.etcd.has_only_timeouts
        phrases.append("a request to etcd timed out" if is_timeout else "an etcd member is unavailable")
    elif status.etcd is not None and status.etcd.seen:
        phrases.append("etcd needs attention")
    if status.undelivered:
        phrases.append("alert delivery is failing")
    return " and ".join(phrases)


def summary(status: ClusterStatus) -> str:
    """Summarise the most urgent backup problem, or why the backups cannot be confirmed as current. Returns an empty
    string if they are OK.
    """
    if is_unconfirmed(status) and status.changes_saved_until is not None:
        return f"no archived changes confirmed since {moment_text(status.changes_saved_until, status.now)} UTC"
    if not status.problems:
        return ""
    worst = status.problems[0]
    if event := next((event for event in status.events if worst in event.kept), None):
        return event.what(with_names=False)
    if isinstance(worst, Suspicion):
        return "mass deletion detected"
    if worst.code == RPO_BREACHED.code and status.newest is not None:
        is_today = status.newest.date() == status.now.date()
        return f"no backup since {(moment_text if is_today else day_text)(status.newest, status.now)}"
    copy = next((copy for copy in status.copies if copy.name == worst.subject), None)
    if copy is not None and copy.failure is not None and worst.code != COPY_TAMPERED.code:
        is_absent = isinstance(copy.failure, errors.RepositoryMissing | errors.StorageAbsent)
        question = f": is {copy.location} mounted?" if is_absent and copy.location.startswith("/") else ""
        return f"repository {copy.name} is unreachable{question}"
    return problem_phrase(worst.code, worst.subject) or worst.sentence


def problem_phrase(code: str, subject: str) -> str:
    """Return a short phrase for a problem code, or an empty string if the code has no standard phrase."""
    return _PHRASES.get(code, "").format(subject)


def retirement_text(retired: Entry, now: datetime) -> str:
    """Describe when a cluster was retired or renamed."""
    return f"{f'renamed to {retired.subject}' if retired.subject else 'retired'} on {day_text(retired.time, now)}"


def headline_of(statuses: Sequence[ClusterStatus]) -> str:
    """Return the headline for a list of cluster statuses, without a full stop."""
    unconfirmed = sum(is_unconfirmed(status) and not needs_attention(status) for status in statuses)
    return headline(sum(map(needs_attention, statuses)), len(statuses), unconfirmed)


def headline(failing: int, clusters: int, unconfirmed: int = 0) -> str:
    """Format the headline for a list of clusters from the given counts, without a full stop."""
    if unconfirmed and failing:
        return f"{headline(failing, clusters)}, and {unconfirmed} more may have unsaved changes"
    if unconfirmed:
        return f"{unconfirmed} of {clusters} clusters may have unsaved changes"
    if not failing:
        return f"All {clusters} clusters are OK"
    return f"{failing} of {clusters} clusters {plural(failing, 'needs', 'need')} attention"


def worst_first(clusters: Sequence[ClusterStatus]) -> list[ClusterStatus]:
    """Sort clusters by urgency, worst first."""
    return sorted(clusters, key=urgency)


def urgency(status: ClusterStatus) -> tuple[object, ...]:
    """Return a sort key that puts clusters with an etcd outage first, followed by those with the worst backup status."""
    return not has_outage(status), not needs_attention(status), is_ok(status), status.sort_key
