"""Classify log events and counter increases as ongoing, recurring or over. This module does no I/O."""

from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from enum import IntEnum

from backstay.doctor.vitals.counters import Period
from backstay.doctor.vitals.log_events import Event, EventKind
from backstay.doctor.vitals.member import STALL_SECONDS, Vitals
from backstay.text.plural import counted

REPEATS = 3
JUST_NOW_SECONDS = 120

_SHORT_PERIOD_SECONDS = 600
_EPISODE_GAP_SECONDS = 30
_LONGEST_EPISODE_SECONDS = 300


class Course(IntEnum):
    """Whether a symptom or cause is ongoing, recurring, recent or over. Every value except `OVER` results in a warning."""

    OVER = 0
    JUST_NOW = 1
    REPEATED = 2
    OBSERVED = 3
    """The problem occurred while doctor was observing the member."""


def clock_text(time: float) -> str:
    """Format a timestamp as a time of day, such as `02:01 UTC`."""
    return f"{datetime.fromtimestamp(time, UTC):%H:%M} UTC"


def delays_of(
    member: Vitals, members: Sequence[Vitals], *kinds: EventKind, seconds: float = STALL_SECONDS
) -> list[Event]:
    """Return the events that lasted at least `seconds`, excluding those during a defragmentation, which is expected to
    block a member.
    """
    upkeep = [event for one in members for event in one.events(EventKind.DEFRAGMENTATION)]
    long = (event for event in member.events(*kinds) if event.seconds >= seconds)
    return [event for event in long if not any(overlap(event, work) for work in upkeep)]


def overlap(one: Event, other: Event) -> bool:
    """Check whether two events overlap, with a one-second tolerance because some logs have only whole-second timestamps."""
    return one.time - one.seconds <= other.time + 1 and other.time - other.seconds <= one.time + 1


def episodes_of(events: Iterable[Event]) -> list[list[Event]]:
    """Group nearby events into episodes, because a single stall produces many log lines. A continuing stall starts a
    new episode every five minutes.
    """
    episodes: list[list[Event]] = []
    for event in events:
        is_close = episodes and event.time - event.seconds - episodes[-1][-1].time <= _EPISODE_GAP_SECONDS
        if is_close and event.time - episodes[-1][0].time <= _LONGEST_EPISODE_SECONDS:
            episodes[-1].append(event)
        else:
            episodes.append([event])
    return episodes


def repeats(events: Sequence[Event], members: Sequence[Vitals]) -> int:
    """Count how many times the problem in `events` has occurred. Events that are close together count as one
    occurrence. An occurrence is ignored if it began just after a backup started.
    """
    return sum(not backups_during(episode[:1], (), members) for episode in episodes_of(events))


def course_of_events(events: Sequence[Event], now: float, members: Sequence[Vitals]) -> Course:
    """Classify logged events as recurring, recent or over."""
    if repeats(events, members) >= REPEATS:
        return Course.REPEATED
    is_fresh = sum(now - event.time <= JUST_NOW_SECONDS for event in events) >= REPEATS
    return Course.JUST_NOW if is_fresh else Course.OVER


def course_of_periods(periods: Sequence[Period], member: Vitals) -> Course:
    """Classify a problem as recurring, recent or over, given the sampling `periods` in which the metrics show it. The
    metrics do not show when the problem occurred within a period, so the time is taken from the log if possible.
    """
    if sum(not period.has_backup for period in periods) >= REPEATS:
        return Course.REPEATED
    if not periods or member.now - periods[-1].end > JUST_NOW_SECONDS:
        return Course.OVER
    if delays := member.events(EventKind.SLOW_SYNC, EventKind.SLOW_REQUEST, EventKind.LATE_HEARTBEAT):
        is_fresh = member.now - delays[-1].time <= JUST_NOW_SECONDS
    else:
        is_fresh = periods[-1].seconds <= _SHORT_PERIOD_SECONDS
    return Course.JUST_NOW if is_fresh else Course.OVER


def backups_during(events: Sequence[Event], periods: Sequence[Period], members: Sequence[Vitals]) -> str:
    """Check whether the events or periods coincided with a backup of a member. If they did, return a clause about that
    backup to append to a message. Otherwise, return an empty string.
    """
    for member in members:
        catch_ups = [period for period in member.periods if period.is_catch_up]
        snapshots = member.events(EventKind.SNAPSHOT)
        sent = [one for one in snapshots if not any(period.start <= one.time <= period.end for period in catch_ups)]
        if any(0 <= event.time - one.time <= event.seconds + _EPISODE_GAP_SECONDS for event in events for one in sent):
            return f", just after a backup of {member.name} started"
        saving = [one for one in member.periods if one.has_backup and one.seconds <= _SHORT_PERIOD_SECONDS]
        if any(one.start <= period.start + period.seconds / 2 <= one.end for period in periods for one in saving):
            return f"; a backup of {member.name} was running at the time"
    return ""


def events_text(events: Sequence[Event], one: str, several: str = "") -> str:
    """Format the number of `events`, the longest duration and the time of the last event."""
    longest = max(event.seconds for event in events)
    return f"{counted(len(events), one, several)} of up to {longest:.1f} s, last at {clock_text(events[-1].time)}"


def period_text(period: Period) -> str:
    """Format the time range of `period` as "at ..." or "between ... and ..."."""
    start = clock_text(period.start)
    end = clock_text(period.end)
    return f"at {end}" if start == end else f"between {start.removesuffix(' UTC')} and {end}"
