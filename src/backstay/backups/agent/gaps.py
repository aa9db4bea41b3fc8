"""Search the audit log for RPO violations and for periods that the log does not cover. This module performs no I/O.

The log can be incomplete, because a log file was lost or an older version of backstay took some of the backups. This is
detected because each backup's entry includes the time of the previous backup. If that previous backup has no entry, the
period before it is reported as unknown instead of as an RPO violation.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from itertools import pairwise
from typing import NamedTuple

from backstay.repository.record.entries import OK, RETIRED, Entry, Kind, Promise

_SAME_BACKUP = timedelta(minutes=1)
"""The tolerance for treating two timestamps as the same backup. Plain-file names have one-second resolution and use the
next free second on a collision.
"""
_ROUNDING = timedelta(seconds=1)
"""The resolution of times in the audit log."""


class Span(NamedTuple):
    """A gap between backups that is longer than the RPO. If `is_unknown` is set, this is instead a period for which the
    audit log has no information.
    """

    begin: datetime
    end: datetime
    is_unknown: bool = False


@dataclass(frozen=True, slots=True)
class Promises:
    """The history of a cluster's backup objectives, as (effective time, objectives) pairs, oldest first. The first pair
    also applies to all earlier times.

    A value of None means that the cluster was retired.
    """

    changes: tuple[tuple[datetime, Promise | None], ...] = ()

    @classmethod
    def of(cls, entries: Iterable[Entry], present: tuple[datetime, Promise] | None = None) -> Promises:
        """Build the history of the cluster's backup objectives, such as its RPO, from the sorted audit log `entries`.
        If the entries do not record any objectives, use the current ones in `present`.
        """
        changes: list[tuple[datetime, Promise | None]] = []
        for entry in entries:
            is_promise = entry.promise is not None or entry.result == RETIRED
            if is_promise and (not changes or changes[-1][1] != entry.promise):
                changes.append((entry.time, entry.promise))
        return cls(tuple(changes or filter(None, (present,))))

    def at(self, time: datetime) -> Promise | None:
        """Return the objectives that were in effect at `time`."""
        begun = (promise for since, promise in reversed(self.changes) if since <= time)
        return next(begun, self.changes[0][1] if self.changes else None)

    def during(self, since: datetime, until: datetime) -> list[Promise]:
        """Return all objectives that were in effect during the period, oldest first."""
        later = (promise for begin, promise in self.changes if since < begin <= until)
        return [promise for promise in (self.at(since), *later) if promise is not None]

    def rpos(self, repository: str = "") -> list[tuple[datetime, timedelta | None]]:
        """Return the RPO history of the cluster, or of one repository, as (effective time, RPO) pairs. The RPO is None
        for periods in which the cluster was retired or the repository was not configured.
        """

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
    """Return the backup gaps and unlogged periods that end after `since`, oldest first. `newest` is the time of the
    newest backup.
    """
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
    """Truncate the periods in `spans` so that none ends after `until`. A gap between backups is omitted if what remains
    of it does not exceed the RPO.
    """
    parts = (span._replace(end=min(span.end, until)) for span in spans if span.begin < until)
    return [span for span in parts if span.is_unknown or is_too_long(span.begin, span.end, rpos)]


def is_too_long(before: datetime, after: datetime, rpos: Sequence[tuple[datetime, timedelta | None]]) -> bool:
    """Check whether the RPO was exceeded between a backup taken at `before` and the time `after`. If the RPO changed
    during this period, each value applies only to the time when it was in effect.
    """
    ends = [*(min(since, after) for since, _ in rpos[1:]), after]
    return any(
        rpo is not None and (not number or since < after) and end - before > rpo
        for number, ((since, rpo), end) in enumerate(zip(rpos, ends, strict=True))
    )


def deadline_after_change(
    entries: Sequence[Entry], rpo: timedelta | None, newest: datetime | None, configured: datetime | None
) -> datetime | None:
    """Return the deadline for the next backup if the RPO was recently shortened to `rpo`, or None otherwise.

    The new RPO applies from the time at which it first appears in the audit log `entries`, which must be sorted. If it
    has not been logged yet, it applies from the time at which backstay.toml was changed (`configured`).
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
    """Yield `spans` with adjacent unknown periods merged."""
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
