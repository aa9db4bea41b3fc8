"""Collect the problems for each alert topic. A problem is any requirement in backstay.toml that a run could not meet.
Problems appear in `status` and the metrics, and trigger alerts.

Most `of_...` functions extract the problems for one topic from a run's report or from the resulting status. Some return
None if the run has no new information on that topic. A finding's `Route` determines which alert reports it.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from pathlib import Path

from backstay import errors
from backstay.backups.agent.alerts import (
    BACKUPS,
    BREAKS,
    CHECKS,
    DEFRAGMENTATION,
    HOSTS,
    MAINTENANCE,
    PROMISES,
    RETENTION,
    STALLED_ARCHIVE,
    Topic,
    open_problems,
)
from backstay.backups.agent.objectives import Promised
from backstay.backups.agent.problems import Problem, ProblemSet
from backstay.backups.agent.status import ClusterStatus
from backstay.errors.findings import Alert, Finding, Severity
from backstay.errors.suggest import OWN, advice, suggest
from backstay.findings.backups import (
    CHANGES_UNSAVED,
    HOST_SILENT,
    REVOKE_SILENT,
    RPO_BREACHED,
    RTO_BREACHED,
    RUN_KILLED,
    UNIT_FAILED,
)
from backstay.findings.repositories import DELETION_REFUSED
from backstay.snapshot.verification_level import Level
from backstay.text.values import span_text
lazy from backstay.backups.agent.maintainer import MaintenanceReport
lazy from backstay.backups.agent.scheduler import AgentReport, CopyOutcome
lazy from backstay.findings.catalogue import route_of
lazy from backstay.history.events import find_events
lazy from backstay.repository.notes.turns import Heartbeat

Problems = Iterator[Problem]
INTERRUPTED = errors.Interrupted.kind.code
"""The problem code for a run that was interrupted during maintenance."""
_ALERT_OF = {CHECKS: Alert.CHECKS, MAINTENANCE: Alert.CHECKS, PROMISES: Alert.PROMISES, RETENTION: Alert.RETENTION}
"""Maps alert topics to the kind of findings that they report. These alerts are updated only after a backup or
verification, so the general status alert can report such findings if they appear in between.
"""


def of_backups(report: AgentReport) -> ProblemSet | None:
    """Return the backup failures of a run, or None if no backup was due."""

    def problems() -> Problems:
        if report.source_failure is not None:
            problem = Problem.of_error(report.source_failure)
            yield replace(problem, evidence=f"etcd could not be read: {problem.evidence}")
        for outcome in report.outcomes:
            yield from _error_problems(outcome.name, outcome.failure)
            yield from _finding_problems(outcome.name, _errors(outcome.stored.findings if outcome.stored else ()))

    tried = {outcome.name for outcome in report.outcomes}
    return ProblemSet.of(problems(), (name for name in report.copies if name not in tried)) if report.due else None


def of_breaks(report: AgentReport) -> ProblemSet | None:
    """Return the unresolved signs of data loss (history breaks) that a run found, or None if the run did not store a backup."""
    saved = {outcome.name: outcome.findings for outcome in report.outcomes if outcome.stored is not None}
    return _of_breaks(saved, report.copies, report.started) if saved else None


def _of_breaks(checked: Mapping[str, Iterable[Finding]], copies: Iterable[str], now: datetime) -> ProblemSet:
    findings = {finding: copy for copy, own in checked.items() for finding in own}
    breaks = (problem for problem in _with_events(findings, now) if route_of(problem.code).alert is Alert.BREAKS)
    ended = (event for event in find_events(findings) if event.is_over and event.is_news(now))
    remarks = tuple(f"{event.sentence(now, with_names=False)}. {event.protection(now)}" for event in ended)
    return replace(ProblemSet.of(breaks, (name for name in copies if name not in checked)), remarks=remarks)


def _with_events(copies: Mapping[Finding, str], now: datetime) -> Problems:
    """Yield a `Problem` for each finding. If the finding is part of a data loss event, the problem describes that
    event. Namespace names are omitted because alerts are sent to external systems.
    """
    events = {finding: event for event in find_events(copies) for finding in event.kept}
    for finding, copy in copies.items():
        problem = Problem.of_finding(finding, copy)
        if event := events.get(finding):
            reported = event.as_finding(now, with_names=False)
            evidence = f"{reported.evidence}. {event.protection(now)}"
            problem = replace(problem, evidence=evidence, remedy=reported.remedy, event=event.name)
        yield problem


def of_promises(report: AgentReport, promised: Promised) -> ProblemSet | None:
    """Return the requirements that the new backups do not meet, including restore tests that exceeded the RTO."""
    drills = ((report.memory.of(name).levels.get(str(Level.REBUILT)), name) for name in report.copies)
    _, drilled_last = max(((time, name) for time, name in drills if time is not None), default=(None, ""))

    def problems(outcome: CopyOutcome) -> Problems:
        yield from _finding_problems(outcome.name, _broken_promises(outcome.findings))
        if outcome.name == drilled_last:  # Only the most recent restore test counts, as in `backstay status`.
            seconds = report.memory.of(outcome.name).rebuilt_seconds
            yield from _finding_problems(outcome.name, _slow_restore(seconds, promised))

    return _of_copies(report, problems, lambda outcome: outcome.stored is not None)


def _broken_promises(findings: Iterable[Finding]) -> Iterable[Finding]:
    return dict.fromkeys(found for found in _routed_to(Alert.PROMISES, findings) if found.severity is Severity.WARNING)


def _slow_restore(seconds: float | None, promised: Promised) -> Iterator[Finding]:
    if seconds is not None and seconds > promised.rto.total_seconds():
        yield RTO_BREACHED.at(
            promised.cluster, f"the restore took {seconds:.0f} s, which exceeds the RTO of {span_text(promised.rto)}"
        )


def of_checks(report: AgentReport) -> ProblemSet | None:
    """Return the verification and restore test failures of a run."""

    def problems(outcome: CopyOutcome) -> Problems:
        yield from _error_problems(outcome.name, outcome.check_failure)
        yield from _finding_problems(outcome.name, _errors(outcome.check.findings if outcome.check else ()))
        if outcome.maintenance is not None:
            yield from _error_problems(outcome.name, outcome.maintenance.drill_failure)
            yield from _finding_problems(outcome.name, _errors(outcome.maintenance.findings))

    return _of_copies(report, problems, lambda outcome: bool(outcome.check or outcome.check_failure))


def of_retention(report: AgentReport) -> ProblemSet | None:
    """Return the retention problems of a run: expired backups that were not deleted, and backups that were removed
    although they should be kept.
    """

    def problems(outcome: CopyOutcome) -> Problems:
        yield from _finding_problems(outcome.name, _routed_to(Alert.RETENTION, outcome.findings))
        yield from _error_problems(outcome.name, outcome.maintenance.delete_failure if outcome.maintenance else None)

    return _of_copies(report, problems, lambda outcome: outcome.check is not None)


def of_maintenance(report: MaintenanceReport) -> ProblemSet:
    """Return the problems to alert on after a maintenance run: its failures and its serious findings."""

    def problems() -> Problems:
        for outcome in report.outcomes:
            yield from _finding_problems(outcome.name, _errors(outcome.result.findings if outcome.result else ()))
            yield from _finding_problems(
                outcome.name, _broken_promises(outcome.result.findings if outcome.result else ())
            )
            findings = outcome.result.findings if outcome.result else ()
            yield from _finding_problems(outcome.name, (one for one in findings if one.code == DELETION_REFUSED.code))
            yield from _error_problems(outcome.name, outcome.failure)

    return ProblemSet.of(problems())


def of_error(problem: errors.BackstayError) -> ProblemSet:
    """Convert the error that aborted a run into a problem to send an alert about."""
    return ProblemSet.of([Problem.of_error(problem)])


def of_failed_run(finding: Finding, copies: Iterable[str]) -> ProblemSet:
    """Return the problem to alert on when a run fails without reporting its results. `copies` contains the names of the
    backup destinations.
    """
    return ProblemSet.of([Problem(code=finding.code, evidence=finding.evidence, remedy=finding.remedy)], copies)


def of_interruption(copies: Iterable[str]) -> ProblemSet:
    """Return the problem to send an alert about when a run was interrupted during a restore test or while deleting
    expired backups.
    """
    evidence = "the run was interrupted during a restore test or while deleting expired backups"
    return ProblemSet.of([Problem(code=INTERRUPTED, evidence=evidence, remedy=RUN_KILLED.remedy)], copies)


def of_silent_hosts(heartbeats: Iterable[Heartbeat], repositories: Sequence[str]) -> ProblemSet:
    """Return an alert problem for each host that has stopped sending heartbeats. `heartbeats` contains the last
    heartbeat of each such host.
    """

    kit = f"recovery-{repositories[0]}.txt" if repositories else "recovery-kit.txt"

    def problem(last: Heartbeat) -> Problem:
        evidence = f"backstay has not run on {last.host} since {last.time:%Y-%m-%d %H:%M} UTC"
        line = suggest(OWN, "backstay revoke {} --root-key {}", last.host, kit)
        return Problem(code=HOST_SILENT.code, evidence=evidence, remedy=advice(REVOKE_SILENT, line))

    return ProblemSet.of(map(problem, heartbeats))


def of_verdict(status: ClusterStatus, open_topics: Collection[Topic], reported: Collection[str]) -> ProblemSet:
    """Return the problems for the general status alert: those in `status` that no other alert covers.

    Once this alert has reported a problem, it keeps reporting that problem until it is resolved. `reported` contains
    the keys of the problems that it has reported so far.
    """
    is_failing = BACKUPS in open_topics or any(_routed_to(Alert.BACKUPS, status.findings))
    open_alerts = {Alert.ARCHIVE if topic is STALLED_ARCHIVE else _ALERT_OF.get(topic) for topic in open_topics}

    def is_reported(problem: Problem) -> bool:
        route = route_of(problem.code)
        if route.alert not in (Alert.VERDICT, *_ALERT_OF.values()):
            return False
        # An RPO violation is normally omitted if another alert already reports its cause. While alerts are silenced,
        # that other alert may be deferred, so always report the violation.
        if problem.code == RPO_BREACHED.code and status.is_silenced:
            return True
        is_explained = is_failing or not open_alerts.isdisjoint(route.explained_by)
        return problem.key in reported or route.is_urgent or not is_explained

    unread = [copy.name for copy in status.copies if copy.state is None]
    is_blind = len(unread) == len(status.copies)
    return ProblemSet.of(filter(is_reported, problems_of(status)), [*unread, ""] if is_blind else unread)


def of_unsaved_changes(status: ClusterStatus) -> ProblemSet | None:
    """Return the problem to alert on if etcd has changes that have not been archived to any repository. Taking a backup
    does not resolve this alert. It is resolved when archiving resumes.
    """
    for finding in status.findings:
        if finding.code == CHANGES_UNSAVED.code:
            is_accepted = finding.severity is Severity.NOTE
            return ProblemSet(is_switched_off=True) if is_accepted else ProblemSet.of([Problem.of_finding(finding)])
    return ProblemSet() if any(not report.paused for report in status.kept_changes.values()) else None


def of_held_breaks(status: ClusterStatus) -> ProblemSet:
    """Return the history breaks (evidence of data loss) that `status` reports. They may have changed since the last
    backup, because another host may have detected a break or the operator may have acknowledged one.
    """
    read = {copy.name: copy.state.breaks for copy in status.copies if copy.state is not None}
    return _of_breaks(read, (copy.name for copy in status.copies), status.now)


def problems_of(status: ClusterStatus) -> list[Problem]:
    """Convert the warnings and errors in `status` to `Problem` objects for alerting."""
    return list(_with_events({finding: status.repository_of(finding) for finding in status.problems}, status.now))


def failing_copies(state: Path, cluster: str, copies: Collection[str]) -> Collection[str]:
    """Return the destinations that have an unresolved problem. This host can find out whether such a problem persists
    only by taking a backup itself.
    """
    names = {own.copy for own in open_problems(state, cluster, (BACKUPS, BREAKS, CHECKS, PROMISES, RETENTION))}
    return copies if "" in names else names


def copies_to_recheck(state: Path, cluster: str) -> frozenset[str]:
    """Return the destinations to verify after every backup, so that their open alerts are resolved promptly."""
    return frozenset(problem.copy for problem in open_problems(state, cluster, (CHECKS, PROMISES, RETENTION)))


def host_problems(
    state: Path, cluster: str, plain_copies: Collection[str], source_problem: str, *, is_running: bool
) -> tuple[Problem, ...]:
    """Return the unresolved problems that only this host knows about. Problems that are visible in the backup storage
    are omitted, because the storage shows whether they have since been resolved.

    The error from the last failed read of etcd (`source_problem`) is also omitted, because the status already reports
    it as a failed backup attempt.
    """
    of_runs = (RUN_KILLED.code, UNIT_FAILED.code, DELETION_REFUSED.code, *(() if is_running else (INTERRUPTED,)))

    def is_unrecorded(own: Problem) -> bool:
        """Check whether a problem cannot be seen from the repository. The repository stores verification results, but
        not the errors that prevented a verification from running.
        """
        is_promise = route_of(own.code).alert is Alert.PROMISES
        return is_promise or own.code in errors.catalogue() or own.code in of_runs or own.copy in plain_copies

    problems = [
        *open_problems(state, cluster, (PROMISES, RETENTION, HOSTS, DEFRAGMENTATION)),
        *(own for own in open_problems(state, cluster, (BACKUPS,)) if not own.copy and own.code != source_problem),
        *filter(is_unrecorded, open_problems(state, cluster, (CHECKS, MAINTENANCE))),
    ]
    return tuple(own for own in problems if not route_of(own.code).is_in_storage and not _is_damage(own.code))


def _is_damage(code: str) -> bool:
    kind = errors.catalogue().get(code)
    return kind is not None and kind.exit_status in (errors.ExitStatus.TAMPERED, errors.ExitStatus.VERIFICATION_FAILED)


def _of_copies(
    report: AgentReport, problems: Callable[[CopyOutcome], Problems], is_checked: Callable[[CopyOutcome], bool]
) -> ProblemSet | None:
    checked = {outcome.name: outcome for outcome in report.outcomes if is_checked(outcome)}
    found = (problem for outcome in checked.values() for problem in problems(outcome))
    return ProblemSet.of(found, (name for name in report.copies if name not in checked)) if checked else None


def _error_problems(copy: str, problem: errors.BackstayError | None) -> Problems:
    if problem is not None:
        yield Problem.of_error(problem, copy)


def _finding_problems(copy: str, findings: Iterable[Finding]) -> Problems:
    return (Problem.of_finding(finding, copy) for finding in findings)


def _routed_to(alert: Alert, findings: Iterable[Finding]) -> Iterator[Finding]:
    return (finding for finding in findings if route_of(finding.code).alert is alert)


def _errors(findings: Iterable[Finding]) -> Iterator[Finding]:
    return (finding for finding in findings if finding.severity is Severity.ERROR)
