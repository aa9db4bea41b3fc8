"""What `run` reports about etcd between the backups: those of doctor's findings that announce an outage. Pure.

Nobody has asked, so the watch is more patient than `doctor`. A reboot or one stall wakes nobody.
"""

import math
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from backstay import errors
from backstay.doctor.accepted_warnings import acceptable, is_accepted
from backstay.doctor.facts import Facts, LiveFacts
from backstay.doctor.vitals.diagnosed_causes import diagnose_causes
from backstay.doctor.vitals.episodes import Course
from backstay.doctor.vitals.history import Sample, Sighting, WatchHistory, with_sample
from backstay.doctor.vitals.member import HOUR
from backstay.errors.findings import Finding, FindingKind, Severity
from backstay.errors.timeouts import is_timeout
from backstay.etcd.connection_options import share_an_endpoint
from backstay.etcd.messages.results import Member
from backstay.findings.doctor_cluster import ALARM_CORRUPT, HASHES_DIFFER, MEMBER_UNREACHABLE, NO_LEADER
from backstay.findings.doctor_host import (
    CERTIFICATE_EXPIRED,
    CERTIFICATE_EXPIRES_NOW,
    CERTIFICATE_EXPIRES_SOON,
    CREDENTIALS_REFUSED,
)
from backstay.findings.doctor_storage import (
    ALARM_NOSPACE,
    ALARM_UNKNOWN,
    DISK_FULL,
    DISK_LOW,
    INODES_GONE,
    INODES_LOW,
    QUOTA_EXCEEDED,
    QUOTA_FORECAST,
    QUOTA_LOW,
)
from backstay.snapshot.hash_history import HashHistory
from backstay.text.values import hex_id
lazy from backstay.doctor.subjects import disk, process, quorum, quota, stalls, tls

ABSENCE_SECONDS = 15 * 60
"""Longer than a reboot."""
STALL_SECONDS = 4 * 60
"""A stall that has not repeated itself must be there at two looks."""
SETTLING_SECONDS = 6 * HOUR
"""The free room moves up and down. Unless somebody makes room, a warning about it ends only after so long."""

_MORE_ROOM = 1.1


def _codes(*kinds: FindingKind) -> frozenset[str]:
    return frozenset(kind.code for kind in kinds)


# Not `disk-read-only`: the sandbox of the unit makes every disk look so.
_OF_HOST = _codes(
    *(DISK_LOW, DISK_FULL, INODES_LOW, INODES_GONE),
    *(CERTIFICATE_EXPIRES_SOON, CERTIFICATE_EXPIRES_NOW, CERTIFICATE_EXPIRED),
)
_OF_DATABASE = _codes(
    *(QUOTA_LOW, QUOTA_EXCEEDED, QUOTA_FORECAST),
    *(ALARM_NOSPACE, ALARM_UNKNOWN, ALARM_CORRUPT),
)


class WatchResult(NamedTuple):
    """The `findings` that deserve an alert. What was reported with a code in `undecided` is not known to be over."""

    findings: tuple[Finding, ...]
    undecided: frozenset[str]
    history: WatchHistory
    pending: tuple[Finding, ...]
    """The findings that have not lasted long enough for an alert."""


def judge(facts: Facts, history: WatchHistory, hashes: HashHistory) -> WatchResult:
    """The outcome of one look, after the looks in `history`."""
    now, sample = facts.now.timestamp(), facts.sample
    findings = []
    pending = []
    sightings = {}
    for finding, max_wait in _current_problems(facts, hashes):
        if is_accepted(finding, facts.accepted_codes):
            continue
        key = f"{finding.code} {finding.subject}"
        first = min(now, history.sightings[key].first) if key in history.sightings else now
        sightings[key] = Sighting(first=first, last=now, free_bytes=_room(finding.code, sample))
        if now - first >= max_wait:
            findings.append(finding)
        else:
            pending.append(finding)
    settling = dict(_settling(history, sample))
    undecided = {key.partition(" ")[0] for key in (*settling, *sightings)}
    if facts.live is None or not facts.live.statuses:
        undecided |= _OF_DATABASE | _codes(MEMBER_UNREACHABLE, NO_LEADER, *stalls.KINDS.values())
        undecided |= (
            set() if facts.disks else _OF_HOST
        )  # without etcd's manifest, its disk and certificates were not seen
    if facts.live is None or not facts.live.members:
        undecided.add(HASHES_DIFFER.code)
    undecided -= acceptable(facts.accepted_codes)
    return WatchResult(
        findings=tuple(sorted(findings, key=lambda finding: -finding.severity)),
        undecided=frozenset(undecided - {finding.code for finding in findings}),
        history=WatchHistory(samples=with_sample(history.samples, sample), sightings=settling | sightings),
        pending=tuple(pending),
    )


def _current_problems(facts: Facts, hashes: HashHistory) -> Iterator[tuple[Finding, float]]:
    """Each finding, with the seconds for which it must last."""
    for check in (disk.space, quota.quota, quota.alarms, tls.certificates):
        found = (finding for finding in check.examine(facts) if finding.severity is not Severity.NOTE)
        yield from ((finding, 0) for finding in found if finding.code in _OF_HOST | _OF_DATABASE)
    yield from ((finding, ABSENCE_SECONDS) for finding in _absences(facts))
    yield from _refusals(facts)
    yield from ((finding, 0) for finding in _differences(facts, hashes))
    for diagnosed in diagnose_causes(facts.vitals):
        if diagnosed.course is not Course.OVER:
            yield stalls.finding_of(diagnosed), 0 if diagnosed.course is Course.REPEATED else STALL_SECONDS


def _absences(facts: Facts) -> Iterator[Finding]:
    """A member that does not answer this host is away, unless the metrics of another show a connection to it."""
    if facts.live is None:
        return
    answering = {hex_id(status.header.member_id) for _, status in facts.live.statuses}
    wanted = NO_LEADER if answering else MEMBER_UNREACHABLE
    yield from (finding for finding in quorum.members.examine(facts) if finding.code == wanted.code)
    readings = [member.reading for member in facts.vitals if member.reading is not None]
    present = answering.union(*(reading.connected for reading in readings))
    for member in facts.live.members:
        if hex_id(member.member_id) in present or member.is_learner:
            continue
        subject = f"member {member.name or hex_id(member.member_id)}"
        if stranger := _other_cluster_at(member, facts.live):
            yield MEMBER_UNREACHABLE.at(
                subject, f"an etcd from a different cluster ({stranger}) is responding at its address"
            )
        elif readings:
            yield MEMBER_UNREACHABLE.at(
                subject, "the member cannot be reached from this host or from the other members"
            )
        elif failure := _failure_of(member, facts.live):
            yield MEMBER_UNREACHABLE.at(subject, failure)


def _failure_of(member: Member, live: LiveFacts) -> str:
    """Return how this host's request to `member` failed, or an empty string if it was not asked or only refused access."""
    failed = [one for one in live.healths if one.problem and not isinstance(one.problem, process.REFUSALS)]
    own = [one.problem for one in failed if share_an_endpoint([str(one.endpoint)], member.client_urls)]
    if own and all(map(is_timeout, own)):
        return f"{quorum.TIMEOUT} when this host requested its status"
    return "it is unreachable from this host" if own or not member.client_urls else ""


def _other_cluster_at(member: Member, live: LiveFacts) -> str:
    """The id of the cluster that answers at the address of `member`, if that is not the cluster of the listed members."""
    listed = {one.member_id for one in live.members}
    own = {status.header.cluster_id for _, status in live.statuses if status.header.member_id in listed}
    for health, status in live.statuses:
        is_there = share_an_endpoint([str(health.endpoint)], member.client_urls)
        if is_there and own and status.header.cluster_id not in own:
            return hex_id(status.header.cluster_id)
    return ""


def _differences(facts: Facts, hashes: HashHistory) -> Iterator[Finding]:
    """A member differs until it has agreed with others again, or was removed. A restart only makes it lose its hashes."""
    listed = facts.live.members if facts.live is not None else ()
    if len(listed) == 1:
        return
    for member in listed:
        last = hashes.members.get(hex_id(member.member_id))
        if last is not None and last.differs:
            subject = f"member {member.name or hex_id(member.member_id)}"
            yield HASHES_DIFFER.at(
                subject, f"the member's hash at revision {last.revision} differs from the hashes of the other members"
            )


def _refusals(facts: Facts) -> Iterator[tuple[Finding, float]]:
    """If every member refuses us, etcd's health is unknown. A wrong password is left to the alert about the backups."""
    if facts.live is None or facts.live.statuses:
        return
    for health in facts.live.healths:
        if isinstance(problem := health.problem, process.REFUSALS):
            finding = CREDENTIALS_REFUSED.at(f"member {health.endpoint}", problem.why or problem.what)
            yield finding, ABSENCE_SECONDS if isinstance(problem, errors.EndpointTls) else math.inf


def _settling(history: WatchHistory, sample: Sample) -> Iterator[tuple[str, Sighting]]:
    """The recent warnings about room, if there is hardly more room now than at their time."""
    for key, seen in history.sightings.items():
        room = _room(key.partition(" ")[0], sample)
        has_grown = any(free > _MORE_ROOM * seen.free_bytes.get(place, 0) for place, free in room.items())
        if seen.free_bytes and not has_grown and 0 <= sample.time - seen.last < SETTLING_SECONDS:
            yield key, seen


def _room(code: str, sample: Sample) -> Mapping[str, int]:
    return {DISK_LOW.code: sample.free_bytes, QUOTA_FORECAST.code: sample.free_quota}.get(code, {})
