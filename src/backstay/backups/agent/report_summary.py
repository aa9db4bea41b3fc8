"""Format the audit report as text. The terminal and the web page share these sentences."""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from datetime import time, timedelta
from enum import Enum
from itertools import pairwise
from typing import NamedTuple

from backstay import errors
from backstay.backups.agent.audit import COVERAGE, HOST, KEY_CHANGE, Action
from backstay.backups.agent.report import Event, EventKind, Report
from backstay.backups.agent.run_problems import INTERRUPTED
from backstay.backups.agent.status_summary import headline_of, problem_phrase, retirement_text, summary
from backstay.findings.backups import (
    DELETION_OVERDUE,
    DRILL_OVERDUE,
    POINTS_DISPUTED,
    POINTS_VANISHED,
    RETENTION_WAITS,
    RTO_UNMEASURED,
)
from backstay.findings.catalogue import catalogue
from backstay.findings.repositories import DELETION_REFUSED
from backstay.formats.break_kind import BreakKind
from backstay.repository.notes.verification_results import DRILLED
from backstay.repository.record.entries import JOINED, OK, ROLLED_BACK, Kind, Promise
from backstay.text.plural import counted, enumerated
from backstay.text.times import moment_text
from backstay.text.values import span_text, took_text

_OF_RETENTION = frozenset(
    kind.code for kind in (DELETION_OVERDUE, DELETION_REFUSED, POINTS_DISPUTED, POINTS_VANISHED, RETENTION_WAITS)
)
_OF_DRILLS = frozenset((DRILL_OVERDUE.code, RTO_UNMEASURED.code))
_NOUNS = {
    EventKind.GAP: ("RPO violation", "RPO violations"),
    EventKind.REPOSITORY_GAP: ("backup gap in one repository", "backup gaps in individual repositories"),
    EventKind.BREAK: ("data loss incident", "data loss incidents"),
    EventKind.RECOVERY: ("recovery", "recoveries"),
    EventKind.FAILED_DRILL: ("failed drill", "failed drills"),
    EventKind.SLOW_DRILL: ("slow drill", "slow drills"),
    EventKind.WRITE_OFF: ("lost backup", "lost backups"),
    EventKind.FAILED_BACKUP: ("failed attempt", "failed attempts"),
    EventKind.PROBLEM: ("other problem", "other problems"),
}
_SUSPICIONS = ("mass deletion", "mass deletions")
_COUNTED = (EventKind.FAILED_DRILL, EventKind.SLOW_DRILL, EventKind.FAILED_BACKUP, EventKind.WRITE_OFF)
_RECOVERIES = {
    OK: "was recovered",
    JOINED: "had a member rejoined",
    ROLLED_BACK: "was rolled back to its pre-recovery state",
}


class ObjectiveResult(Enum):
    """Whether an objective was met during the reporting period."""

    KEPT = "kept"
    MISSED = "missed"
    PARTLY_UNKNOWN = "partly unknown"
    UNKNOWN = "unknown"

    @property
    def text(self) -> str:
        """The display text for the outcome. JSON output uses the enum value instead."""
        return _OUTCOME_TEXTS[self]


_OUTCOME_TEXTS = {
    ObjectiveResult.KEPT: "met",
    ObjectiveResult.MISSED: "not met",
    ObjectiveResult.PARTLY_UNKNOWN: "insufficient data",
    ObjectiveResult.UNKNOWN: "unknown",
}


class Objective(NamedTuple):
    """One objective in the report, with its target and the actual result."""

    name: str
    promised: str
    outcome: ObjectiveResult
    happened: str


def period_text(report: Report) -> str:
    """Describe the reporting period, for example `in the last 90 days` or `from 2026-07-01 to 2026-09-30`."""
    if report.until == report.now:
        return f"in the last {_length(report.until - report.since)}"
    if report.since.time() == report.until.time() == time.min:
        return f"from {report.since:%Y-%m-%d} to {report.until - timedelta(days=1):%Y-%m-%d}"
    return f"from {report.since:%Y-%m-%d %H:%M} to {report.until:%Y-%m-%d %H:%M} UTC"


def incidents_text(report: Report) -> str:
    """Summarise the incidents in the period, for example `1 RPO violation, 2 failed drills`, and the time for which
    there are no records.
    """
    if not report.entries and not report.incidents:
        return "no records available"
    text = _incident_counts(report) or "no incidents"
    return f"{text}; no records for {_length(report.unknown)}" if report.unknown else text


def opening_sentences(report: Report) -> Iterator[str]:
    """Yield the incident summary as full sentences that include the cluster name and the period."""
    subject = f"{report.status.label} {period_text(report)}"
    if report.unknown and (report.entries or report.incidents):
        yield f"{subject}: {_incident_counts(report) or 'no incidents recorded'}."
        yield f"Records are missing or incomplete for {_length(report.unknown)} of this period."
    else:
        yield f"{subject}: {incidents_text(report)}."


def _incident_counts(report: Report) -> str:
    counts = Counter(dict.fromkeys((*_NOUNS.values(), _SUSPICIONS), 0))
    for event in report.incidents:
        kind = event.kind
        counts[_SUSPICIONS if _is_suspicion(event) else _NOUNS[kind]] += event.count if kind in _COUNTED else 1
    return ", ".join(counted(count, *nouns) for nouns, count in counts.items() if count)


def present_text(report: Report) -> str:
    """Describe the cluster's current backup status."""
    retired = report.status.retired
    return summary(report.status) or ("OK" if retired is None else retirement_text(retired, report.now))


def overall_text(reports: Sequence[Report]) -> str:
    """Return the opening summary of a multi-cluster report, without the final full stop."""
    now = headline_of([report.status for report in reports])
    failing = sum(bool(report.incidents) for report in reports)
    past = f"{counted(failing, 'cluster')} had an incident" if failing else "No incidents were recorded"
    return f"{now}. {past} {period_text(reports[0])}"


def caveats(report: Report) -> Iterator[str]:
    """Yield a sentence for each source of data that the report could not read or did not check."""
    for copy in report.status.copies:
        if copy.failure is not None:
            yield f"Repository {copy.name} cannot be read, so its backups are not counted: {copy.failure}."
    for name, lost in report.lost.items():
        yield f"The audit log in {name} is incomplete: {counted(lost, 'file is', 'files are')} missing or corrupt."
    if unread := _unread(report):
        read = " and ".join(copy.name for copy in report.status.copies)
        yield f"The policy requires backups in {' and '.join(unread)}, but this report covers only {read}."
    if (checked := report.checked) is not None:
        when = moment_text(checked.time, report.now)
        yield f"Backup age was checked just now; all other checks were run by {checked.host} on {when} UTC."


def audit_limits(report: Report) -> Iterator[str]:
    """Yield sentences that describe the limitations of the report's access and action lists."""
    yield COVERAGE
    if any(reader.role == HOST for reader in report.readers):
        yield "Each host can decrypt only its own recent backups."
    covered = {name for reader in report.readers for name in reader.repositories}
    if others := [copy.name for copy in report.status.copies if copy.name not in covered]:
        yield f"This report does not show who had read access to the backups in {' and '.join(others)}."


def action_text(action: Action) -> str:
    """Describe an action. Key changes and moves are prefixed with the names of the affected repositories."""
    is_local = action.kind in (KEY_CHANGE, Kind.MOVE.value)
    return f"{', '.join(action.repositories)}: {action.text}" if is_local else action.text


def objectives(report: Report) -> list[Objective]:
    """Return the outcome of each objective: RPO, RTO, number of copies and retention."""
    promise = report.promise
    problems = report.of_kind(EventKind.PROBLEM)
    gaps = report.of_kind(EventKind.GAP)
    drills = report.of_kind(EventKind.FAILED_DRILL, EventKind.SLOW_DRILL)
    losses = [event for event in report.of_kind(EventKind.RECOVERY) if _has_lost_too_much(event, report)]
    deletions = [event for event in problems if _OF_RETENTION.intersection(event.results)]
    deletions += report.of_kind(EventKind.WRITE_OFF)
    backups = report.succeeded(Kind.BACKUP)
    is_watched = any(entry.kind is Kind.VERDICT for entry in report.entries)
    is_undrilled = any(_OF_DRILLS.intersection(event.results) for event in problems)
    promised = ("-",) * 4 if promise is None else _promised(promise)
    rpo = _outcome(report, [*gaps, *losses], backups)
    rto = _outcome(report, drills, report.succeeded(Kind.DRILL), is_partial=is_undrilled)
    copies = _outcome(report, report.of_kind(EventKind.REPOSITORY_GAP), backups, is_partial=bool(report.unknown_copies))
    return [
        Objective("RPO", promised[0], rpo, _rpo_text(report, gaps) + _discarded_text(report)),
        Objective("RTO", promised[1], rto, _rto_text(report)),
        Objective("Copies", promised[2], copies, _copies_text(report)),
        Objective("Retention", promised[3], _outcome(report, deletions, is_watched), _retention_text(report)),
    ]


def event_text(event: Event, report: Report) -> str:
    """Describe an event, without its timestamp."""
    where = f" in {' and '.join(event.repositories)}" if event.repositories else ""
    reasons = "; ".join(map(_meaning, event.results))
    length = _length(event.end - event.begin)
    took = "" if event.seconds is None else span_text(timedelta(seconds=event.seconds))
    match event.kind:
        case EventKind.GAP | EventKind.REPOSITORY_GAP:
            why = f"{counted(event.count, 'attempt')} failed: {reasons}" if event.count else "no attempts were recorded"
            return f"no backup{where} for {length}{' (ongoing)' if event.end == report.until else ''}; {why}"
        case EventKind.UNKNOWN:
            return f"records are missing or incomplete ({length})"
        case EventKind.FAILED_BACKUP:
            return f"{counted(event.count, 'backup attempt')} failed{where}: {reasons}"
        case EventKind.FAILED_DRILL:
            return f"{counted(event.count, 'drill')} failed{where}: {reasons}"
        case EventKind.SLOW_DRILL:
            return f"{counted(event.count, 'drill')}{where} exceeded the RTO, taking up to {took}"
        case EventKind.BREAK if _is_suspicion(event):
            return "many keys were deleted at once, so the preceding backup was put on hold to prevent it from expiring"
        case EventKind.BREAK:
            return f"{', '.join(event.results)}; the preceding backup was put on hold to prevent it from expiring"
        case EventKind.RECOVERY if event.results[0] in _RECOVERIES:
            return (
                f"the cluster {_RECOVERIES[event.results[0]]}{f' in {took}' if took else ''}{_loss_text(event, report)}"
            )
        case EventKind.RECOVERY:
            return f"a recovery failed: {reasons}"
        case EventKind.WRITE_OFF:
            return (
                f"{counted(event.count, 'backup was', 'backups were')} irreparably corrupt{where} and recorded as lost"
            )
        case EventKind.PROBLEM:
            phrase = problem_phrase(event.results[0], " and ".join(event.repositories) or report.status.cluster)
            return phrase or (f"{where.lstrip()}: {reasons}" if where else reasons)
        case EventKind.NEW_PROMISE if event.promise is not None:
            return "new policy: RPO {}, RTO {}, repositories {}, retention {}".format(*_promised(event.promise))
        case EventKind.NEW_PROMISE:
            return "the backup policy no longer applies because the cluster was retired or renamed"


def _meaning(code: str) -> str:
    """Return the first sentence of the description of an error or finding code, as a clause. An unknown code, which may
    come from a newer release, is shown as is.
    """
    kind = errors.catalogue().get(code) or catalogue().get(code)
    if kind is None:
        return "the run was interrupted" if code == INTERRUPTED else f"problem `{code}`"
    sentence = kind.meaning.partition(". ")[0].rstrip(".")
    return sentence if sentence[1:2].isupper() else sentence[:1].lower() + sentence[1:]


def _is_suspicion(event: Event) -> bool:
    return event.kind is EventKind.BREAK and event.results == (BreakKind.KEYS_LOST.value,)


def _loss_text(recovery: Event, report: Report) -> str:
    if recovery.restored_time is None:
        return ""
    what = "any later writes" if recovery.last_discarded is None else f"{_length(recovery.discarded)} of writes"
    return f"; it was restored to {moment_text(recovery.restored_time, report.now)} UTC, discarding {what}"


def _has_lost_too_much(recovery: Event, report: Report) -> bool:
    promise = report.promises.at(recovery.begin)
    return promise is not None and recovery.discarded > promise.rpo


def _discarded_text(report: Report) -> str:
    worst = max(report.of_kind(EventKind.RECOVERY), key=lambda recovery: recovery.discarded, default=None)
    if worst is None or worst.discarded <= timedelta():
        return ""
    return (
        f"; a recovery discarded {'up to ' if worst.last_discarded is None else ''}{_length(worst.discarded)} of writes"
    )


def _unread(report: Report) -> list[str]:
    """Return the repositories that the report should cover but has no data for, because they were not read and the
    audit log does not list any successful backup to them.
    """
    known = {copy.name for copy in report.status.copies} | {entry.repository for entry in report.succeeded(Kind.BACKUP)}
    return [name for name in report.repositories if name not in known]


def _promised(promise: Promise) -> tuple[str, str, str, str]:
    copies = ", ".join(name for name, _ in promise.repositories)
    return span_text(promise.rpo), span_text(promise.rto), copies, promise.retention


def _outcome(report: Report, misses: Sequence[Event], evidence: object, *, is_partial: bool = False) -> ObjectiveResult:
    """Determine whether an objective, such as the RPO, was met. It counts as met only if it was never missed, there is
    supporting `evidence`, and the audit log covers the whole period.
    """
    if misses:
        return ObjectiveResult.MISSED
    if not evidence or report.promise is None:
        return ObjectiveResult.UNKNOWN
    return ObjectiveResult.PARTLY_UNKNOWN if is_partial or report.unknown or report.lost else ObjectiveResult.KEPT


def _rpo_text(report: Report, gaps: Sequence[Event]) -> str:
    if gaps:
        longest = _length(max(gap.end - gap.begin for gap in gaps))
        return f"1 gap of {longest}" if len(gaps) == 1 else f"{len(gaps)} gaps of up to {longest}"
    times = sorted({entry.time for entry in report.succeeded(Kind.BACKUP)})
    unknown = report.of_kind(EventKind.UNKNOWN)
    pauses = [
        after - before
        for before, after in pairwise(times)
        if not any(span.begin < after and before < span.end for span in unknown)
    ]
    if pauses:
        return f"at most {_length(max(pauses))} between backups"
    return f"{counted(len(times), 'backup')} recorded"


def _rto_text(report: Report) -> str:
    passed = report.succeeded(Kind.DRILL)
    failed = sum(entry.kind is Kind.DRILL for entry in report.entries) - len(passed)
    if not passed:
        return f"{counted(failed, 'drill')} failed" if failed else "no drills recorded"
    slowest = timedelta(milliseconds=max(entry.milliseconds or 0 for entry in passed))
    parts = [f"{counted(len(passed), 'drill')} passed (longest: {took_text(slowest)})"]
    if without_etcd := sum(entry.level != DRILLED for entry in passed):
        parts.append(f"{without_etcd} ran without starting etcd")
    return "; ".join((*parts, *([f"{failed} failed"] if failed else ())))


def _copies_text(report: Report) -> str:
    counts = Counter(entry.repository for entry in report.succeeded(Kind.BACKUP))
    names = [name for name in report.repositories if name not in _unread(report)]
    text = ", ".join(f"{counted(counts[name], 'backup')} in {name}" for name in names) or "no backups recorded"
    # Mention incomplete records only if they are limited to some repositories. If they affect the whole report, the
    # summary already mentions them.
    if report.unknown_copies and not report.unknown:
        return f"{text}; records for {enumerated(report.unknown_copies)} are incomplete"
    return text


def _retention_text(report: Report) -> str:
    deletions = report.succeeded(Kind.DELETION)
    refused = any(DELETION_REFUSED.code in event.results for event in report.of_kind(EventKind.PROBLEM))
    if not deletions:
        return "the storage rejected deletions" if refused else "no deletions recorded"
    youngest = min(entry.time - (entry.made or entry.time) for entry in deletions)
    counts = Counter(entry.repository for entry in deletions)
    return f"deleted: {_by_repository(counts, counts)}; all at least {span_text(youngest, units=1)} old"


def _by_repository(counts: Counter[str], names: Iterable[str]) -> str:
    return ", ".join(f"{counts[name]} in {name}" for name in names)


def _length(span: timedelta) -> str:
    """Format a duration. A minute or more is rounded to minutes, and about two days or more to hours. Rounding hides
    variations of a few seconds in the start times of nightly backups.
    """
    unit = timedelta(hours=1) if span > timedelta(hours=47) else timedelta(minutes=1)
    return span_text(round(span / unit) * unit if span >= unit else span)
