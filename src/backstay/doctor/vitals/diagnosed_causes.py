"""Identify the member and the cause behind a slow or unstable cluster. This module does no I/O.

One slow member delays all the others, so each signal is attributed only to the member where it originates. A single
slow fsync is not enough to identify a cause, because a process pause can look the same. The thresholds are listed in
docs/reference/health.md.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from statistics import mean

from backstay.doctor.vitals.counters import Counters, Period
from backstay.doctor.vitals.episodes import (
    REPEATS,
    Course,
    backups_during,
    course_of_events,
    course_of_periods,
    delays_of,
    episodes_of,
    events_text,
    overlap,
    period_text,
)
from backstay.doctor.vitals.log_events import EventKind
from backstay.doctor.vitals.member import Vitals
from backstay.doctor.vitals.symptoms import (
    Sign,
    Symptom,
    elections_of,
    find_symptoms,
    repeated_large_requests,
    restarts_of,
    slow_syncs,
    symptoms_text,
)
from backstay.text.values import size_text

_PAUSED_SECONDS = 2.5
_STARVED_ANSWER_SECONDS = 0.15
_STARVED_WAIT = 0.5
_HEAVY_REQUESTS = 10
_HEAVY_BYTES_PER_REQUEST = 2_000_000
_HEAVY_BYTES_PER_SECOND = 4_000_000
_CONTRAST = 3
"""The factor by which a member's measurement must exceed the other members' for it to be considered an outlier."""


class Cause(StrEnum):
    """The cause of a slow or unstable etcd. The values appear as `cause` in doctor's output."""

    CRASHES = "etcd-crashes"
    PROCESS = "process-starved"
    DISK = "slow-disk"
    REQUESTS = "heavy-requests"
    NETWORK = "slow-network"
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True, kw_only=True)
class DiagnosedCause:
    """A diagnosed performance problem.

    If the cause is unknown, `member` is `None` and `sign` is the type of the first symptom.
    """

    cause: Cause
    member: Vitals | None
    evidence: str
    course: Course
    sign: Sign | None = None


def diagnose_causes(members: Sequence[Vitals]) -> list[DiagnosedCause]:
    """Return the identified causes and any symptoms that they do not explain, with warnings first."""
    causes = find_causes(members)
    lasting = [one for one in causes if one.course is not Course.OVER]
    symptoms = [one for one in find_symptoms(members) if not any(_explains(cause, one) for cause in lasting)]
    present = [one for one in symptoms if one.course is not Course.OVER]
    past = [one for one in symptoms if one.course is Course.OVER]
    diagnosed_causes = [*causes, *(_unexplained(group) for group in (present, past) if group)]
    return sorted(
        diagnosed_causes,
        key=lambda one: (one.course is Course.OVER, one.member is None, one.course is not Course.OBSERVED),
    )


def find_causes(members: Sequence[Vitals]) -> list[DiagnosedCause]:
    """Return any repeated crashes and the single cause that best explains the delays."""
    # The order matters, because each problem can produce the symptoms of the later ones.
    rules = (_starved_process, _slow_disk, _heavy_requests, _slow_network)
    delays = [found for rule in rules for member in members if (found := rule(member, members))]
    best = max(delays, key=lambda one: (one.course is Course.OBSERVED, one.course is not Course.OVER), default=None)
    crashes = [found for member in members if (found := _crashes(member, members))]
    return [*crashes, *(one for one in delays if best is not None and one.cause is best.cause)]


def _explains(cause: DiagnosedCause, symptom: Symptom) -> bool:
    if symptom.sign is Sign.RESTARTS:
        return cause.cause is Cause.CRASHES and cause.member is not None and cause.member.name == symptom.member
    return symptom.sign is not Sign.OPEN_FILES


def _unexplained(symptoms: Sequence[Symptom]) -> DiagnosedCause:
    course = max(symptom.course for symptom in symptoms)
    return DiagnosedCause(
        cause=Cause.UNKNOWN, member=None, evidence=symptoms_text(symptoms), course=course, sign=symptoms[0].sign
    )


def _crashes(member: Vitals, members: Sequence[Vitals]) -> DiagnosedCause | None:
    restarts = restarts_of(member, members)
    if restarts is None or restarts.course is Course.OVER:
        return None
    if len(member.events(EventKind.CRASH)) <= len(member.events(EventKind.STOP)):
        return None
    return DiagnosedCause(cause=Cause.CRASHES, member=member, evidence=restarts.fact, course=restarts.course)


def _starved_process(member: Vitals, members: Sequence[Vitals]) -> DiagnosedCause | None:
    """Detect an etcd process that is being paused or starved of CPU.

    Pauses are compared with the other members, because if all of them respond slowly, doctor's own host or network may
    be at fault.
    """
    seen, course = member.observation, Course.OBSERVED
    if (heavy := _heavy_requests(member, members)) is not None and heavy.course is not Course.OVER:
        return None
    elsewhere = max((sum(other.observation.pauses) for other in members if other is not member), default=0)
    syncs = member.events(EventKind.SLOW_SYNC)
    late = delays_of(member, members, EventKind.LATE_HEARTBEAT)
    late = [beat for beat in late if not any(overlap(beat, sync) for sync in syncs)]
    # Deduplicate, because the leader logs one line per follower.
    late = list({round(beat.time): beat for beat in late}.values())
    if len(seen.pauses) > 1 and sum(seen.pauses) >= max(_PAUSED_SECONDS, _CONTRAST * elsewhere):
        evidence = f"it stalled {len(seen.pauses)} times during the check, for up to {max(seen.pauses):.1f} s"
    elif seen.processor_wait >= _STARVED_WAIT and mean(seen.answers) >= _STARVED_ANSWER_SECONDS:
        evidence = (
            f"it spends most of its time waiting for CPU and takes {mean(seen.answers):.1f} s on average to respond"
        )
    elif late and _slow_disk(member, members) is None:
        evidence = f"{events_text(late, 'pause')}; not explained by a slow fsync"
        course = course_of_events(late, member.now, members)
    else:
        return None
    evidence = "; ".join(filter(None, (evidence, member.pressure)))
    return DiagnosedCause(cause=Cause.PROCESS, member=member, evidence=evidence, course=course)


def _slow_disk(member: Vitals, members: Sequence[Vitals]) -> DiagnosedCause | None:
    logged = delays_of(member, members, EventKind.SLOW_SYNC)
    slow = [period for period in member.last_hour if slow_syncs(period.gain) and not _is_upkeep(period)]
    proofs = []
    course = course_of_events(logged, member.now, members)
    if (watched := member.observation.period) is not None and slow_syncs(watched.gain):
        proofs, course = [f"{slow_syncs(watched.gain)} during the check"], Course.OBSERVED
    elif slow:
        proofs = [f"{slow_syncs(slow[-1].gain)} {period_text(slow[-1])}"]
        course = max(course, course_of_periods(slow, member))
    elif len(logged) < 2 and not _stalls_in_turn(member, members):
        return None
    if logged:
        proofs.append(f"its log shows {events_text(logged, 'slow fsync')}")
    if (shared := _stalls_in_turn(member, members)) is not None and shared > course:
        total = sum(stalled_syncs(one, members) for one in members)
        proofs.append(f"{total} fsyncs across all members took over 1 s in the last hour")
        course = shared
    evidence = "; ".join(proofs) + backups_during(logged[-1:], slow[-1:], members)
    return DiagnosedCause(cause=Cause.DISK, member=member, evidence=evidence, course=course)


def stalled_syncs(member: Vitals, members: Sequence[Vitals]) -> int:
    """Count the fsyncs on `member` that took over a second in the last hour, excluding those during a defragmentation.

    The count is taken from the log. If the log is unavailable, the metrics are used instead, and periods in which a
    backup ran are excluded too.
    """
    if member.log is not None:
        return len(delays_of(member, members, EventKind.SLOW_SYNC))
    periods = (period for period in member.last_hour if not (period.has_backup or period.gain.defragmentations))
    return sum(period.gain.syncs_over_1s for period in periods)


def _stalls_in_turn(member: Vitals, members: Sequence[Vitals]) -> Course | None:
    """Detect fsync stalls that affect both `member` and at least one other member. Return whether the problem is
    recurring or recent, or `None` if there were too few stalls or it is over.

    The stalls of all members are counted together, because a stalled leader loses its leadership, so the next stall
    hits a different member.
    """
    counts = [stalled_syncs(one, members) for one in members]
    if not stalled_syncs(member, members) or sum(map(bool, counts)) < 2 or sum(counts) < REPEATS:
        return None
    if (elections := elections_of(members)) is not None and elections.course is not Course.OVER:
        return elections.course
    logged = [event for one in members for event in delays_of(one, members, EventKind.SLOW_SYNC)]
    episodes = episodes_of(sorted(logged, key=lambda event: event.time))
    course = course_of_events([episode[-1] for episode in episodes], member.now, members)
    return None if course is Course.OVER else course


def _heavy_requests(member: Vitals, members: Sequence[Vitals]) -> DiagnosedCause | None:
    """Detect expensive requests that slow down `member`.

    Occasional slow list requests are normal in a large cluster, and a paginating client reads each key only once, so
    neither is reported.
    """

    def is_heavy(period: Period) -> bool:
        gain, database = period.gain, member.reading.database_bytes if member.reading is not None else 0
        too_much = max(_HEAVY_BYTES_PER_REQUEST * period.slow_requests, _HEAVY_BYTES_PER_SECOND * period.seconds)
        return period.slow_requests >= _HEAVY_REQUESTS and gain.sent_bytes - (gain.snapshots + 1) * database >= too_much

    large = [event for event in delays_of(member, members, EventKind.SLOW_REQUEST, seconds=0) if event.detail]
    keys = Counter(event.detail for event in large)
    logged = repeated_large_requests(member, members)
    heavy = list(filter(is_heavy, member.last_hour))
    course = max(course_of_events(logged, member.now, members), course_of_periods(heavy, member))
    if (watched := member.observation.period) is not None and is_heavy(watched):
        heavy, course = [watched], Course.OBSERVED
    proofs = [
        f"it sent {size_text(one.gain.sent_bytes)} {period_text(one)}, and {one.slow_requests} requests were slow"
        for one in heavy[-1:]
    ]
    if not proofs and not logged:
        return None
    if large:
        commonest = ", ".join(key for key, _ in keys.most_common(3))
        proofs.insert(0, f"{events_text(large, 'large request')}, for {commonest}")
    return DiagnosedCause(cause=Cause.REQUESTS, member=member, evidence="; ".join(proofs), course=course)


def _slow_network(member: Vitals, members: Sequence[Vitals]) -> DiagnosedCause | None:
    """Check whether `member` has a slow network connection.

    This requires at least three members, because with only two it is impossible to tell which one has the problem. Slow
    peer round trips must be reported by both ends of a connection, to rule out a paused etcd process.
    """
    others = [other for other in members if other is not member]
    if len(others) < 2:
        return None
    seen = member.observation
    if member.reads_slowly and seen.period is not None and not _may_wait_for_disk(seen.read_seconds, seen.period.gain):
        elsewhere = max(other.observation.read_seconds for other in others)
        if min(seen.reads) >= max(seen.read_seconds / 2, _CONTRAST * elsewhere):
            evidence = (
                f"the member responds immediately, but its requests to the leader take {seen.read_seconds:.1f} s, "
                "much longer than those of the other members"
            )
            return DiagnosedCause(cause=Cause.NETWORK, member=member, evidence=evidence, course=Course.OBSERVED)
    own = [_slow_round_trips(*link) for other in others for link in ((member, other), (other, member))]
    between_others = max(_slow_round_trips(one, other) for one in others for other in others)
    if min(own) < max(2, _CONTRAST * between_others) or any(one.is_far_on_purpose for one in members):
        return None
    course = course_of_events(member.events(EventKind.SLOW_REQUEST), member.now, members)
    if member.reads_slowly:
        course = max(course, Course.JUST_NOW)
    evidence = (
        f"{sum(own)} round trips to or from this member took over 0.2 s; links between the other members had few or "
        "no such delays"
    )
    return DiagnosedCause(cause=Cause.NETWORK, member=member, evidence=evidence, course=course)


def _may_wait_for_disk(read_seconds: float, gain: Counters) -> bool:
    """Check whether disk latency could explain a slow read. A read waits for the preceding writes, which may take
    several fsyncs.
    """
    sync_seconds = gain.sync_milliseconds / 1000 / max(1, gain.syncs)
    return bool(gain.commits_over_1s) or read_seconds < 2 * _CONTRAST * sync_seconds


def _slow_round_trips(origin: Vitals, target: Vitals) -> int:
    return sum(period.gain.slow_round_trips.get(target.id, 0) for period in origin.last_hour)


def _is_upkeep(period: Period) -> bool:
    """Check whether a backup or defragmentation explains the slow fsyncs in `period`. These operations delay only a
    small fraction of fsyncs.
    """
    gain = period.gain
    return (
        bool(period.has_backup or gain.defragmentations)
        and 10 * gain.syncs_over_100ms < gain.syncs
        and not period.is_since_start
    )
