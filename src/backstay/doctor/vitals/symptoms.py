"""Detect symptoms in responding members: restarts, slow or failed requests, elections and resources near their limit.
This module does no I/O.

Symptoms determine the exit status regardless of their cause, so that a problem for which no rule exists is not reported
as healthy.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from enum import Enum, auto
from typing import NamedTuple

from backstay.doctor.vitals.counters import Counters, Period
from backstay.doctor.vitals.episodes import (
    JUST_NOW_SECONDS,
    REPEATS,
    Course,
    backups_during,
    clock_text,
    course_of_events,
    delays_of,
    episodes_of,
    events_text,
    period_text,
    repeats,
)
from backstay.doctor.vitals.log_events import SETTLING_SECONDS, Event, EventKind
from backstay.doctor.vitals.member import HOUR, STALL_SECONDS, Vitals
from backstay.host.logs import SHORT_LIFE_SECONDS
from backstay.text.plural import counted

_FEWEST_QUICK_RESTARTS = 2
"""The minimum number of rapid restarts to report. A single one may have been a manual restart."""
_MANY_RESTARTS = 4
"""The number of restarts that indicates a restart loop. Rotating the CA takes three."""
_MANY_ROLLING_RESTARTS = 8
_FULL_SHARE = 0.8
_RESERVED_FILES = 150
"""The number of file descriptors that etcd reserves. It does not accept connections that would use them."""
_BAD_SHARE = 0.05
_MANY_SLOW_REQUESTS = 8
_MANY_LARGE_REQUESTS = 10
_FAILED_WRITES_PER_SECOND = 5


class Sign(Enum):
    """The type of a symptom."""

    RESTARTS = auto()
    OPEN_FILES = auto()
    REQUESTS = auto()
    ELECTIONS = auto()


class Symptom(NamedTuple):
    """An observed symptom. `member` is the name of the affected member, or empty if the symptom concerns the whole cluster."""

    sign: Sign
    member: str
    fact: str
    course: Course


def find_symptoms(members: Sequence[Vitals]) -> list[Symptom]:
    """Return all symptoms: restarts and resource limits first, followed by delays, starting with the slowest member."""
    settled = settled_at(members)
    found = [restarts_of(member, members) for member in members]
    found += map(_failed_start, members)
    found += map(_open_files, members)
    for member in sorted(members, key=lambda one: -max(one.observation.reads, default=0)):
        present = [Symptom(Sign.REQUESTS, member.name, fact, Course.OBSERVED) for fact in _present_delays(member)]
        found += present or [_long_pause(member)]
        found += (
            _logged_delays(member, members, settled),
            _large_requests(member, members),
            _counted_failures(member, settled),
        )
    found.append(elections_of(members))
    return [symptom for symptom in found if symptom is not None] or list(_earlier_stall(members))


def settled_at(members: Sequence[Vitals]) -> float:
    """Return the time since which all members have been running. Earlier events may have been caused by a restart."""
    return SETTLING_SECONDS + max(map(_last_start, members), default=0)


def symptoms_text(symptoms: Sequence[Symptom]) -> str:
    """Format the symptoms as one string, with cluster-wide symptoms first and the rest grouped by member name."""
    facts: dict[str, list[str]] = {}
    for symptom in sorted(symptoms, key=lambda one: bool(one.member)):
        facts.setdefault(symptom.member, []).append(symptom.fact)
    return "; ".join(f"{member}: {'; '.join(own)}" if member else "; ".join(own) for member, own in facts.items())


def restarts_of(member: Vitals, members: Sequence[Vitals]) -> Symptom | None:
    """Return a symptom if `member` has crashed or restarts frequently for any reason."""
    if member.log is None or not (ends := member.events(EventKind.CRASH, EventKind.STOP)):
        return None if member.events(EventKind.SERVING) else _restarts_in_metrics(member, members)
    crashes = member.events(EventKind.CRASH)
    unlogged = _count_restarts(member) - len(ends)
    is_loop = len(ends) + unlogged >= _MANY_RESTARTS or (crashes and len(crashes) + unlogged >= REPEATS)
    if not is_loop and not crashes:
        return None
    fact = counted(len(ends), "crash", "crashes") if ends == crashes else counted(len(ends), "restart")
    fact += f" in its log, last at {clock_text(ends[-1].time)}"
    fact += f", and {member.log.restarts} restarts in total" if unlogged else ""
    usual = (
        "it exited without logging a message, which suggests SIGKILL or a power failure"
        if crashes
        else "it was stopped by a signal"
    )
    reason = next((crash.detail for crash in reversed(crashes) if crash.detail), usual)
    return Symptom(Sign.RESTARTS, member.name, f"{fact}: {reason}", Course.REPEATED if is_loop else Course.OVER)


def quick_restarts(member: Vitals) -> int:
    """Return the number of restarts if `member` is currently restarting in quick succession, or 0 otherwise. This can
    detect a crash loop before there are enough restarts to report it as a symptom.
    """
    ends = member.events(EventKind.CRASH, EventKind.STOP)
    is_fresh = bool(ends) and member.now - ends[-1].time < SHORT_LIFE_SECONDS
    restarts = _count_restarts(member) if is_fresh and 0 < ends[-1].seconds < SHORT_LIFE_SECONDS else 0
    return restarts if restarts >= _FEWEST_QUICK_RESTARTS else 0


def _count_restarts(member: Vitals) -> int:
    """Count the recent restarts of `member`.

    The kubelet keeps the log of only one previous container, so the logs miss most restarts in a crash loop. If the
    last process was short-lived, the kubelet's restart count may therefore be used too.
    """
    ends = member.events(EventKind.CRASH, EventKind.STOP)
    if member.log is None or not ends:
        return 0
    is_recent = bool(member.events(EventKind.CRASH)) or member.now - ends[-1].time < SHORT_LIFE_SECONDS
    is_brief = 0 < ends[-1].seconds < HOUR / REPEATS
    return max(len(ends), member.log.restarts) if is_brief and is_recent else len(ends)


def _restarts_in_metrics(member: Vitals, members: Sequence[Vitals]) -> Symptom | None:
    """Detect repeated restarts from the metrics.

    The metrics do not show whether a restart was planned. If all members restarted equally often, rolling restarts are
    the likely cause, so more restarts are needed before they are reported.
    """

    def starts(of: Vitals) -> int:
        return sum(period.is_since_start for period in of.last_hour)

    rolling = min((starts(one) for one in members if one.reading is not None), default=0)
    if starts(member) >= min(rolling + _MANY_RESTARTS, _MANY_ROLLING_RESTARTS):
        return Symptom(Sign.RESTARTS, member.name, f"{starts(member)} starts in the last hour", Course.REPEATED)
    others = (other for other in members if other is not member)
    losses = (sum(period.gain.disconnects.get(member.id, 0) for period in other.last_hour) for other in others)
    if member.log is None and (times := min(losses, default=0)) >= _MANY_RESTARTS:
        return Symptom(
            Sign.RESTARTS,
            member.name,
            f"the other members lost their connections to this member {times} times",
            Course.OVER,
        )
    return None


def _failed_start(member: Vitals) -> Symptom | None:
    """Detect a second etcd process that failed to start. A fatal error logged after the responding process started must
    come from another process.
    """
    fatal = member.log.fatal if member.log is not None else None
    served = [event.time for event in member.events(EventKind.SERVING)]
    # Require evidence from the log or the metrics that the old etcd process is serving requests. A running pod, for
    # example, is not enough.
    if not served and member.reading is None:
        return None
    if fatal is None or fatal.last <= max(
        *served, _last_start(member) + SETTLING_SECONDS, member.now - SHORT_LIFE_SECONDS
    ):
        return None
    return Symptom(
        Sign.RESTARTS,
        member.name,
        f"a new etcd process failed to start while the old process is still responding: {fatal.words}",
        Course.JUST_NOW,
    )


def _last_start(member: Vitals) -> float:
    if member.reading is not None:
        return member.reading.started
    return max((event.time for event in member.events(EventKind.SERVING)), default=0)


def _open_files(member: Vitals) -> Symptom | None:
    reading = member.reading
    if (
        reading is None
        or not 0 < min(_FULL_SHARE * reading.most_files, reading.most_files - _RESERVED_FILES) <= reading.open_files
    ):
        return None
    fact = f"{reading.open_files:,} open files (limit {reading.most_files:,})"
    return Symptom(
        Sign.OPEN_FILES, member.name, ", with ".join(filter(None, (fact, member.main_client))), Course.OBSERVED
    )


def _present_delays(member: Vitals) -> Iterator[str]:
    """Yield descriptions of the delays and failures that doctor and other clients experienced during the observation."""
    seen = member.observation
    if len(seen.failures) >= REPEATS:
        yield f"{len(seen.failures)} of doctor's requests failed ({seen.failures[-1]})"
    late = max(([one for one in times if one >= STALL_SECONDS] for times in (seen.answers, seen.reads)), key=len)
    if member.reads_slowly:
        yield f"reads take {seen.read_seconds:.1f} s"
    elif len(late) > 1:
        yield f"{len(late)} of doctor's requests took over 1 s"
    if (period := seen.period) is None:
        return
    yield from filter(None, (slow_syncs(period.gain), _failures(period), _slowest_method(period)))
    if period.gain.slow_requests >= max(_MANY_SLOW_REQUESTS, _BAD_SHARE * sum(period.gain.requests.values())):
        yield f"{period.gain.slow_requests} slow requests in {period.seconds:.0f} s"


def slow_syncs(gain: Counters) -> str:
    """Describe excessive fsync or commit latency, or return an empty string. The slower the fsyncs, the fewer are
    needed to report them.
    """
    # Each row is a rule: the observed number of slow fsyncs, the latency in seconds that they exceeded, and the minimum
    # number and fraction of slow fsyncs at which the rule applies.
    limits = (
        (gain.syncs_over_250ms, 0.25, 5, 0.1),
        (gain.syncs_over_250ms, 0.25, 20, 0.01),
        (gain.syncs_over_100ms, 0.1, 10, 0.5),
        (gain.syncs_over_1s, 1, REPEATS, 0),
    )
    for slow, seconds, number, share in limits:
        if slow >= max(number, share * gain.syncs):
            return f"{slow} of {gain.syncs} fsyncs took over {seconds} s"
    if gain.commits_over_1s - gain.defragmentations - gain.snapshots > REPEATS:
        return f"{gain.commits_over_1s} database commits took over 1 s"
    return ""


def _slowest_method(period: Period) -> str:
    answered = period.gain.requests
    seconds = {method: period.seconds_per_request(method) for method in period.open_requests}
    method = max(seconds, key=lambda method: seconds[method], default="")
    if not method or seconds[method] < STALL_SECONDS:
        return ""
    if method not in answered:
        return f"no {method} requests completed in {period.seconds:.0f} s"
    return f"{method} requests take about {seconds[method]:.0f} s"


def _failures(period: Period) -> str:
    """Describe the failed requests in `period`, or return an empty string.

    etcd also counts a write as failed if the client disconnects. A few failed writes are therefore reported only if
    etcd also showed signs of delay.
    """
    gain = period.gain
    for method, failed in Counter(gain.failed_requests).most_common():
        if failed >= max(REPEATS, _BAD_SHARE * gain.requests.get(method, 0)):
            return f"{failed} of {gain.requests.get(method, failed)} {method} requests failed"
    is_delayed = gain.syncs_over_1s or gain.elections or not gain.syncs
    if gain.failed_writes > 1 and (is_delayed or gain.failed_writes >= _FAILED_WRITES_PER_SECOND * period.seconds):
        return f"{gain.failed_writes} writes failed"
    return ""


def _counted_failures(member: Vitals, settled: float) -> Symptom | None:
    if not (failing := [period for period in member.last_hour if period.start > settled and _failures(period)]):
        return None
    course = Course.REPEATED if len(failing) >= REPEATS else Course.OVER
    return Symptom(Sign.REQUESTS, member.name, f"{_failures(failing[-1])} {period_text(failing[-1])}", course)


def _long_pause(member: Vitals) -> Symptom | None:
    if (pause := max(member.observation.pauses, default=0)) < 2 * STALL_SECONDS:
        return None
    return Symptom(Sign.REQUESTS, member.name, f"it took {pause:.1f} s to respond to doctor", Course.OVER)


def _logged_delays(member: Vitals, members: Sequence[Vitals], settled: float) -> Symptom | None:
    """Return a symptom for the stalled requests and fsyncs in the member's log.

    Large requests count only if several occur in succession, because occasional slow list requests are normal in a
    large cluster.
    """
    stalls = delays_of(member, members, EventKind.SLOW_SYNC, EventKind.SLOW_REQUEST)
    stalls = [event for event in stalls if event.time - event.seconds > settled]
    small = [event for event in stalls if not event.detail]
    if repeats(small, members) >= REPEATS:
        course = Course.REPEATED
    elif _one_after_another([event for event in stalls if member.now - event.time <= JUST_NOW_SECONDS]) >= REPEATS:
        course = Course.JUST_NOW
    elif small:
        course = Course.OVER
    else:
        return None
    fact = events_text(stalls, "stalled request or fsync", "stalled requests or fsyncs")
    if named := [event for event in stalls if event.method or event.detail]:
        slowest = max(named, key=lambda event: event.seconds)
        fact += f" (slowest: {slowest.method or slowest.detail})"
    return Symptom(Sign.REQUESTS, member.name, fact + backups_during(stalls[-1:], (), members), course)


def repeated_large_requests(member: Vitals, members: Sequence[Vitals]) -> list[Event]:
    """Return slow, large requests that repeatedly target the same keys and kept etcd busy for at least a third of the
    time.

    Paginated reads are not included because each page starts at a different key.
    """
    large = [event for event in delays_of(member, members, EventKind.SLOW_REQUEST, seconds=0) if event.detail]
    keys = Counter(event.detail for event in large)
    found = []
    for episode in episodes_of(event for event in large if keys[event.detail] >= REPEATS):
        busy_seconds = sum(event.seconds for event in episode)
        if len(episode) >= _MANY_LARGE_REQUESTS and 3 * busy_seconds >= episode[-1].time - episode[0].time:
            found += episode
    return found


def _large_requests(member: Vitals, members: Sequence[Vitals]) -> Symptom | None:
    large = repeated_large_requests(member, members)
    if (course := course_of_events(large, member.now, members)) is Course.OVER:
        return None
    return Symptom(Sign.REQUESTS, member.name, f"{events_text(large, 'large request')}, for {large[-1].detail}", course)


def _one_after_another(events: Sequence[Event]) -> int:
    """Count the events that started after the previous one ended. Overlapping events count once, because a single stall
    delays many requests.
    """
    ends = [0.0]
    for event in events:
        if event.time - event.seconds >= ends[-1]:
            ends.append(event.time)
    return len(ends) - 1


def elections_of(members: Sequence[Vitals]) -> Symptom | None:
    """Return a symptom that reports unexpected leader elections, or None.

    Elections are counted only from the time when all members were running. Leadership transfers that were requested are
    not counted.
    """
    settled = settled_at(members)
    moves = sum(period.gain.leader_moves for member in members for period in member.last_hour)
    count = returns = 0
    for member in members:
        logged = Counter(event.kind for event in member.events(*EventKind) if event.time > settled)
        periods = [period for period in member.last_hour if period.start + SETTLING_SECONDS >= settled]
        seen = max(logged[EventKind.ELECTION], sum(period.gain.elections for period in periods))
        count = max(count, seen - max(moves, logged[EventKind.LEADER_MOVE]))
        disconnects = sum(sum(period.gain.disconnects.values()) for period in periods)
        returns = max(returns, logged[EventKind.PEER_CONNECTED], disconnects)
    if count < REPEATS and count <= returns:
        # Ignore these elections, because restarts can explain them. Each new peer connection is counted as a restart,
        # because it is the only sign of a restart for a member whose metrics are unavailable.
        return None
    course = Course.REPEATED if count >= REPEATS else Course.OVER
    return Symptom(Sign.ELECTIONS, "", f"{counted(count, 'election')} in the last hour", course)


def _earlier_stall(members: Sequence[Vitals]) -> Iterator[Symptom]:
    """Yield the most recent stall in the past 24 hours whose time can be determined from the metrics."""
    periods = (period for member in members for period in member.periods if period.end > member.now - 24 * HOUR)
    dated = (period for period in periods if 0 <= period.seconds <= HOUR and not period.gain.defragmentations)
    if stalled := [period for period in dated if period.gain.has_stall or slow_syncs(period.gain)]:
        last = max(stalled, key=lambda period: period.end)
        yield Symptom(
            Sign.REQUESTS, "", f"etcd stalled {period_text(last)}{backups_during((), [last], members)}", Course.OVER
        )
