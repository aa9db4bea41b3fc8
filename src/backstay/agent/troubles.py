"""Finds the troubles in the report of a run, for each topic of `alerts`. A result of None means that the run has no news."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

from backstay import errors
from backstay.agent.alerts import Trouble
from backstay.agent.destination import POINTS_DISPUTED, POINTS_VANISHED
from backstay.agent.maintainer import MaintenanceReport
from backstay.agent.scheduled_retention import RETENTION_WAITS
from backstay.agent.scheduler import AgentReport, CopyOutcome
from backstay.errors.findings import Finding, Severity
from backstay.repository.retention.break_holds import HISTORY_BREAK

Problems = Iterator[tuple[str, str]]
_OF_RETENTION = frozenset(kind.code for kind in (RETENTION_WAITS, POINTS_DISPUTED, POINTS_VANISHED))


def of_backups(report: AgentReport) -> Trouble | None:
    """The backups that a run could not make."""

    def problems() -> Problems:
        if report.source_failure is not None:
            yield report.source_failure.kind.code, f"etcd could not be read: {report.source_failure}"
        for outcome in report.outcomes:
            yield from _error_problems(outcome.name, outcome.failure)
            yield from _finding_problems(outcome.name, _errors(outcome.stored.findings if outcome.stored else ()))

    tried = {outcome.name for outcome in report.outcomes}
    return Trouble.of(problems(), (name for name in report.copies if name not in tried)) if report.due else None


def of_breaks(report: AgentReport) -> Trouble | None:
    """The breaks about which nobody has decided."""

    def problems(outcome: CopyOutcome) -> Problems:
        yield from _finding_problems(
            outcome.name, (found for found in outcome.findings if found.code == HISTORY_BREAK.code)
        )

    return _of_copies(report, problems, lambda outcome: outcome.stored is not None)


def of_checks(report: AgentReport) -> Trouble | None:
    """The verifications and drills that have failed."""

    def problems(outcome: CopyOutcome) -> Problems:
        yield from _error_problems(outcome.name, outcome.check_failure)
        yield from _finding_problems(outcome.name, _errors(outcome.check.findings if outcome.check else ()))
        if outcome.maintenance is not None:
            yield from _error_problems(outcome.name, outcome.maintenance.drill_failure)
            yield from _finding_problems(outcome.name, _errors(outcome.maintenance.findings))

    return _of_copies(report, problems, lambda outcome: bool(outcome.check or outcome.check_failure))


def of_retention(report: AgentReport) -> Trouble | None:
    """Why expired backups stay, and backups that leave although they should stay."""

    def problems(outcome: CopyOutcome) -> Problems:
        yield from _finding_problems(outcome.name, (found for found in outcome.findings if found.code in _OF_RETENTION))
        yield from _error_problems(outcome.name, outcome.maintenance.delete_failure if outcome.maintenance else None)

    return _of_copies(report, problems, lambda outcome: outcome.check is not None)


def of_maintenance(report: MaintenanceReport) -> Trouble:
    """What a maintainer could not do, or has found."""

    def problems() -> Problems:
        for outcome in report.outcomes:
            yield from _finding_problems(outcome.name, _errors(outcome.result.findings if outcome.result else ()))
            yield from _error_problems(outcome.name, outcome.failure)

    return Trouble.of(problems())


def of_error(problem: errors.BackstayError) -> Trouble:
    """The trouble of a run that `problem` has ended."""
    return Trouble((problem.kind.code,), (f"{problem}\nNext: {problem.next_step}",))


def _of_copies(
    report: AgentReport, problems: Callable[[CopyOutcome], Problems], is_checked: Callable[[CopyOutcome], bool]
) -> Trouble | None:
    checked = {outcome.name: outcome for outcome in report.outcomes if is_checked(outcome)}
    found = (problem for outcome in checked.values() for problem in problems(outcome))
    return Trouble.of(found, (name for name in report.copies if name not in checked)) if checked else None


def _error_problems(copy: str, problem: errors.BackstayError | None) -> Problems:
    if problem is not None:
        # A storage that is down refuses one connection and lets the next one wait. That is one trouble.
        kind = errors.STORAGE_UNREACHABLE if problem.kind is errors.COPY_LATE else problem.kind
        yield f"{copy} {kind.code}", f"{copy}: {problem}\nNext: {problem.next_step}"


def _finding_problems(copy: str, findings: Iterable[Finding]) -> Problems:
    return ((f"{copy} {finding.code}", f"{copy}: {finding}\nNext: {finding.remedy}") for finding in findings)


def _errors(findings: Iterable[Finding]) -> Iterator[Finding]:
    return (finding for finding in findings if finding.severity is Severity.ERROR)
