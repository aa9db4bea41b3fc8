"""Compare a cluster's backup objectives with its audit log over a period. This module performs no I/O."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from enum import Enum
from itertools import groupby

from backstay.backups.agent.audit import Action, Reader, actions, readers
from backstay.backups.agent.gaps import Promises, Span, find_spans, spans_until
from backstay.backups.agent.status import ClusterStatus
from backstay.errors.findings import Finding, Severity
from backstay.errors.suggest import advice
from backstay.findings.backup_contents import HISTORY_BREAK
from backstay.findings.backups import (
    ATTEMPT_FAILED,
    COPIES_MISSING,
    COPY_BEHIND,
    COPY_UNREACHABLE,
    DRILL_FAILED,
    NOTHING_SAVED,
    RPO_BREACHED,
    RTO_BREACHED,
    RUN_KILLED,
)
from backstay.findings.catalogue import catalogue
from backstay.repository.record.entries import OK, WRITTEN_OFF, Entry, Kind, Promise
from backstay.repository.record.segments import Record

_ONE_EVENT = timedelta(hours=1)
"""Audit log entries from different repositories and hosts that are this close in time may be treated as one event: the
same history break (evidence of data loss) or recovery.
"""
_SAME_RUN = timedelta(hours=1)
"""The maximum time between a new repository's first backup and the audit log entry that adds the repository to the
policy. Both come from the same scheduled run, in either order.
"""
_WITH_OWN_EVENT = frozenset(
    kind.code
    for kind in (
        HISTORY_BREAK,
        ATTEMPT_FAILED,
        COPIES_MISSING,
        COPY_BEHIND,
        COPY_UNREACHABLE,
        DRILL_FAILED,
        NOTHING_SAVED,
        RPO_BREACHED,
        RTO_BREACHED,
        RUN_KILLED,
    )
)
"""Problem codes to ignore in status entries because other audit log entries already cover them."""


class EventKind(Enum):
    """The kinds of event that a report can list."""

    GAP = "gap"
    REPOSITORY_GAP = "repository-gap"
    UNKNOWN = "unknown"
    FAILED_BACKUP = "failed-backup"
    FAILED_DRILL = "failed-drill"
    SLOW_DRILL = "slow-drill"
    BREAK = "break"
    RECOVERY = "recovery"
    WRITE_OFF = "write-off"
    PROBLEM = "trouble"
    NEW_PROMISE = "new-promise"


@dataclass(frozen=True, slots=True, kw_only=True)
class Event:
    """An event in the audit report. `count` is normally the number of attempts or tests, and `results` contains their
    result codes.
    """

    kind: EventKind
    begin: datetime
    end: datetime
    repositories: tuple[str, ...] = ()
    hosts: tuple[str, ...] = ()
    results: tuple[str, ...] = ()
    count: int = 0
    seconds: float | None = None
    promise: Promise | None = None
    restored_time: datetime | None = None
    """For a recovery that may have discarded writes, the point in time to which the cluster was restored."""
    last_discarded: datetime | None = None
    """The time of the last write that the recovery discarded, if known."""

    @property
    def discarded(self) -> timedelta:
        """An upper bound on the time span of writes that the recovery discarded."""
        return (self.last_discarded or self.begin) - self.restored_time if self.restored_time else timedelta()


@dataclass(frozen=True, slots=True, kw_only=True)
class Report:
    """The audit report for one cluster. `status` is the current backup status, and `entries` are the audit log entries
    in the period, labelled with their repository.
    """

    status: ClusterStatus
    since: datetime
    until: datetime
    promise: Promise | None
    """The last backup policy in effect during the period."""
    promises: Promises
    entries: tuple[Entry, ...]
    events: tuple[Event, ...]
    lost: Mapping[str, int]
    """The number of missing or corrupt audit log files in each repository."""
    unknown_copies: tuple[str, ...] = ()
    """The required repositories whose audit log does not cover the whole period."""
    checked: Entry | None = None
    """The audit log entry from which `status` was taken, if the backups themselves were not read."""
    readers: tuple[Reader, ...] = ()
    actions: tuple[Action, ...] = ()

    @property
    def now(self) -> datetime:
        """The time at which the report was generated."""
        return self.status.now

    @property
    def repositories(self) -> list[str]:
        """The names of the repositories that the report covers: the ones that were read, and the ones that the backup
        policy required during the report's period.
        """
        promised = _promised_names(self.promises, self.since, self.until)
        read = [copy.name for copy in self.status.copies]
        # The user specified the repository by location instead of by name.
        is_only_one = len(promised) == 1 and set(promised).isdisjoint(read)
        return read if is_only_one else list(dict.fromkeys((*read, *promised)))

    @property
    def incidents(self) -> tuple[Event, ...]:
        """The events that represent a failure or problem."""
        return tuple(event for event in self.events if event.kind not in (EventKind.UNKNOWN, EventKind.NEW_PROMISE))

    @property
    def unknown(self) -> timedelta:
        """The total time that the audit log does not cover."""
        return sum((event.end - event.begin for event in self.of_kind(EventKind.UNKNOWN)), timedelta())

    @property
    def sort_key(self) -> tuple[object, ...]:
        """A sort key that orders clusters worst first, by current problems and then by past incidents."""
        present = self.status.sort_key if self.status.problems else ()
        gaps = len(self.of_kind(EventKind.GAP))
        return not present, present, -gaps, -len(self.incidents), -self.unknown, self.status.label

    def of_kind(self, *kinds: EventKind) -> list[Event]:
        """Return the events of the given kinds."""
        return [event for event in self.events if event.kind in kinds]

    def succeeded(self, kind: Kind) -> list[Entry]:
        """Return the successful audit log entries of the given kind."""
        return [entry for entry in self.entries if entry.kind is kind and entry.result == OK]


def make_report(
    status: ClusterStatus,
    records: Mapping[str, Record | None],
    since: datetime,
    promise: Promise | None = None,
    checked: Entry | None = None,
    until: datetime | None = None,
) -> Report:
    """Build the report for the period from `since` to `until`. By default, the period ends now.

    `records` maps each repository name to its audit log, or to None if the log is unreadable. `promise` contains the
    backup objectives, such as the RPO, that are currently configured in backstay.toml.
    """
    now = status.now
    end = now if until is None else min(until, now)
    entries = _entries_of(records)
    promises = Promises.of(entries, None if promise is None else (now, promise))
    spans = find_spans(entries, promises.rpos(), since=since, now=now, newest=status.newest)
    spans = spans_until(spans, promises.rpos(), end)
    if None in records.values():  # The missing backups may be in the unreadable repository.
        spans = [span._replace(is_unknown=True, begin=max(span.begin, since)) for span in spans]
    gaps = list(map(_span_event, spans))
    of_copies = list(_repository_spans(status, entries, promises, Span(since, end), spans))
    gaps += [
        Event(kind=EventKind.REPOSITORY_GAP, begin=span.begin, end=span.end, repositories=(name,))
        for name, span in of_copies
        if not span.is_unknown
    ]
    own = [entry for entry in entries if since <= entry.time <= end]
    events = [
        *_with_failed_backups(gaps, own),
        *_failed_drills(own, promises),
        *_breaks_and_recoveries(own),
        *_write_offs(own),
        *_current_problems(own),
        *(
            Event(kind=EventKind.NEW_PROMISE, begin=time, end=time, promise=changed)
            for time, changed in promises.changes[1:]
            if since <= time <= end
        ),
    ]
    histories = {name: record.trust_history for name, record in records.items() if record is not None}
    return Report(
        status=status,
        since=since,
        until=end,
        promise=(promise if end == now else None) or next(reversed(promises.during(since, end)), None),
        promises=promises,
        entries=tuple(own),
        events=tuple(sorted(events, key=lambda event: event.begin)),
        lost={name: record.lost for name, record in records.items() if record is not None and record.lost},
        unknown_copies=tuple(dict.fromkeys(name for name, span in of_copies if span.is_unknown)),
        checked=checked,
        readers=tuple(readers(histories, since, end)),
        actions=tuple(actions(histories, own, since, end)),
    )


def with_recorded_problems(status: ClusterStatus, checked: Entry) -> ClusterStatus:
    """Add the problems that an earlier status check logged (`checked`) to `status`. This is needed because a status
    that is computed from only the newest backups misses some problems. Logged RPO violations and reports that there is
    no backup are not added.
    """
    present = {finding.code for finding in status.findings} | {RPO_BREACHED.code, NOTHING_SAVED.code}
    kinds = catalogue()
    findings = (
        Finding(
            code=problem.code,
            severity=max(kinds[problem.code].severity, Severity.WARNING) if problem.code in kinds else Severity.WARNING,
            subject=problem.repository or status.cluster,
            evidence=f"{checked.host} reported `{problem.code}` at {checked.time:%Y-%m-%d %H:%M} UTC",
            remedy=advice("run `backstay status` to read the backups and show the details"),
        )
        for problem in checked.troubles
        if problem.code not in present
    )
    return replace(status, findings=(*status.findings, *findings))


def _entries_of(records: Mapping[str, Record | None]) -> list[Entry]:
    """Return the deduplicated entries of all audit logs, oldest first. Entries that refer to their own repository are
    labelled with its name.
    """
    named = (
        entry if entry.repository or entry.kind is Kind.VERDICT else replace(entry, repository=name)
        for name, record in records.items()
        for entry in (record.entries if record is not None else ())
    )
    entries = sorted(dict.fromkeys(named), key=lambda entry: entry.time)
    # Count each deleted backup once, even if its files were removed in several pruning passes.
    deletions = {(entry.repository, entry.subject): entry for entry in reversed(entries) if entry.kind is Kind.DELETION}
    return [
        entry
        for entry in entries
        if entry.kind is not Kind.DELETION or deletions[entry.repository, entry.subject] is entry
    ]


def _span_event(span: Span) -> Event:
    return Event(kind=EventKind.UNKNOWN if span.is_unknown else EventKind.GAP, begin=span.begin, end=span.end)


def _promised_names(promises: Promises, since: datetime, until: datetime) -> list[str]:
    return list(dict.fromkeys(name for promise in promises.during(since, until) for name, _ in promise.repositories))


def _repository_spans(
    status: ClusterStatus, entries: Sequence[Entry], promises: Promises, period: Span, of_cluster: Sequence[Span]
) -> Iterator[tuple[str, Span]]:
    """Yield the gaps between backups in each repository, and the periods for which the audit log has no information
    about it. Those that affect the whole cluster are omitted.

    This covers every repository that the backup policy listed during the reporting period. The current list would not
    be enough, because a repository may have been removed since, or the user may have specified only one.
    """
    states = {copy.name: copy.state for copy in status.copies if copy.state is not None}
    promised = _promised_names(promises, period.begin, period.end)
    if len(promised) == 1 and promised[0] not in states:
        return  # With a single repository, its gaps are already reported as the cluster's gaps.
    for name in promised:
        rpos, state = promises.rpos(name), states.get(name)
        own = [entry for entry in entries if entry.repository == name]
        if state is not None or any(entry.kind is Kind.BACKUP and entry.result == OK for entry in own):
            spans = find_spans(own, rpos, since=period.begin, now=status.now, newest=state.newest if state else None)
        else:
            gaps = (gap for gap in _gaps_by_failures(name, entries, status.now) if gap.end > period.begin)
            spans = [period._replace(is_unknown=True), *gaps]
        for span in spans_until(spans, rpos, period.end):
            last = span.end if span.end == period.end else span.end - _SAME_RUN
            is_expected = not span.is_unknown or name in _promised_names(promises, span.begin, last)
            if is_expected and not any(_overlap(span, whole) >= 1 for whole in of_cluster):
                yield name, span


def _gaps_by_failures(name: str, entries: Sequence[Entry], now: datetime) -> Iterator[Span]:
    """Infer the periods in which the repository `name` received no backups. Its own audit log was not read, so the logs
    of the other repositories are used.

    A gap begins at the last backup before a failed attempt. It ends at the first status entry that reports no problem
    for that repository.
    """
    saved = [entry.time for entry in entries if entry.kind is Kind.BACKUP and entry.result == OK]
    begin = None
    for entry in entries:
        if begin is None and entry.kind is Kind.BACKUP and entry.repository == name:
            begin = max((time for time in saved if time < entry.time), default=entry.time)
        elif begin is not None and entry.kind is Kind.VERDICT and all(one.repository != name for one in entry.troubles):
            yield Span(begin, entry.time)
            begin = None
    if begin is not None:
        yield Span(begin, now)


def _overlap(span: Span, other: Span) -> float:
    """Return the fraction of `span` in `other` (negative if disjoint), rounded because backups from the same run can
    differ by a few seconds.
    """
    return round((min(span.end, other.end) - max(span.begin, other.begin)) / (span.end - span.begin), 2)


def _with_failed_backups(gaps: Sequence[Event], entries: Sequence[Entry]) -> Iterator[Event]:
    """Yield each gap with the failed backup attempts that fall within it, followed by an event for each remaining
    series of failed attempts.
    """
    backups = [entry for entry in entries if entry.kind is Kind.BACKUP]
    explained = set[Entry]()
    for gap in gaps:
        failed = [
            entry
            for entry in backups
            if entry.result != OK
            and gap.kind is not EventKind.UNKNOWN
            and gap.begin <= entry.time <= gap.end
            and entry.repository in (gap.repositories or (entry.repository,))
        ]
        explained.update(failed)
        attempts = _event(gap.kind, failed) if failed else gap
        yield replace(attempts, begin=gap.begin, end=gap.end, repositories=gap.repositories)
    others = (entry for entry in backups if entry not in explained)
    yield from _series(EventKind.FAILED_BACKUP, others, lambda entry: entry.result != OK)


def _failed_drills(entries: Sequence[Entry], promises: Promises) -> Iterator[Event]:
    def is_slow(drill: Entry) -> bool:
        promise = promises.at(drill.time)
        took = timedelta(milliseconds=drill.milliseconds or 0)
        return drill.result == OK and promise is not None and took > promise.rto

    drills = [entry for entry in entries if entry.kind is Kind.DRILL]
    yield from _series(EventKind.FAILED_DRILL, drills, lambda drill: drill.result != OK)
    yield from _series(EventKind.SLOW_DRILL, drills, is_slow)


def _series(kind: EventKind, entries: Iterable[Entry], is_bad: Callable[[Entry], bool]) -> list[Event]:
    """Return an event for each series of consecutive entries in a repository for which `is_bad` is true. Series in
    different repositories are merged if they start and end at the same times.
    """
    series = [
        list(own)
        for (_, bad), own in groupby(
            sorted(entries, key=lambda entry: entry.repository), key=lambda entry: (entry.repository, is_bad(entry))
        )
        if bad
    ]
    joined: dict[tuple[datetime, datetime], list[Entry]] = {}
    for own in series:
        joined.setdefault((own[0].time, own[-1].time), []).extend(own)
    return [_event(kind, own) for own in joined.values()]


def _breaks_and_recoveries(entries: Sequence[Entry]) -> Iterator[Event]:
    for kind, event_kind in ((Kind.BREAK, EventKind.BREAK), (Kind.RECOVERY, EventKind.RECOVERY)):
        groups: list[list[Entry]] = []
        for entry in (entry for entry in entries if entry.kind is kind):
            if group := next((group for group in reversed(groups) if _is_same_event(group, entry)), None):
                group.append(entry)
            else:
                groups.append([entry])
        for group in groups:
            event = replace(_event(event_kind, group), end=group[0].time, count=1)
            loss = next((entry for entry in group if entry.restored is not None), None)
            yield (
                event
                if loss is None
                else replace(event, restored_time=loss.restored, last_discarded=loss.last_discarded)
            )


def _write_offs(entries: Sequence[Entry]) -> Iterator[Event]:
    lost = (entry for entry in entries if entry.kind is Kind.DELETION and entry.result == WRITTEN_OFF)
    for _, group in groupby(lost, key=lambda entry: (entry.time, entry.repository)):
        own = list(group)
        yield replace(_event(EventKind.WRITE_OFF, own), count=len(own))


def _is_same_event(group: Sequence[Entry], entry: Entry) -> bool:
    """Check whether the audit log entry `entry` describes the same history break or recovery as the entries in `group`.

    One recovery produces several entries. `recover` logs its duration, and the next backup to each repository logs its
    ID.
    """
    first = group[0]
    if entry.result != first.result:
        return False
    if entry.kind is Kind.RECOVERY:
        if ids := {own.subject for own in group if own.subject}:
            return entry.subject in ids or (not entry.subject and entry.time <= first.time)
        if not entry.subject:
            return (entry.time, entry.host) == (first.time, first.host)
        return entry.time - first.time <= timedelta(milliseconds=first.milliseconds or 0) + _ONE_EVENT
    is_repeated = any(own.repository == entry.repository and own.host == entry.host for own in group)
    return not is_repeated and entry.time - first.time <= _ONE_EVENT


def _current_problems(entries: Sequence[Entry]) -> Iterator[Event]:
    """Yield an event for each problem in the hosts' status entries. The problems in `_WITH_OWN_EVENT` are skipped
    because they have their own events.

    An event begins when a host first reports the problem, and ends at the first later entry in which that host no
    longer reports it. If the problem was never resolved, the event ends at the host's last entry.
    """
    verdicts = sorted((entry for entry in entries if entry.kind is Kind.VERDICT), key=lambda entry: entry.host)
    for host, own in groupby(verdicts, key=lambda entry: entry.host):
        lasting: dict[tuple[str, str], Event] = {}
        for entry in own:
            present = {
                (problem.repository, problem.cause or problem.code)
                for problem in entry.troubles
                if _WITH_OWN_EVENT.isdisjoint((problem.code, problem.cause))
            }
            for repository, code in sorted(present - lasting.keys()):
                lasting[repository, code] = Event(
                    kind=EventKind.PROBLEM,
                    begin=entry.time,
                    end=entry.time,
                    repositories=(repository,) if repository else (),
                    hosts=(host,),
                    results=(code,),
                )
            lasting = {key: replace(event, end=entry.time) for key, event in lasting.items()}
            yield from [lasting.pop(key) for key in sorted(lasting.keys() - present)]
        yield from lasting.values()


def _event(kind: EventKind, entries: Sequence[Entry]) -> Event:
    durations = [entry.milliseconds / 1000 for entry in entries if entry.milliseconds is not None]
    return Event(
        kind=kind,
        begin=min(entry.time for entry in entries),
        end=max(entry.time for entry in entries),
        repositories=tuple(dict.fromkeys(entry.repository for entry in entries)),
        hosts=tuple(dict.fromkeys(entry.host for entry in entries)),
        results=tuple(dict.fromkeys(entry.result for entry in entries)),
        count=len({(entry.time, entry.host) for entry in entries}),
        seconds=max(durations, default=None),
    )
