"""Decides from the vital signs of all members which one is ill, and why. Pure.

One ill member slows all others, so a sign counts only for the member that is its origin. One event names no cause: a pause can look
like one slow sync. docs/reference/health.md lists the limits.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from enum import IntEnum, StrEnum
from statistics import mean

from backstay.doctor.vitals.counters import Counters, Period
from backstay.doctor.vitals.log_events import Event, EventKind
from backstay.doctor.vitals.member import HOUR, Vitals
from backstay.text.plural import counted
from backstay.text.values import size_text

REPEATS = 3
STALL_SECONDS = 1.0
"""etcd warns of a sync that takes so long. Shorter delays count only together with the proof of their cause."""

_JUST_NOW_SECONDS = 120
_SHORT_PERIOD_SECONDS = 600
_EPISODE_GAP_SECONDS = 30
_LONGEST_EPISODE_SECONDS = 300
_SETTLING_SECONDS = 5
_PAUSED_SECONDS = 2.5
_STARVED_ANSWER_SECONDS = 0.15
_STARVED_WAIT = 0.5
_HEAVY_REQUESTS = 10
_HEAVY_BYTES_PER_REQUEST = 2_000_000
_HEAVY_BYTES_PER_SECOND = 4_000_000
_CONTRAST = 3
"""A member stands out if a sign is this many times as strong there as elsewhere."""


class Cause(StrEnum):
    """The values are those of `cause` in doctor's answer."""

    CRASHES = "etcd-crashes"
    PROCESS = "process-starved"
    DISK = "slow-disk"
    REQUESTS = "heavy-requests"
    NETWORK = "slow-network"
    UNKNOWN = "unknown"


class Course(IntEnum):
    """How an ailment stands. All but `OVER` are warnings."""

    OVER = 0
    JUST_NOW = 1
    REPEATED = 2
    OBSERVED = 3
    """It went on while doctor watched."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Ailment:
    """`member` is None if the cause is unknown."""

    cause: Cause
    member: Vitals | None
    evidence: str
    course: Course


def find_ailments(members: Sequence[Vitals]) -> list[Ailment]:
    """The crashes, the one cause that explains the delays best, and what the clients have suffered; warnings come first."""
    rules = (_starved_process, _slow_disk, _heavy_requests, _slow_network)  # each can cause the signs of the later ones
    delays = [found for rule in rules for member in members if (found := rule(member, members))]
    best = max(delays, key=lambda one: (one.course is Course.OBSERVED, one.course is not Course.OVER), default=None)
    ailments = [found for member in members if (found := _crashes(member))]
    ailments += [one for one in delays if best is not None and one.cause is best.cause]
    if (suffered := _symptoms(members)) is not None:
        is_explained = any(one.course is not Course.OVER for one in ailments)
        ailments.append(replace(suffered, course=Course.OVER) if is_explained else suffered)
    return sorted(ailments, key=lambda one: (one.course is Course.OVER, one.course is not Course.OBSERVED))


def clock_text(time: float) -> str:
    """A time of the last day, such as `02:01 UTC`."""
    return f"{datetime.fromtimestamp(time, UTC):%H:%M} UTC"


def slow_syncs(gain: Counters) -> str:
    """The proof that a disk is slow, or "". The longer the syncs, the fewer are needed."""
    limits = (  # the syncs above a limit, that limit, and the number and the share that are too many
        (gain.syncs_over_250ms, 0.25, 5, 0.1),
        (gain.syncs_over_250ms, 0.25, 20, 0.01),
        (gain.syncs_over_100ms, 0.1, 10, 0.5),
        (gain.syncs_over_1s, 1, REPEATS, 0),
    )
    for slow, seconds, number, share in limits:
        if slow >= max(number, share * gain.syncs):
            return f"{slow} of {gain.syncs} syncs took over {seconds} s"
    if gain.commits_over_1s - gain.defragmentations - gain.snapshots > REPEATS:
        return f"{gain.commits_over_1s} commits of the database took over 1 s"
    return ""


def _crashes(member: Vitals) -> Ailment | None:
    """The kubelet keeps only the log of the last crash. Its count and a short life show that this was not the first."""
    if member.log is None or not (crashes := member.events(EventKind.CRASH)):
        return None
    last, restarts = crashes[-1], member.log.restarts
    is_loop = restarts >= REPEATS and 0 < last.seconds < HOUR / REPEATS
    reason = next((crash.detail for crash in reversed(crashes) if crash.detail), "")
    evidence = f"{counted(len(crashes), 'crash', 'crashes')} in its log, last at {clock_text(last.time)}"
    evidence += f", and {restarts} restarts in all" if restarts > len(crashes) else ""
    evidence += f": {reason or 'it ended without a message, as after SIGKILL or a power cut'}"
    course = Course.REPEATED if len(crashes) >= REPEATS or is_loop else Course.OVER
    return Ailment(cause=Cause.CRASHES, member=member, evidence=evidence, course=course)


def _starved_process(member: Vitals, members: Sequence[Vitals]) -> Ailment | None:
    """If all members answer late, doctor's own machine or network may be the slow one."""
    seen, course = member.observation, Course.OBSERVED
    if (heavy := _heavy_requests(member, members)) is not None and heavy.course is not Course.OVER:
        return None
    elsewhere = max((sum(other.observation.pauses) for other in members if other is not member), default=0)
    syncs = member.events(EventKind.SLOW_SYNC)
    late = _stalls(member, members, EventKind.LATE_HEARTBEAT)
    late = [beat for beat in late if not any(_overlap(beat, sync) for sync in syncs)]
    late = list({round(beat.time): beat for beat in late}.values())  # a leader logs one line for each follower
    if len(seen.pauses) > 1 and sum(seen.pauses) >= max(_PAUSED_SECONDS, _CONTRAST * elsewhere):
        evidence = f"it stood still {len(seen.pauses)} times while doctor watched, for up to {max(seen.pauses):.1f} s"
    elif seen.processor_wait >= _STARVED_WAIT and mean(seen.answers) >= _STARVED_ANSWER_SECONDS:
        evidence = f"it waits for a processor most of the time, and needs {mean(seen.answers):.1f} s for any answer"
    elif late and _slow_disk(member, members) is None:
        evidence = f"{_described(late, 'pause')}, without a slow sync"
        course = _course_of_events(late, member.now, members)
    else:
        return None
    evidence = "; ".join(filter(None, (evidence, member.pressure)))
    return Ailment(cause=Cause.PROCESS, member=member, evidence=evidence, course=course)


def _slow_disk(member: Vitals, members: Sequence[Vitals]) -> Ailment | None:
    logged = _stalls(member, members, EventKind.SLOW_SYNC)
    slow = [period for period in member.last_hour if slow_syncs(period.gain) and not _is_upkeep(period)]
    proofs, course = [], _course_of_events(logged, member.now, members)
    if (watched := member.observation.period) is not None and slow_syncs(watched.gain):
        proofs, course = [f"{slow_syncs(watched.gain)} while doctor watched"], Course.OBSERVED
    elif slow:
        proofs = [f"{slow_syncs(slow[-1].gain)} {_during(slow[-1])}"]
        course = max(course, _course_of_periods(slow, member))
    elif len(logged) < 2:
        return None
    if logged:
        proofs.append(f"its log has {_described(logged, 'slow sync')}")
    evidence = "; ".join(proofs) + _backups_during(logged[-1:], slow[-1:], members)
    return Ailment(cause=Cause.DISK, member=member, evidence=evidence, course=course)


def _heavy_requests(member: Vitals, members: Sequence[Vitals]) -> Ailment | None:
    """Every large cluster has a slow list now and then, and a client that reads in pages asks for each key once."""

    def is_heavy(period: Period) -> bool:
        gain, database = period.gain, member.reading.database_bytes if member.reading is not None else 0
        too_much = max(_HEAVY_BYTES_PER_REQUEST * gain.slow_requests, _HEAVY_BYTES_PER_SECOND * period.seconds)
        return gain.slow_requests >= _HEAVY_REQUESTS and gain.sent_bytes - (gain.snapshots + 1) * database >= too_much

    large = [event for event in _stalls(member, members, EventKind.SLOW_REQUEST, seconds=0) if event.detail]
    keys = Counter(event.detail for event in large)
    episodes = _episodes(event for event in large if keys[event.detail] >= REPEATS)
    logged = [event for episode in episodes if _keeps_busy(episode) for event in episode]
    heavy = list(filter(is_heavy, member.last_hour))
    course = max(_course_of_events(logged, member.now, members), _course_of_periods(heavy, member))
    if (watched := member.observation.period) is not None and is_heavy(watched):
        heavy, course = [watched], Course.OBSERVED
    proofs = [
        f"it sent {size_text(one.gain.sent_bytes)} {_during(one)}, and {one.gain.slow_requests} requests were slow"
        for one in heavy[-1:]
    ]
    if not proofs and not logged:
        return None
    if large:
        commonest = ", ".join(key for key, _ in keys.most_common(3))
        proofs.insert(0, f"{_described(large, 'large request')}, for {commonest}")
    return Ailment(cause=Cause.REQUESTS, member=member, evidence="; ".join(proofs), course=course)


def _keeps_busy(requests: Sequence[Event]) -> bool:
    """Whether there are many, and one of them was at work for a good part of the time."""
    seconds = requests[-1].time - requests[0].time
    return len(requests) >= _HEAVY_REQUESTS and _CONTRAST * sum(request.seconds for request in requests) >= seconds


def _slow_network(member: Vitals, members: Sequence[Vitals]) -> Ailment | None:
    """It takes three members to tell at which end of a link the fault is. A pause slows the round trips only in one direction."""
    others = [other for other in members if other is not member]
    if len(others) < 2:
        return None
    seen = member.observation
    if member.reads_slowly and seen.period is not None and not _may_wait_for_disk(seen.read_seconds, seen.period.gain):
        elsewhere = max(other.observation.read_seconds for other in others)
        if min(seen.reads) >= max(seen.read_seconds / 2, _CONTRAST * elsewhere):
            evidence = f"it answers at once, but needs {seen.read_seconds:.1f} s to ask the leader; the others do not"
            return Ailment(cause=Cause.NETWORK, member=member, evidence=evidence, course=Course.OBSERVED)
    own = [_slow_round_trips(*link) for other in others for link in ((member, other), (other, member))]
    between_others = max(_slow_round_trips(one, other) for one in others for other in others)
    if min(own) < max(2, _CONTRAST * between_others) or _is_far_apart(members):
        return None
    course = _course_of_events(member.events(EventKind.SLOW_REQUEST), member.now, members)
    if member.reads_slowly:
        course = max(course, Course.JUST_NOW)
    evidence = f"{sum(own)} round trips to and from it took over 0.2 s, unlike those between the others"
    return Ailment(cause=Cause.NETWORK, member=member, evidence=evidence, course=course)


def _may_wait_for_disk(read_seconds: float, gain: Counters) -> bool:
    """A read waits for the writes before it, which may take several syncs."""
    sync_seconds = gain.sync_milliseconds / 1000 / max(1, gain.syncs)
    return bool(gain.commits_over_1s) or read_seconds < 2 * _CONTRAST * sync_seconds


def _slow_round_trips(origin: Vitals, target: Vitals) -> int:
    return sum(period.gain.slow_round_trips.get(target.id, 0) for period in origin.last_hour)


def _is_far_apart(members: Sequence[Vitals]) -> bool:
    return any(member.heartbeat_seconds >= 0.2 for member in members)


def _symptoms(members: Sequence[Vitals]) -> Ailment | None:
    """What has happened to the cluster, whatever the cause. What came before the last start of a member may be due to its stop."""
    settled = _SETTLING_SECONDS + max((one.reading.started for one in members if one.reading is not None), default=0)
    kinds = (EventKind.SLOW_SYNC, EventKind.SLOW_REQUEST)
    stalls = [event for member in members for event in _stalls(member, members, *kinds) if not event.detail]
    stalls = sorted((event for event in stalls if event.time - event.seconds > settled), key=lambda event: event.time)
    failing = [period for member in members for period in member.last_hour if period.gain.failed_writes]
    present, elections = list(_present_symptoms(members)), _elections(members, settled)

    signs = [*present, *([f"{counted(elections, 'election')} in the last hour"] if elections else [])]
    if (pause := max((pause for one in members for pause in one.observation.pauses), default=0)) >= 2 * STALL_SECONDS:
        signs.append(f"a member left doctor waiting for {pause:.1f} s")
    if failing:
        failed = counted(sum(period.gain.failed_writes for period in failing), "failed write")
        signs.append(f"{failed} since {clock_text(min(period.start for period in failing))}")
    if stalls:
        signs.append(_described(stalls, "stalled request or sync", "stalled requests or syncs"))
    if signs:
        signs[-1] += _backups_during(stalls[-1:], failing[-1:], members)
    restarts = list(_unexplained_restarts(members))
    if not (signs := [*signs, *restarts, *_disconnects(members)] or list(_earlier_stall(members))):
        return None
    failures = max(sum(one in failing and one.start > settled for one in member.last_hour) for member in members)
    course = (
        Course.REPEATED if restarts or max(elections, _repeats(stalls, members), failures) >= REPEATS else Course.OVER
    )
    return Ailment(
        cause=Cause.UNKNOWN, member=None, evidence="; ".join(signs), course=Course.OBSERVED if present else course
    )


def _present_symptoms(members: Sequence[Vitals]) -> Iterator[str]:
    watched = [member.observation.period for member in members if member.observation.period is not None]
    if (failed := sum(period.gain.failed_writes for period in watched)) > 1:
        yield f"{failed} writes failed while doctor watched"
    slow = [member.observation.read_seconds for member in members if member.reads_slowly]
    if max(slow, default=0) >= STALL_SECONDS:
        yield f"reads take {max(slow):.1f} s on {counted(len(slow), 'member')}"


def _elections(members: Sequence[Vitals], settled: float) -> int:
    """The elections since all members run, without those that somebody has asked for."""
    moves = sum(period.gain.leader_moves for member in members for period in member.last_hour)
    counts = [0]
    for member in members:
        logged = Counter(event.kind for event in member.events(*EventKind) if event.time > settled)
        periods = (period for period in member.last_hour if period.start + _SETTLING_SECONDS >= settled)
        seen = max(logged[EventKind.ELECTION], sum(period.gain.elections for period in periods))
        counts.append(seen - max(moves, logged[EventKind.LEADER_MOVE]))
    return max(counts)


def _unexplained_restarts(members: Sequence[Vitals]) -> Iterator[str]:
    """For an observer without any log, such as a pod. Rolling restarts start all members equally often."""
    if any(member.log is not None for member in members):
        return
    starts = {member.name: sum(period.is_since_start for period in member.last_hour) for member in members}
    rolling = min(starts.values()) if len(starts) > 1 else 0
    for name, times in starts.items():
        if times - rolling >= REPEATS:
            yield f"{name} has started {times} times in the last hour"


def _disconnects(members: Sequence[Vitals]) -> Iterator[str]:
    """Without its log, the crashes of a member cannot be told from restarts."""
    for member in (member for member in members if member.log is None):
        others = (other for other in members if other is not member)
        counts = (sum(period.gain.disconnects.get(member.id, 0) for period in other.last_hour) for other in others)
        if (times := min(counts, default=0)) >= REPEATS:
            yield f"the others have lost their connections to {member.name} {times} times"


def _earlier_stall(members: Sequence[Vitals]) -> Iterator[str]:
    """The last stall of the past day that the counters can date."""
    periods = (period for member in members for period in member.periods if period.end > member.now - 24 * HOUR)
    dated = (period for period in periods if 0 <= period.seconds <= HOUR and not period.gain.defragmentations)
    stalled = [period for period in dated if period.gain.has_stall or slow_syncs(period.gain)]
    if stalled:
        last = max(stalled, key=lambda period: period.end)
        yield f"etcd stalled {_during(last)}{_backups_during((), [last], members)}"


def _stalls(
    member: Vitals, members: Sequence[Vitals], *kinds: EventKind, seconds: float = STALL_SECONDS
) -> list[Event]:
    """The events of at least so many `seconds`. A defragmentation blocks a member on purpose."""
    upkeep = [event for one in members for event in one.events(EventKind.DEFRAGMENTATION)]
    long = (event for event in member.events(*kinds) if event.seconds >= seconds)
    return [event for event in long if not any(_overlap(event, work) for work in upkeep)]


def _is_upkeep(period: Period) -> bool:
    """Whether a backup or a defragmentation explains the slow syncs between two readings. Both slow only a small part."""
    gain = period.gain
    return (
        bool(gain.snapshots or gain.defragmentations)
        and 10 * gain.syncs_over_100ms < gain.syncs
        and not period.is_since_start
    )


def _overlap(one: Event, other: Event) -> bool:
    """Some logs have only whole seconds."""
    return one.time - one.seconds <= other.time + 1 and other.time - other.seconds <= one.time + 1


def _episodes(events: Iterable[Event]) -> list[list[Event]]:
    """The events in groups: one stall fills many lines of a log. A stall that goes on counts again every five minutes."""
    episodes: list[list[Event]] = []
    for event in events:
        is_close = episodes and event.time - event.seconds - episodes[-1][-1].time <= _EPISODE_GAP_SECONDS
        if is_close and event.time - episodes[-1][0].time <= _LONGEST_EPISODE_SECONDS:
            episodes[-1].append(event)
        else:
            episodes.append([event])
    return episodes


def _repeats(events: Sequence[Event], members: Sequence[Vitals]) -> int:
    """How often something has happened, except when somebody had just asked for a backup."""
    return sum(not _backups_during(episode[:1], (), members) for episode in _episodes(events))


def _course_of_events(events: Sequence[Event], now: float, members: Sequence[Vitals]) -> Course:
    if _repeats(events, members) >= REPEATS:
        return Course.REPEATED
    is_fresh = sum(now - event.time <= _JUST_NOW_SECONDS for event in events) >= REPEATS
    return Course.JUST_NOW if is_fresh else Course.OVER


def _course_of_periods(periods: Sequence[Period], member: Vitals) -> Course:
    """Counters do not say when in a period something happened. The log does, if it has any delay."""
    if sum(not period.gain.snapshots for period in periods) >= REPEATS:
        return Course.REPEATED
    if not periods or member.now - periods[-1].end > _JUST_NOW_SECONDS:
        return Course.OVER
    if delays := member.events(EventKind.SLOW_SYNC, EventKind.SLOW_REQUEST, EventKind.LATE_HEARTBEAT):
        is_fresh = member.now - delays[-1].time <= _JUST_NOW_SECONDS
    else:
        is_fresh = periods[-1].seconds <= _SHORT_PERIOD_SECONDS
    return Course.JUST_NOW if is_fresh else Course.OVER


def _backups_during(events: Sequence[Event], periods: Sequence[Period], members: Sequence[Vitals]) -> str:
    """The end of a sentence that names a member that has sent a snapshot at that time; "" if none has."""
    for member in members:
        sent = member.events(EventKind.SNAPSHOT)
        if any(0 <= event.time - one.time <= event.seconds + _EPISODE_GAP_SECONDS for event in events for one in sent):
            return f", just after a backup of {member.name} began"
        saving = [one for one in member.periods if one.gain.snapshots and one.seconds <= _SHORT_PERIOD_SECONDS]
        if any(one.start <= period.start + period.seconds / 2 <= one.end for period in periods for one in saving):
            return f"; a backup of {member.name} ran in these minutes"
    return ""


def _described(events: Sequence[Event], one: str, several: str = "") -> str:
    longest = max(event.seconds for event in events)
    return f"{counted(len(events), one, several)} of up to {longest:.1f} s, last at {clock_text(events[-1].time)}"


def _during(period: Period) -> str:
    start, end = clock_text(period.start), clock_text(period.end)
    return f"at {end}" if start == end else f"between {start.removesuffix(' UTC')} and {end}"
