"""A report in words. The terminal and the web page show the same sentences."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from datetime import timedelta
from enum import Enum
from itertools import pairwise
from typing import NamedTuple

from backstay.agent.destination import POINTS_DISPUTED, POINTS_VANISHED
from backstay.agent.report import Event, EventKind, Report
from backstay.agent.scheduled_retention import RETENTION_WAITS
from backstay.agent.status import DELETION_OVERDUE
from backstay.agent.status_summary import headline, summary
from backstay.repository.notes.verification_results import DRILLED
from backstay.repository.record.entries import JOINED, OK, ROLLED_BACK, Kind, Promise
from backstay.text.plural import counted
from backstay.text.times import moment_text
from backstay.text.values import span_text

_OF_RETENTION = frozenset(kind.code for kind in (DELETION_OVERDUE, POINTS_DISPUTED, POINTS_VANISHED, RETENTION_WAITS))
_NOUNS = {
    EventKind.GAP: ("gap", "gaps"),
    EventKind.BREAK: ("loss of data", "losses of data"),
    EventKind.RECOVERY: ("recovery", "recoveries"),
    EventKind.FAILED_DRILL: ("failed drill", "failed drills"),
    EventKind.SLOW_DRILL: ("slow drill", "slow drills"),
    EventKind.REPOSITORY_GAP: ("gap in one repository", "gaps in one repository"),
    EventKind.FAILED_BACKUP: ("failed attempt", "failed attempts"),
    EventKind.TROUBLE: ("other trouble", "other troubles"),
}
_COUNTED = (EventKind.FAILED_DRILL, EventKind.SLOW_DRILL, EventKind.FAILED_BACKUP)
_RECOVERIES = {OK: "was recovered", JOINED: "got a member back", ROLLED_BACK: "was put back as before a recovery"}


class Outcome(Enum):
    """Whether a promise was kept in the period."""

    KEPT = "kept"
    MISSED = "missed"
    PARTLY_UNKNOWN = "partly unknown"
    UNKNOWN = "unknown"


class Objective(NamedTuple):
    """One promise, and what has happened."""

    name: str
    promised: str
    outcome: Outcome
    happened: str


def period_text(report: Report) -> str:
    """The length of the period."""
    return _length(report.now - report.since)


def incidents_text(report: Report) -> str:
    """What went wrong in the period, such as `1 gap, 2 failed drills`, and how much of it is unknown."""
    if not report.entries and not report.incidents:
        return "unknown, because there is no record"
    counts = Counter[EventKind]()
    for event in report.incidents:
        counts[event.kind] += event.count if event.kind in _COUNTED else 1
    text = ", ".join(counted(counts[kind], *nouns) for kind, nouns in _NOUNS.items() if counts[kind]) or "no incident"
    return f"{text}; unknown for {_length(report.unknown)}" if report.unknown else text


def present_text(report: Report) -> str:
    """The verdict at the end of the period."""
    return summary(report.status) or "OK"


def overall_text(reports: Sequence[Report]) -> str:
    """The first sentence about several clusters, without a full stop."""
    now = headline(sum(bool(report.status.troubles) for report in reports), len(reports))
    troubled = sum(bool(report.incidents) for report in reports)
    return f"{now} now; {troubled or 'none'} had a recorded incident in the last {period_text(reports[0])}"


def caveats(report: Report) -> Iterator[str]:
    """What the report could not read, as sentences."""
    for copy in report.status.copies:
        if copy.failure is not None:
            yield f"{copy.name} cannot be read, so its backups are not counted: {copy.failure}."
    for name, lost in report.lost.items():
        yield f"The record in {name} is incomplete: {counted(lost, 'file is', 'files are')} missing or damaged."
    if (checked := report.checked) is not None:
        when = moment_text(checked.time, report.now)
        yield f"The age of the backups was checked now, and everything else by {checked.host} on {when} UTC."


def objectives(report: Report) -> list[Objective]:
    """RPO, RTO, copies and retention."""
    promise = report.promise
    gaps, drills = report.of_kind(EventKind.GAP), report.of_kind(EventKind.FAILED_DRILL, EventKind.SLOW_DRILL)
    deletions = [event for event in report.of_kind(EventKind.TROUBLE) if _OF_RETENTION.intersection(event.results)]
    behind = report.of_kind(EventKind.REPOSITORY_GAP)
    backups = report.succeeded(Kind.BACKUP)
    has_all = {entry.repository for entry in backups} >= {copy.name for copy in report.status.copies}
    is_watched = any(entry.kind is Kind.VERDICT for entry in report.entries)
    promised = ("-",) * 4 if promise is None else _promised(promise)
    copies = _outcome(report, behind, has_all)
    if copies is Outcome.KEPT and report.has_unknown_copy:
        copies = Outcome.PARTLY_UNKNOWN
    return [
        Objective("RPO", promised[0], _outcome(report, gaps, backups), _rpo_text(report, gaps)),
        Objective("RTO", promised[1], _outcome(report, drills, report.succeeded(Kind.DRILL)), _rto_text(report)),
        Objective("Copies", promised[2], copies, _copies_text(report)),
        Objective("Retention", promised[3], _outcome(report, deletions, is_watched), _retention_text(report)),
    ]


def event_text(event: Event, report: Report) -> str:
    """What has happened, without its time."""
    where = f" in {' and '.join(event.repositories)}" if event.repositories else ""
    codes = ", ".join(event.results)
    length = _length(event.end - event.begin)
    took = "" if event.seconds is None else span_text(timedelta(seconds=event.seconds))
    match event.kind:
        case EventKind.GAP | EventKind.REPOSITORY_GAP:
            why = f"{counted(event.count, 'attempt')} failed ({codes})" if event.count else "no attempt is recorded"
            return f"no backup{where} for {length}{', so far' if event.end == report.now else ''}; {why}"
        case EventKind.UNKNOWN:
            return f"unknown: no complete record of {length}"
        case EventKind.FAILED_BACKUP:
            return f"{counted(event.count, 'attempt')} to back up failed{where} ({codes})"
        case EventKind.FAILED_DRILL:
            return f"{counted(event.count, 'drill')} failed{where} ({codes})"
        case EventKind.SLOW_DRILL:
            return f"{counted(event.count, 'drill')}{where} took too long: up to {took}"
        case EventKind.BREAK:
            return f"{codes}; the backup before that was held"
        case EventKind.RECOVERY if codes in _RECOVERIES:
            return f"the cluster {_RECOVERIES[codes]}{f', in {took}' if took else ''}"
        case EventKind.RECOVERY:
            return f"a recovery failed ({codes})"
        case EventKind.TROUBLE:
            return f"the trouble `{codes}`{where}"
        case EventKind.NEW_PROMISE:
            assert event.promise is not None
            return "new promise: RPO {}, RTO {}, copies in {}, retention {}".format(*_promised(event.promise))


def _promised(promise: Promise) -> tuple[str, str, str, str]:
    copies = ", ".join(name for name, _ in promise.repositories)
    return span_text(promise.rpo), span_text(promise.rto), copies, promise.retention


def _outcome(report: Report, misses: Sequence[Event], evidence: object) -> Outcome:
    if misses:
        return Outcome.MISSED
    if not evidence or report.promise is None:
        return Outcome.UNKNOWN
    return Outcome.PARTLY_UNKNOWN if report.unknown else Outcome.KEPT


def _rpo_text(report: Report, gaps: Sequence[Event]) -> str:
    if gaps:
        longest = _length(max(gap.end - gap.begin for gap in gaps))
        return f"1 gap of {longest}" if len(gaps) == 1 else f"{len(gaps)} gaps, the longest of {longest}"
    times = sorted({entry.time for entry in report.succeeded(Kind.BACKUP)})
    unknown = report.of_kind(EventKind.UNKNOWN)
    pauses = [
        after - before
        for before, after in pairwise(times)
        if not any(span.begin < after and before < span.end for span in unknown)
    ]
    if pauses:
        return f"at most {_length(max(pauses))} between two backups"
    return f"{counted(len(times), 'backup')} recorded"


def _rto_text(report: Report) -> str:
    passed = report.succeeded(Kind.DRILL)
    failed = sum(entry.kind is Kind.DRILL for entry in report.entries) - len(passed)
    if not passed:
        return f"{counted(failed, 'drill')} failed" if failed else "no drill is recorded"
    slowest = timedelta(milliseconds=max(entry.milliseconds or 0 for entry in passed))
    parts = [f"{counted(len(passed), 'drill')} passed in at most {span_text(slowest)}"]
    if without_etcd := sum(entry.level != DRILLED for entry in passed):
        parts.append(f"{without_etcd} of them started no etcd")
    return "; ".join((*parts, *([f"{failed} failed"] if failed else ())))


def _copies_text(report: Report) -> str:
    counts = Counter(entry.repository for entry in report.succeeded(Kind.BACKUP))
    return "backups: " + _by_repository(report, counts)


def _retention_text(report: Report) -> str:
    deletions = report.succeeded(Kind.DELETION)
    if not deletions:
        return "no deletion is recorded"
    youngest = min(entry.time - (entry.made or entry.time) for entry in deletions)
    counts = Counter(entry.repository for entry in deletions)
    return f"deleted: {_by_repository(report, counts, counts)}; none before {span_text(youngest, units=1)}"


def _by_repository(report: Report, counts: Counter[str], names: Iterable[str] = ()) -> str:
    return ", ".join(f"{counts[name]} in {name}" for name in names or (copy.name for copy in report.status.copies))


def _length(span: timedelta) -> str:
    """Rounded to minutes, or to hours from two days on: a nightly backup may start some seconds earlier than the one before it."""
    unit = timedelta(hours=1) if span > timedelta(hours=47) else timedelta(minutes=1)
    return span_text(round(span / unit) * unit if span >= unit else span)
