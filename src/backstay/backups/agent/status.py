"""Assess the health of a cluster's backups. `judge` derives findings from the cluster's objectives, repositories and
audit log, without performing I/O.

A finding is a problem if it is a warning or an error, such as an unmet requirement in backstay.toml, and a note
otherwise. `status`, `doctor`, `report`, the console, the metrics and the alerts all use this assessment. A verification
level is recorded with its date and the software used.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from pathlib import PurePath

from backstay import errors
from backstay.backups.agent import unsaved_changes
from backstay.backups.agent.auth_changes import AuthChange, auth_findings, unsaved_change
from backstay.backups.agent.etcd_health import EtcdHealth, recorded_outage
from backstay.backups.agent.objectives import OVERDUE_AFTER, Promised, report_lifetime
from backstay.backups.agent.problems import Problem
from backstay.backups.agent.status_facts import Cause, CopyStatus, FailedAttempts, HostState
from backstay.backups.archive.status_files import ArchiveReport
from backstay.errors import ExitStatus
from backstay.errors.findings import Finding, Severity
from backstay.errors.known_values import known
from backstay.errors.suggest import advice
from backstay.findings.backups import (
    ADD_MAINTAIN,
    ARCHIVE_BEHIND,
    ARCHIVE_FAILING,
    ARCHIVE_GAP,
    ASK_RUN,
    ATTEMPT_FAILED,
    BACKUP_IN_FUTURE,
    BACKUP_LEFT_BEHIND,
    CHANGES_UNSAVED,
    COPIES_MISSING,
    COPY_BEHIND,
    COPY_ELSEWHERE,
    COPY_TAMPERED,
    COPY_UNREACHABLE,
    DELETION_OVERDUE,
    DRILL_FAILED,
    DRILL_OVERDUE,
    NOTHING_SAVED,
    POINTS_DISPUTED,
    PROBLEM_OPEN,
    RPO_BREACHED,
    RTO_BREACHED,
    RTO_UNMEASURED,
    RUN_OR_RETIRE,
    VERIFICATION_FAILED,
    VERIFICATION_OLD,
)
from backstay.findings.repositories import NAME_SHARED
from backstay.policy.three_two_one import describe_missing, missing
from backstay.repository.notes.silence import Silence, newest_silence
from backstay.repository.record.entries import OK, RETIRED, STALE, Entry, Kind
from backstay.text.values import span_text
lazy from backstay.backups.agent.destination import NO_DRILL_CODES, CopyState, Verified
lazy from backstay.backups.agent.gaps import deadline_after_change
lazy from backstay.backups.agent.last_assessments import assessment_findings, describe_newest, divergence_findings
lazy from backstay.backups.agent.undelivered_alerts import UndeliveredAlert
lazy from backstay.backups.deletions.summary import DeletionSummary
lazy from backstay.findings.backup_contents import HISTORY_BREAK
lazy from backstay.history.events import Event, find_events
lazy from backstay.history.holds import Suspicion

# Use a type alias so that the dataclass does not trigger this lazy import when it evaluates its annotations.
type _Deletions = DeletionSummary | None

ARCHIVE_PAUSE = timedelta(minutes=2)

_STATUSES = (
    (COPY_TAMPERED.code, ExitStatus.TAMPERED),
    (VERIFICATION_FAILED.code, ExitStatus.VERIFICATION_FAILED),
    (DRILL_FAILED.code, ExitStatus.VERIFICATION_FAILED),
    (RPO_BREACHED.code, ExitStatus.NOT_RESTORABLE),
    (RTO_BREACHED.code, ExitStatus.NOT_RESTORABLE),
    (NOTHING_SAVED.code, ExitStatus.NOT_RESTORABLE),
)
"""Finding codes and their exit statuses, ordered from most to least severe."""
_WORST_FIRST = (
    ExitStatus.TAMPERED,
    ExitStatus.VERIFICATION_FAILED,
    ExitStatus.NOT_RESTORABLE,
    ExitStatus.STORAGE,
    ExitStatus.WARNINGS,
    ExitStatus.OK,
)
_OF_ONE_REPOSITORY = (COPY_BEHIND.code, COPY_TAMPERED.code, COPY_UNREACHABLE.code)
_REPOSITORY = "repository"
ENOUGH_COPIES = 2
"""The number of up-to-date repositories needed to survive any single failure."""


_WITHOUT_DRILL = frozenset(map(Cause, NO_DRILL_CODES))
"""The known reasons for an overdue restore test. Each has its own finding, which also includes the remedy."""


@dataclass(frozen=True, slots=True)
class ClusterStatus:
    """The backup status of one cluster. `promised` holds the configured objectives, or None without a configuration
    file. `next_start` is when the next run is due.
    """

    cluster: str
    now: datetime
    promised: Promised | None
    copies: tuple[CopyStatus, ...]
    next_start: datetime | None
    missing: tuple[str, ...]
    findings: tuple[Finding, ...]
    is_running: bool = False
    """Whether another process on this host holds the cluster's run lock, usually because a scheduled backup is in progress."""
    rpo: timedelta | None = None
    """The configured RPO or, without a configuration file, the last RPO in the audit log."""
    causes: Mapping[Finding, Cause] = field(default_factory=dict)
    retired: Entry | None = None
    """The audit log entry that retired or renamed this cluster, if any. The entry is ignored if the cluster has been
    backed up since, or if its objectives come from a configuration file.
    """
    config: str = ""
    """The cluster's configuration file. It is set only if another file defines a cluster with the same name."""
    assessed: str = ""
    """A sentence that describes the assessment of the last backup, or empty if there is no backup."""
    etcd: EtcdHealth | None = None
    """The health of the cluster's etcd. It is None if, for example, this host does not monitor that etcd and no host
    has logged a current outage.
    """
    has_alert: bool | None = None
    """Whether alerting is configured for this cluster, or None without a configuration file."""
    undelivered: tuple[UndeliveredAlert, ...] = ()
    deletions: _Deletions = None
    kept_changes: Mapping[str, ArchiveReport] = field(default_factory=dict)
    """This host's archiving progress for each repository, when `keep_changes` is enabled."""
    auth_change: AuthChange | None = None
    """A change to etcd's users or roles that has not been backed up yet, if any."""
    defragmentation: str = ""
    """A description of the last and next scheduled defragmentation as known to this host, or empty if none is scheduled."""

    @property
    def silence(self) -> Silence | None:
        """The most recent alert silence stored in the repositories, which may have expired."""
        return newest_silence([state.silence for state in _states_of(self.copies)], self.now)

    @property
    def is_silenced(self) -> bool:
        """Whether a silence is currently deferring availability alerts."""
        return self.silence is not None and self.silence.is_active(self.now)

    @property
    def label(self) -> str:
        """The cluster's display name, including its configuration file if the name is ambiguous."""
        return f"{self.cluster} ({PurePath(self.config).name})" if self.config else self.cluster

    @property
    def problems(self) -> tuple[Finding, ...]:
        """The warnings and errors, most urgent first. A rebuilt machine or an unreadable repository sorts early because
        it may explain the other findings.
        """

        def urgency(finding: Finding) -> tuple[bool, bool, bool, Severity, bool, bool]:
            is_rebuilt = self.causes.get(finding) == Cause(errors.RecoveryUnfinished.kind.code)
            is_loss = finding.code == HISTORY_BREAK.code and not isinstance(finding, Suspicion)
            is_unread = finding.code in (COPY_TAMPERED.code, COPY_UNREACHABLE.code)
            is_news = finding.code in (HISTORY_BREAK.code, ATTEMPT_FAILED.code)
            prevents_drills = self.causes.get(finding) in _WITHOUT_DRILL
            return is_loss, is_rebuilt, is_unread, finding.severity, is_news, prevents_drills

        problems = (finding for finding in self.findings if finding.severity > Severity.NOTE)
        return tuple(sorted(problems, key=urgency, reverse=True))

    @property
    def sort_key(self) -> tuple[int, int, float, str]:
        """A sort key that orders clusters worst first. Data loss ranks above a late backup, and late backups are
        ordered oldest first.
        """
        rank = _WORST_FIRST.index(self.exit_status)
        has_break = any(finding.code == HISTORY_BREAK.code for finding in self.findings)
        newest = self.newest.timestamp() if self.problems and self.newest is not None else 0.0
        return 0 if has_break and rank else min(rank, 1), rank, newest, self.label

    def repository_of(self, finding: Finding) -> str:
        """Return the name of the destination that `finding` refers to, or an empty string if it refers to the cluster."""
        return finding.subject if any(copy.name == finding.subject for copy in self.copies) else ""

    @property
    def newest(self) -> datetime | None:
        """The time of the newest backup across all destinations."""
        return _newest(self.copies)

    @property
    def events(self) -> list[Event]:
        """The unresolved data loss events, deduplicated across repositories."""
        return find_events(self.findings)

    @property
    def archived(self) -> datetime | None:
        """The latest time to which everything, including etcd users and roles, can be restored. None if there is no
        change archive.
        """
        keys = self._keys_archived
        if keys is None or self.auth_change is None:
            return keys
        return min(keys, max(filter(None, (self.auth_change.saved_until, self.newest)), default=keys))

    @property
    def _keys_archived(self) -> datetime | None:
        """The latest time to which etcd's keys can be restored from the change archive of any destination, or None if
        there is no archive.

        While etcd is idle, scheduled runs do not store archive batches, so the archive looks older than it is. Only the
        host that ran them knows that it is up to date, so this host's own archive reports are considered too.
        """
        states = {copy.name: copy.state for copy in self.copies if copy.state is not None}
        times = [state.archived for state in states.values()]
        for name, report in self.kept_changes.items():
            state = states.get(name)
            if state and report.is_confirmed_by(state.archived) and not (state.archive_gap or state.corrupt_times):
                times.append(report.until)
        return max(filter(None, times), default=None)

    @property
    def lost_now(self) -> timedelta | None:
        """The time span of writes that would be lost if the cluster failed now, measured from the newest backup or
        archived change. None if there is no backup.
        """
        saved = self._saved_until(self.archived)
        return None if saved is None else self.now - saved

    def _saved_until(self, archived: datetime | None) -> datetime | None:
        if self.newest is None:
            return None
        if archived is None or archived - self.now > ARCHIVE_PAUSE:
            return min(self.newest, self.now)
        return min(max(self.newest, archived), self.now)

    @property
    def has_corrupt_newest(self) -> bool:
        """Whether a corrupt backup is newer than every intact backup."""
        times = (time for state in _states_of(self.copies) for time in state.corrupt_times)
        return any(self.newest is None or time >= self.newest for time in times)

    @property
    def changes_saved_until(self) -> datetime | None:
        """The latest time up to which changes are known to be saved, including in repositories that are currently
        unreachable. None if `keep_changes` is disabled.
        """
        if self.promised is None or self.promised.changes_kept is None:
            return None
        # Consider only changes to keys. Changes to users and roles are ignored because backing them up can be delayed
        # by up to an hour.
        in_copies = self._saved_until(self._keys_archived)
        unread = [copy.name for copy in self.copies if copy.state is None]
        return unsaved_changes.saved_until(in_copies, self.kept_changes, unread)

    @property
    def has_old_changes(self) -> bool:
        """Whether continuous archiving (`keep_changes`) appears to have fallen behind, because the archive has not been
        confirmed as up to date for too long.
        """
        until = self.changes_saved_until
        return until is not None and self.now - until >= unsaved_changes.LONGEST_PAUSE

    @property
    def rebuilt(self) -> Verified | None:
        """The most recent complete rebuild of a backup, including its duration."""
        found = [
            copy.state.rebuilt for copy in self.copies if copy.state is not None and copy.state.rebuilt is not None
        ]
        return max(found, key=lambda verified: verified.time, default=None)

    @property
    def exit_status(self) -> ExitStatus:
        """The exit status that corresponds to the most severe finding."""
        codes = {finding.code for finding in self.findings}
        if self.copies and all(copy.state is None for copy in self.copies) and COPY_TAMPERED.code not in codes:
            return ExitStatus.STORAGE
        for code, status in _STATUSES:
            if code in codes:
                return status
        return (
            ExitStatus.WARNINGS if any(finding.severity > Severity.NOTE for finding in self.findings) else ExitStatus.OK
        )


def worst_status(clusters: Iterable[ClusterStatus]) -> ExitStatus:
    """Return the most severe exit status among `clusters`."""
    return worst_exit_status(cluster.exit_status for cluster in clusters)


def worst_exit_status(statuses: Iterable[ExitStatus]) -> ExitStatus:
    """Return the most severe of several `backstay status` exit statuses."""
    return min(statuses, key=_WORST_FIRST.index, default=ExitStatus.OK)


def _recent_entries(copies: Sequence[CopyStatus]) -> list[Entry]:
    """Return the recent audit log entries from all destinations, oldest first."""
    recent = {entry for copy in copies if copy.state is not None for entry in copy.state.recent}
    return sorted(recent, key=lambda entry: (entry.time, entry.host))


def _states_of(copies: Sequence[CopyStatus]) -> list[CopyState]:
    return [copy.state for copy in copies if copy.state is not None]


def judge(
    cluster: str,
    promised: Promised | None,
    copies: Sequence[CopyStatus],
    now: datetime,
    next_start: datetime | None = None,
    host: HostState | None = None,
) -> ClusterStatus:
    """Assess the destinations in `copies` against the cluster's objectives. Without a configuration file, the RPO is
    taken from the audit log.
    """
    host = host or HostState()
    entries = _recent_entries(copies)
    recorded_rpo = next((entry.promise.rpo for entry in reversed(entries) if entry.promise is not None), None)
    retired = _retirement(entries, _newest(copies)) if promised is None else None
    rpo = promised.rpo if promised is not None else None if retired else recorded_rpo
    valid = [entry for entry in entries if rpo is not None and abs(now - entry.time) <= report_lifetime(rpo)]
    if host.is_observer and _newest(copies) is not None:
        copies = [_as_seen_by_observer(copy) for copy in copies]
    states = _states_of(copies)
    status = ClusterStatus(
        assessed=describe_newest(states, host.reports),
        cluster=cluster,
        now=now,
        promised=promised,
        copies=tuple(_with_recorded_attempts(copy, valid) for copy in copies),
        next_start=next_start,
        missing=() if promised is None else missing_now(promised, copies),
        findings=(),
        is_running=host.is_running,
        rpo=rpo,
        retired=retired,
        kept_changes=host.kept_changes,
        auth_change=None if retired else unsaved_change(host.auth_change, valid, _newest(copies)),
    )
    valid = _without_overtaken(valid, status)
    first = next((copy.name for copy in copies if copy.form == _REPOSITORY), "")
    with known(cluster=cluster, repository=first):
        attempts = _attempt_findings(status.copies)
        diverged = divergence_findings(cluster, states, host.reports, host.differences)
        of_storages = _storage_findings(status, deadline_after_change(entries, rpo, status.newest, host.configured))
        own = (*host.lacking, *host.setup, *diverged, *_changes_findings(status, host, of_storages))
        of_hosts = _host_findings(cluster, own, host.problems, valid) | _unread_findings(copies, valid)
        findings = (
            *assessment_findings(cluster, states, host.reports, host.lacking),
            *of_storages,
            *attempts,
            *of_hosts,
            *auth_findings(cluster, status.auth_change, now),
        )
    etcd = None if retired else host.etcd or recorded_outage(valid, now)
    return replace(status, findings=findings, causes={**attempts, **of_hosts}, etcd=etcd)


def _as_seen_by_observer(copy: CopyStatus) -> CopyStatus:
    """Mark a local-directory destination as belonging to another host if the directory is missing on this machine or
    contains only other clusters' backups.

    This machine only monitors the backups, so a missing directory here does not mean that anything is wrong with the
    backup host's disk.
    """
    is_missing = isinstance(copy.failure, errors.RepositoryMissing | errors.StorageAbsent)
    is_foreign = copy.state is not None and not copy.state.last_written and not copy.state.recent
    if copy.location.startswith("/") and (is_missing or is_foreign):
        return replace(copy, state=None, is_elsewhere=True)
    return copy


def _without_overtaken(entries: Sequence[Entry], status: ClusterStatus) -> list[Entry]:
    """Return `entries` without outdated reports of outages and unsaved changes. A report is outdated if data has been
    saved since it was logged.

    The host that logged the report may no longer exist, in which case it will never log that the problem is resolved.
    """
    if status.lost_now is None:
        return list(entries)
    saved = status.now - status.lost_now
    found = []
    for entry in entries:
        problems = tuple(problem for problem in entry.troubles if problem.code != CHANGES_UNSAVED.code)
        found.append(replace(entry, troubles=problems, outage=False) if entry.time < saved else entry)
    return found


def _changes_findings(status: ClusterStatus, host: HostState, others: Sequence[Finding]) -> list[Finding]:
    """Return a finding if changes are not being archived. It is omitted as redundant if `others` already reports an RPO
    violation.
    """
    until = status.changes_saved_until
    is_overdue = any(finding.code == RPO_BREACHED.code for finding in others)
    if until is None or not status.has_old_changes or not host.kept_changes or is_overdue:
        return []
    finding = unsaved_changes.unsaved_finding(status.cluster, until, host.kept_changes, status.now)
    return [_as_note_if(finding, is_advice=finding.code in host.accepted_codes)]


def future_finding(place: str, backup: str, time: datetime, now: datetime) -> Finding:
    """Return the finding for a backup whose timestamp is in the future."""
    return BACKUP_IN_FUTURE.at(
        place, f"{backup} is dated {span_text(time - now, units=1)} in the future, so its age is unknown"
    )


def _retirement(entries: Sequence[Entry], newest: datetime | None) -> Entry | None:
    last = next((entry for entry in reversed(entries) if entry.kind is Kind.VERDICT), None)
    return last if last is not None and last.result == RETIRED and (newest is None or newest <= last.time) else None


def _unread_findings(copies: Sequence[CopyStatus], entries: Sequence[Entry]) -> dict[Finding, Cause]:
    """Return the problems that the last scheduled run logged for repositories that the backup policy requires but this
    command may not have read. For example, the user may have specified only one repository.
    """
    last = next((entry for entry in reversed(entries) if entry.promise is not None), None)
    if last is None or last.promise is None or len(last.promise.repositories) < ENOUGH_COPIES:
        return {}
    # The repositories come from backstay.toml, which has the current policy.
    if any(copy.place.system for copy in copies):
        elsewhere = {copy.name for copy in copies if copy.is_elsewhere}
        own = [problem for problem in last.troubles if problem.repository in elsewhere and not problem.cause]
    else:
        own = [problem for problem in last.troubles if problem.repository and problem.code in _OF_ONE_REPOSITORY]
    return {
        _recorded_finding(last, problem.repository, problem.code): Cause(problem.code, last.host) for problem in own
    }


def _recorded_finding(verdict: Entry, subject: str, code: str) -> Finding:
    evidence = f"{verdict.host} reported `{code}` at {verdict.time:%Y-%m-%d %H:%M} UTC"
    return PROBLEM_OPEN.at(subject, evidence, remedy=advice("run `backstay status` on {} for details", verdict.host))


def _without_backup(cluster: str, copies: Sequence[CopyStatus]) -> list[Finding]:
    """Return the finding for a cluster that has no usable backup. Backups dated in the future are reported separately."""
    read = {copy.name: copy.state for copy in copies if copy.state is not None}
    if not read or any(state.future for state in read.values()):
        return []
    if any(state.corrupt for state in read.values()):
        return [NOTHING_SAVED.at(cluster, f"there is no intact backup in {' or '.join(read)}")]
    where = "yet" if len(read) == len(copies) else f"in {' or '.join(read)}"
    backup = "current backup" if any(state.last_written for state in read.values()) else "backup"
    return [NOTHING_SAVED.at(cluster, f"there is no {backup} {where}")]


def _storage_findings(status: ClusterStatus, deadline: datetime | None) -> list[Finding]:
    """Return the findings for the destinations and the cluster's objectives. No RPO violation is reported before `deadline`."""
    cluster, promised, copies, now = status.cluster, status.promised, status.copies, status.now
    found = [finding for copy in copies if copy.state is not None for finding in copy.state.breaks]
    newest = _newest(copies)
    for copy in copies:
        with known(repository=copy.name if copy.form == _REPOSITORY else ""):
            found += _copy_findings(copy, promised, newest, now)
    if newest is None and status.retired is None:
        found += _without_backup(cluster, copies)
    if deadline is None or now > deadline:
        found += _rpo_findings(status)
    if promised is not None:
        found += [*_drill_findings(status, promised), *_copies_missing(status, promised)]
    return found


def _copies_missing(status: ClusterStatus, promised: Promised) -> list[Finding]:
    # Do not report missing backups if any destination could not be read, because that destination may still be up to
    # date.
    if not status.missing or any(copy.state is None for copy in status.copies):
        return []
    if len(status.copies) < ENOUGH_COPIES:  # backstay.toml does not require a second repository.
        return [_as_note_if(COPIES_MISSING.at(status.cluster, "only one repository is configured"), is_advice=True)]
    is_safe = sum(_keeps_up(copy, promised, status.newest) for copy in status.copies) >= ENOUGH_COPIES
    evidence = describe_missing(status.missing) if is_safe else "fewer than two repositories are up to date"
    return [_as_note_if(COPIES_MISSING.at(status.cluster, evidence), is_advice=is_safe)]


def _host_findings(
    cluster: str, own: Sequence[Finding], problems: Sequence[Problem], entries: Sequence[Entry]
) -> dict[Finding, Cause]:
    """Return the findings for this host's problems and for those in each other host's last status entry."""
    findings = {finding: Cause(finding.code) for finding in own}
    for problem in problems:
        findings[PROBLEM_OPEN.at(problem.copy or cluster, problem.evidence, remedy=problem.remedy)] = Cause(
            problem.code
        )
    seen = {(problem.copy, problem.code) for problem in problems} | {("", finding.code) for finding in own}
    for verdict in {entry.host: entry for entry in entries if entry.kind is Kind.VERDICT}.values():
        for recorded in verdict.troubles:
            key = (recorded.repository, recorded.cause)
            if recorded.cause and recorded.code != ATTEMPT_FAILED.code and key not in seen:
                seen.add(key)
                finding = _recorded_finding(verdict, recorded.repository or cluster, recorded.cause)
                findings[finding] = Cause(recorded.cause, verdict.host)
    return findings


def _with_recorded_attempts(copy: CopyStatus, entries: Sequence[Entry]) -> CopyStatus:
    """Return the status of a destination (`copy`), including the failed backup attempts that other hosts have logged
    since its newest backup. A status that already lists failed attempts is returned unchanged.
    """
    if copy.attempts is not None or copy.state is None:
        return copy
    own = (entry for entry in entries if entry.kind is Kind.BACKUP and entry.repository == copy.name)
    newest = copy.state.newest
    failed = [entry for entry in own if entry.result != OK and (newest is None or entry.time > newest)]
    if not failed:
        return copy
    last = failed[-1]
    return replace(copy, attempts=FailedAttempts(count=len(failed), time=last.time, code=last.result, host=last.host))


def _attempt_findings(copies: Sequence[CopyStatus]) -> dict[Finding, Cause]:
    return {
        _attempts_finding(copy, copy.attempts): Cause(copy.attempts.code, copy.attempts.host)
        for copy in copies
        if copy.attempts is not None and copy.attempts.code != STALE
    }


def _attempts_finding(copy: CopyStatus, attempts: FailedAttempts) -> Finding:
    kind = errors.catalogue().get(attempts.code)
    where = f" on {attempts.host}" if attempts.host else ""
    evidence = f"the last backup failed{where} at {attempts.time:%Y-%m-%d %H:%M} UTC with error {attempts.code}"
    if attempts.count > 1:
        evidence = f"{evidence}; at least {attempts.count} consecutive attempts have failed"
    again = "run `backstay run --now --cluster NAME` to retry and see the details. {}"
    if kind is errors.EndpointUnreachable.kind:
        again = "run `sudo backstay doctor` on an etcd host, then `backstay run --now --cluster NAME`. {}"
    remedy = _absence_remedy(copy) or ("" if kind is None else advice(again, kind.meaning))
    return ATTEMPT_FAILED.at(copy.name, evidence, remedy=remedy)


def _absence_remedy(copy: CopyStatus) -> str:
    """Return the remedy for a repository that is missing or denies access, such as mounting it or using sudo. Returns
    an empty string otherwise.
    """
    is_plain = isinstance(copy.failure, errors.RepositoryMissing | errors.StorageAbsent | errors.StorageDenied)
    return copy.failure.next_step if copy.failure is not None and is_plain else ""


def _as_note_if(finding: Finding, *, is_advice: bool) -> Finding:
    """Downgrade `finding` to a note if `is_advice` is true. Notes do not affect the exit status."""
    return replace(finding, severity=Severity.NOTE) if is_advice else finding


def missing_now(promised: Promised, copies: Sequence[CopyStatus]) -> tuple[str, ...]:
    """Return the requirements of the 3-2-1 backup rule that the reachable, up-to-date destinations do not meet."""
    newest = _newest(copies)
    return missing(promised.site, [copy.place for copy in copies if _keeps_up(copy, promised, newest)])


def _newest(copies: Sequence[CopyStatus]) -> datetime | None:
    times = [copy.state.newest for copy in copies if copy.state is not None and copy.state.newest is not None]
    return max(times, default=None)


def _keeps_up(copy: CopyStatus, promised: Promised, newest: datetime | None) -> bool:
    return is_current(copy.state.newest if copy.state is not None else None, newest, promised.tolerance_of(copy.name))


def is_current(own: datetime | None, newest: datetime | None, interval: timedelta) -> bool:
    """Check whether a destination is up to date. `own` is the time of its latest backup, and `newest` is the time of
    the latest backup in any destination. The gap between them must be less than `interval`.
    """
    return own is not None and newest is not None and newest - own < interval


def _copy_findings(
    copy: CopyStatus, promised: Promised | None, newest: datetime | None, now: datetime
) -> list[Finding]:
    if copy.is_elsewhere:
        return [COPY_ELSEWHERE.at(copy.name, f"{copy.location} is not on this machine")]
    if copy.failure is not None:
        tampered = copy.failure.kind.exit_status in (ExitStatus.TAMPERED, ExitStatus.VERIFICATION_FAILED)
        if tampered:
            return [COPY_TAMPERED.at(copy.name, str(copy.failure))]
        return [COPY_UNREACHABLE.at(copy.name, f"could not be read: {copy.failure}", remedy=_absence_remedy(copy))]
    state = copy.state
    assert state is not None
    found = [*state.gaps, *(future_finding(copy.name, f"the backup {name}", time, now) for name, time in state.future)]
    if state.disputed:
        found.append(
            POINTS_DISPUTED.at(
                copy.name,
                f"backups marked for deletion or recorded as deleted: {state.disputed}; remaining backups: {state.points}",
            )
        )
    if state.name_conflict:
        found.append(NAME_SHARED.at(copy.name, state.name_conflict))
    if state.failed is not None:
        found.append(
            VERIFICATION_FAILED.at(
                copy.name,
                f"backup {state.failed.point} failed verification; it passed only the checks up to level {state.failed.level}",
            )
        )
    elif state.damaged:
        evidence = f"backups with corrupt files: {len(state.damaged)}; the most recent is {state.damaged[-1]}"
        found.append(VERIFICATION_FAILED.at(copy.name, evidence))
    if state.failed_drill is not None:
        drill = state.failed_drill
        found.append(
            DRILL_FAILED.at(
                copy.name, f"backup {drill.point} failed a restore test with {drill.engine} on {drill.time:%Y-%m-%d}"
            )
        )
    for point, sentence in state.left_behind:
        remedy = (
            "if you are sure that etcd has not lost data since this backup was taken, run `backstay hold remove REPO "
            "{} --reason TEXT` to let the backup expire"
        )
        found.append(BACKUP_LEFT_BEHIND.at(copy.name, sentence, remedy=advice(remedy, point)))
    if state.archive_gap:
        found.append(ARCHIVE_GAP.at(copy.name, state.archive_gap))
    is_of_timer = promised is not None and promised.changes_kept is not None
    if not is_of_timer and state.archived is not None and state.archived - now > ARCHIVE_PAUSE:
        ahead = f"the latest archived change is dated {span_text(state.archived - now)} in the future, so its age is unknown"
        found.append(ARCHIVE_BEHIND.at(copy.name, ahead, remedy="correct the clock on the archiving host"))
    if promised is None or newest is None:
        return found
    if state.overdue:
        evidence = f"expired backups awaiting deletion: {state.overdue}"
        found.append(DELETION_OVERDUE.at(copy.name, evidence, remedy=_remedy(promised)))
    if not _keeps_up(copy, promised, newest):
        since = (
            "it does not contain any backups"
            if state.newest is None
            else f"the latest backup is {span_text(newest - state.newest)} behind another repository"
        )
        found.append(COPY_BEHIND.at(copy.name, since))
    if promised.has_archive and copy.form == _REPOSITORY:
        if copy.archive_problem:
            found.append(ARCHIVE_FAILING.at(copy.name, copy.archive_problem))
        elif state.archived is None:
            found.append(ARCHIVE_BEHIND.at(copy.name, "no changes have been archived yet"))
        elif now - state.archived > ARCHIVE_PAUSE:
            found.append(
                ARCHIVE_BEHIND.at(copy.name, f"the change archive is {span_text(now - state.archived)} behind")
            )
    if state.newest is not None and (state.verified is None or now - state.verified.time > promised.verified_within):
        last = "never verified" if state.verified is None else f"last verified on {state.verified.time:%Y-%m-%d}"
        found.append(VERIFICATION_OLD.at(copy.name, last))
    return found


def _rpo_findings(status: ClusterStatus) -> list[Finding]:
    lost, rpo = status.lost_now, status.rpo
    # Compare the RPO with the age of the newest backup. The backup policy (tier) requires backups, so an up-to-date
    # change archive does not make up for missed ones.
    if rpo is None or lost is None or status.newest is None or (age := status.now - status.newest) <= rpo:
        return []
    what = f"{span_text(lost)} of writes are at risk"
    if lost <= rpo:
        what = f"writes from the last {span_text(age)} are in the change archive but are not yet in any backup"
    if unread := [copy.name for copy in status.copies if copy.state is None]:
        what = f"excluding {' and '.join(unread)}, {what}"
    remedy = advice(RUN_OR_RETIRE) if status.promised is None else ""
    return [RPO_BREACHED.at(status.cluster, f"{what}; the RPO is {span_text(rpo)}", remedy=remedy)]


def _drill_findings(status: ClusterStatus, promised: Promised) -> list[Finding]:
    found: list[Finding] = []
    rebuilt = status.rebuilt
    max_wait = OVERDUE_AFTER * promised.rebuild_every
    if rebuilt is None or rebuilt.seconds is None:
        if status.newest is not None:
            states = [copy.state for copy in status.copies if copy.state is not None]
            first = min((state.oldest for state in states if state.oldest is not None), default=None)
            is_new = first is not None and status.now - first <= max_wait
            unmeasured = RTO_UNMEASURED.at(
                status.cluster, "no drill (restore test) has succeeded yet", remedy=_remedy(promised)
            )
            found.append(_as_note_if(unmeasured, is_advice=is_new and not promised.is_own_tier))
    elif rebuilt.seconds > promised.rto.total_seconds():
        took = span_text(timedelta(seconds=rebuilt.seconds))
        evidence = (
            f"restoring backup {rebuilt.point} took {took} on {rebuilt.time:%Y-%m-%d}, which exceeds the RTO of "
            f"{span_text(promised.rto)}"
        )
        found.append(RTO_BREACHED.at(status.cluster, evidence))
    if rebuilt is not None and status.newest is not None and status.newest - rebuilt.time > max_wait + promised.every:
        evidence = f"the last drill was on {rebuilt.time:%Y-%m-%d}"
        found.append(DRILL_OVERDUE.at(status.cluster, evidence, remedy=_remedy(promised)))
    return found


def _remedy(promised: Promised) -> str:
    """Return the remedy for restore tests or deletions that are not being run."""
    return advice(ASK_RUN) if promised.maintains else advice(ADD_MAINTAIN, promised.cluster)
