"""Finds the times without a backup in the record, and the times about which the record says nothing. Pure.

Each recorded backup names the time of the one before it. If the record lacks that one, then an earlier release has made it, or a
file of the record is lost. The time before it is then unknown, and not a gap.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from itertools import pairwise
from typing import NamedTuple

from backstay.repository.record.entries import OK, RETIRED, Entry, Kind, Promise

_SAME_BACKUP = timedelta(minutes=1)
"""The name of a plain file has its time only to the second, and the next free one if that is taken."""
_ROUNDING = timedelta(seconds=1)
"""The record has whole seconds."""


class Span(NamedTuple):
    """A time without a backup that is longer than the RPO; or, with `is_unknown`, a time without a record."""

    begin: datetime
    end: datetime
    is_unknown: bool = False


@dataclass(frozen=True, slots=True)
class Promises:
    """Each promise with the time from which it was in force, oldest first. The first one also counts for the time before it.

    None stands for the time after the cluster was retired.
    """

    changes: tuple[tuple[datetime, Promise | None], ...] = ()

    @classmethod
    def of(cls, entries: Iterable[Entry], present: tuple[datetime, Promise] | None = None) -> Promises:
        """The promises in `entries`, which are sorted. If they have none, the `present` one."""
        changes: list[tuple[datetime, Promise | None]] = []
        for entry in entries:
            is_promise = entry.promise is not None or entry.result == RETIRED
            if is_promise and (not changes or changes[-1][1] != entry.promise):
                changes.append((entry.time, entry.promise))
        return cls(tuple(changes or filter(None, (present,))))

    def at(self, time: datetime) -> Promise | None:
        """The promise that was in force at `time`."""
        begun = (promise for since, promise in reversed(self.changes) if since <= time)
        return next(begun, self.changes[0][1] if self.changes else None)

    def during(self, since: datetime, until: datetime) -> list[Promise]:
        """The promises that were in force at any moment of a period, oldest first."""
        later = (promise for begin, promise in self.changes if since < begin <= until)
        return [promise for promise in (self.at(since), *later) if promise is not None]

    def rpos(self, repository: str = "") -> list[tuple[datetime, timedelta | None]]:
        """The RPO of the cluster, or of one repository, from each change on; None while the repository was not promised."""

        def rpo_of(promise: Promise) -> timedelta | None:
            return dict(promise.repositories).get(repository) if repository else promise.rpo

        return [(since, None if promise is None else rpo_of(promise)) for since, promise in self.changes]


def find_spans(
    entries: Iterable[Entry],
    rpos: Sequence[tuple[datetime, timedelta | None]],
    *,
    since: datetime,
    now: datetime,
    newest: datetime | None,
) -> list[Span]:
    """The gaps and the unknown times that end after `since`, oldest first. `newest` is the time of the newest backup."""
    backups = [entry for entry in entries if entry.kind is Kind.BACKUP and entry.result == OK]
    recorded = {entry.time for entry in backups}
    unrecorded = {entry.previous for entry in backups if entry.previous is not None} - recorded
    last = max((time for time in recorded if time <= now), default=None)
    if newest is not None and (last is None or newest - last > _SAME_BACKUP):
        unrecorded.add(newest)
    times = sorted(time for time in recorded | unrecorded if time <= now)
    spans = [Span(since, times[0] if times else now, is_unknown=True)]
    for before, after in pairwise((*times, now)):
        if is_too_long(before, after, rpos) if rpos else after in unrecorded:
            spans.append(Span(before, after, is_unknown=after in unrecorded))
    within = (span for span in spans if span.end > max(since, span.begin))
    return list(_joined(span._replace(begin=max(span.begin, since)) if span.is_unknown else span for span in within))


def spans_until(
    spans: Iterable[Span], rpos: Sequence[tuple[datetime, timedelta | None]], until: datetime
) -> list[Span]:
    """The parts of `spans` before `until`. A gap counts only if the RPO was exceeded by then."""
    parts = (span._replace(end=min(span.end, until)) for span in spans if span.begin < until)
    return [span for span in parts if span.is_unknown or is_too_long(span.begin, span.end, rpos)]


def is_too_long(before: datetime, after: datetime, rpos: Sequence[tuple[datetime, timedelta | None]]) -> bool:
    """Whether, at any moment up to `after`, the backup of the time `before` was older than the RPO of that moment allowed."""
    ends = [*(min(since, after) for since, _ in rpos[1:]), after]
    return any(
        rpo is not None and (not number or since < after) and end - before > rpo
        for number, ((since, rpo), end) in enumerate(zip(rpos, ends, strict=True))
    )


def deadline_after_change(
    entries: Sequence[Entry], rpo: timedelta | None, newest: datetime | None, configured: datetime | None
) -> datetime | None:
    """When the backup after the `newest` is late, if the RPO has just become shorter; otherwise None.

    The new `rpo` counts from its first verdict among the sorted `entries`, or else from when backstay.toml was `configured`.
    """
    if rpo is None or newest is None:
        return None
    changed = configured
    for entry in reversed(entries):
        if entry.promise is None:
            continue
        if entry.promise.rpo - rpo >= _ROUNDING:
            return min(newest + entry.promise.rpo, max(changed or entry.time, entry.time) + rpo)
        changed = entry.time
    return None


def _joined(spans: Iterable[Span]) -> Iterator[Span]:
    """Unknown times that touch are one."""
    last = None
    for span in spans:
        if last is not None and last.is_unknown and span.is_unknown and last.end >= span.begin:
            last = last._replace(end=span.end)
            continue
        if last is not None:
            yield last
        last = span
    if last is not None:
        yield last
