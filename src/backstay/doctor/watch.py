"""Select the doctor findings that indicate an impending outage, so that `backstay run` can alert on them between
backups. This module does no I/O.

These checks run unattended, so some wait longer than `doctor` before reporting a problem. A reboot or a brief stall
does not trigger an alert.
"""

import math
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from backstay import errors
from backstay.doctor.accepted_warnings import acceptable, is_accepted
from backstay.doctor.facts import Facts
from backstay.doctor.live_facts import LiveFacts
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
"""How long a member must be unavailable before an alert is sent. This is longer than a reboot takes."""
STALL_SECONDS = 4 * 60
"""How long a one-off stall must last before an alert is sent. This is long enough for two checks to have detected the stall."""
SETTLING_SECONDS = 6 * HOUR
"""The delay before a low-space warning is resolved. Free space fluctuates, so the warning is resolved sooner only if a
significant amount of space is freed.
"""

_MORE_ROOM = 1.1


def _codes(*kinds: FindingKind) -> frozenset[str]:
    return frozenset(kind.code for kind in kinds)


# `disk-read-only` is excluded because the unit's sandbox makes every disk appear read-only.
_OF_HOST = _codes(
    *(DISK_LOW, DISK_FULL, INODES_LOW, INODES_GONE),
    *(CERTIFICATE_EXPIRES_SOON, CERTIFICATE_EXPIRES_NOW, CERTIFICATE_EXPIRED),
)
_OF_DATABASE = _codes(
    *(QUOTA_LOW, QUOTA_EXCEEDED, QUOTA_FORECAST),
    *(ALARM_NOSPACE, ALARM_UNKNOWN, ALARM_CORRUPT),
)


class WatchResult(NamedTuple):
    """The result of one monitoring check.

    `findings` contains the problems to alert on. `undecided` contains the codes of problems that may or may not have
    been resolved.
    """

    findings: tuple[Finding, ...]
    undecided: frozenset[str]
    history: WatchHistory
    pending: tuple[Finding, ...]
    """The findings that have not lasted long enough for an alert."""


def judge(facts: Facts, history: WatchHistory, hashes: HashHistory) -> WatchResult:
    """Evaluate one monitoring check, taking the earlier checks in `history` into account."""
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
        )  # Without etcd's static pod manifest, etcd's disk and certificates could not be checked.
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
    """Yield each finding with the number of seconds that it must persist before an alert is sent."""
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
    """Yield findings for unavailable members. A member that does not respond to this host is considered available if
    another member's metrics show a connection to it.
    """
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
    """Describe how this host's request to `member` failed.

    Return an empty string if the member responded, even if it denied access. The result is also empty if the member
    advertises client URLs but this host did not try any of them.
    """
    failed = [one for one in live.healths if one.problem and not isinstance(one.problem, process.REFUSALS)]
    own = [one.problem for one in failed if share_an_endpoint([str(one.endpoint)], member.client_urls)]
    if own and all(map(is_timeout, own)):
        return f"{quorum.TIMEOUT} when this host requested its status"
    return "it is unreachable from this host" if own or not member.client_urls else ""


def _other_cluster_at(member: Member, live: LiveFacts) -> str:
    """Return the ID of the cluster that responds at `member`'s address if it is a different cluster, or an empty string
    otherwise.
    """
    listed = {one.member_id for one in live.members}
    own = {status.header.cluster_id for _, status in live.statuses if status.header.member_id in listed}
    for health, status in live.statuses:
        is_there = share_an_endpoint([str(health.endpoint)], member.client_urls)
        if is_there and own and status.header.cluster_id not in own:
            return hex_id(status.header.cluster_id)
    return ""


def _differences(facts: Facts, hashes: HashHistory) -> Iterator[Finding]:
    """Yield a finding for each member whose last hash differed from the other members' hashes.

    The finding normally lasts until the hashes match or the member is removed. A restart does not clear it, because a
    restart only discards the member's hashes.
    """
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
    """Yield a finding for each member that rejects backstay's credentials.

    Rejections are reported only if no member returned its status, because etcd's health is then unknown. A wrong
    password does not trigger an alert here, because the backup alert already covers it.
    """
    if facts.live is None or facts.live.statuses:
        return
    for health in facts.live.healths:
        if isinstance(problem := health.problem, process.REFUSALS):
            finding = CREDENTIALS_REFUSED.at(f"member {health.endpoint}", problem.why or problem.what)
            yield finding, ABSENCE_SECONDS if isinstance(problem, errors.EndpointTls) else math.inf


def _settling(history: WatchHistory, sample: Sample) -> Iterator[tuple[str, Sighting]]:
    """Yield the recent low-space warnings for which free space has not increased significantly since they were last seen."""
    for key, seen in history.sightings.items():
        room = _room(key.partition(" ")[0], sample)
        has_grown = any(free > _MORE_ROOM * seen.free_bytes.get(place, 0) for place, free in room.items())
        if seen.free_bytes and not has_grown and 0 <= sample.time - seen.last < SETTLING_SECONDS:
            yield key, seen


def _room(code: str, sample: Sample) -> Mapping[str, int]:
    return {DISK_LOW.code: sample.free_bytes, QUOTA_FORECAST.code: sample.free_quota}.get(code, {})
