"""Computes the time ranges that the change archive covers without gaps, for `backstay list` and for showing which
ranges a plan would remove.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from itertools import groupby, zip_longest

lazy from backstay.repository.archive.timeline import State, Timeline, time_of
lazy from backstay.repository.archive.windows import Window


@dataclass(frozen=True, slots=True)
class ArchivedSpan:
    """A gap-free range of the change archive: any second from `begin` to `end`, and any revision from `start` to
    `last`, can be restored.

    If `is_sampled` is true, timestamps are known only for the revisions at which the timer ran.
    """

    cluster: str
    lineage: str
    begin: datetime
    end: datetime
    start: int
    last: int
    is_sampled: bool = False
    branch_end: str = ""
    """The `--at` value that selects the end of this span. It is set only if the change archive has forked and the span
    lies on one of the branches.
    """


def archived_spans(timeline: Timeline) -> Sequence[ArchivedSpan]:
    """Return the archived spans, sorted by cluster and start time. Unreadable parts of the change archive are omitted."""
    return _joined([span for window in timeline.windows for span in _up_to_next_backups(timeline, window)])


def _up_to_next_backups(timeline: Timeline, window: Window) -> Iterator[ArchivedSpan]:
    """Yield the time spans that can be restored from the changes archived after one backup (`window`).

    If the changes were archived by periodic timer runs, later backups can extend the span. Each one does so if its
    revision history continues from the end of the span without a gap.
    """
    if window.is_branch:
        yield from (replace(span, branch_end=State.within(window, span.last).address()) for span in _spans_of(window))
        return
    if not window.is_sampled:
        yield from _spans_of(window)
        return
    (span,) = _spans_of(window)
    for later in (point for point in timeline.points if point.lineage == span.lineage and point.is_after(window.point)):
        if timeline.is_locked(later) or later.is_state_only or timeline.facts(later).compact_revision > span.last + 1:
            break
        last = max(span.last, timeline.facts(later).revision)
        span = replace(span, end=max(span.end, later.time.replace(microsecond=0)), last=last)
    yield span


def gap_ends(spans: Sequence[ArchivedSpan]) -> Iterator[datetime | None]:
    """For each archived time span, yield the time at which the gap after it ends. Yield None if there is no gap or the
    span is the cluster's last.
    """
    covered: dict[str, datetime] = {}
    for span, following in zip_longest(spans, spans[1:]):
        end = covered[span.cluster] = max(span.end, covered.get(span.cluster, span.end))
        is_gap = following and following.cluster == span.cluster and (following.begin - end).total_seconds() > 1
        yield following.begin if is_gap else None


def lost_spans(before: Timeline, after: Timeline) -> Sequence[ArchivedSpan]:
    """Return the archived time ranges that can be restored in the timeline `before` but are wholly or partly missing
    from the timeline `after`.
    """
    kept = {(window.point.id, window.end, len(window.seconds)) for window in after.windows}
    lost = (window for window in before.windows if (window.point.id, window.end, len(window.seconds)) not in kept)
    return _joined([span for window in lost for span in _spans_of(window)])


def _joined(pieces: Sequence[ArchivedSpan]) -> Sequence[ArchivedSpan]:
    found: list[ArchivedSpan] = []
    for span in sorted(pieces, key=lambda span: (span.cluster, span.lineage, span.begin, span.start)):
        if found and _touch(found[-1], span):
            last = found[-1]
            found[-1] = replace(
                last,
                end=max(last.end, span.end),
                start=min(last.start, span.start),
                last=max(last.last, span.last),
                is_sampled=last.is_sampled or span.is_sampled,
            )
        else:
            found.append(span)
    return sorted(found, key=lambda span: (span.cluster, span.begin))


def _spans_of(window: Window) -> Iterator[ArchivedSpan]:
    """Split `window` into periods of uninterrupted archiving, and yield them. Revisions that were written during an
    interruption belong to the period after it.
    """
    point, seconds = window.point, window.seconds
    if window.is_sampled:
        begin = point.time.replace(microsecond=0)
        end = max(begin, time_of(max(seconds)))
        yield ArchivedSpan(point.cluster, point.lineage, begin, end, window.start, window.end, is_sampled=True)
        return
    rows = [
        [second for _, second in row] for _, row in groupby(enumerate(sorted(seconds)), lambda pair: pair[1] - pair[0])
    ]
    if not rows and window.end > window.start:
        made = point.time.replace(microsecond=0)
        yield ArchivedSpan(point.cluster, point.lineage, made, made, window.start, window.end)
    ranges = sorted((max(map(seconds.__getitem__, row)), row[0], row) for row in rows)
    start = window.start
    for number, (highest, _, row) in enumerate(ranges, 1):
        last = window.end if number == len(ranges) else highest
        first = min(start, *map(seconds.__getitem__, row))
        yield ArchivedSpan(point.cluster, point.lineage, time_of(row[0]), time_of(row[-1]), first, last)
        start = last + 1


def _touch(one: ArchivedSpan, later: ArchivedSpan) -> bool:
    """Check whether two spans are on the same lineage and branch, and are contiguous in both time and revision."""
    is_close = (
        (later.begin - one.end).total_seconds() <= 1 and later.start <= one.last + 1 and one.start <= later.last + 1
    )
    return is_close and one.lineage == later.lineage and one.branch_end == later.branch_end
