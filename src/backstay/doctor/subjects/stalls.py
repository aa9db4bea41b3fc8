"""An etcd that serves, but is slow or unstable: the findings and the advice for what `vitals.ailments` has found.

No advice here is a recovery. The data is sound, and a restored etcd would meet the same disk, network and clients.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from backstay.doctor import recovery, service
from backstay.doctor.facts import Facts
from backstay.doctor.rule import Advice, Decision, Rule, check
from backstay.doctor.subjects import quorum
from backstay.doctor.vitals.ailments import Ailment, Cause, Course, clock_text, find_ailments
from backstay.doctor.vitals.member import HOUR, Vitals
from backstay.errors.findings import Finding, Severity, declare
from backstay.errors.suggest import NO_COMMAND, READ_ONLY, Command, advice, on_host, suggest
from backstay.https.loopback import is_loopback
from backstay.text.plural import counted

ETCD_CRASHES = declare(
    "etcd-crashes",
    Severity.WARNING,
    "etcd serves now, but crashes again and again.",
    "if it lacks memory, raise its limit, or stop other programs; after a panic, upgrade to the newest patch release; "
    "otherwise find out what kills it",
)
PROCESS_STARVED = declare(
    "process-starved",
    Severity.WARNING,
    "The process of a member is paused again and again, or gets too little processor time.",
    "look for busy programs, swapping and a CPU limit on its host; on a virtual machine, also for snapshots and busy neighbours",
)
SLOW_DISK = declare(
    "slow-disk",
    Severity.WARNING,
    "The disk of a member is too slow for etcd, which causes slow answers and elections.",
    "move other programs' files off this disk, or give etcd a faster one; `sudo dmesg` shows whether it is failing",
)
HEAVY_REQUESTS = declare(
    "heavy-requests",
    Severity.WARNING,
    "Large requests keep a member busy, so that other requests wait.",
    "find the client that sends them (under Kubernetes, in the API server's audit log); let it ask less often, read in pages, "
    "or watch",
)
SLOW_NETWORK = declare(
    "slow-network",
    Severity.WARNING,
    "The network between one member and the others is slow.",
    "look for a full or lossy link to its host; if it is far away on purpose, set --heartbeat-interval to the round trip, and "
    "--election-timeout to ten times that, on all members",
)
ETCD_UNSTABLE = declare(
    "etcd-unstable",
    Severity.WARNING,
    "etcd serves, but stalls or changes its leader, and doctor does not know why.",
    "compare these times with etcd's logs, and with what else ran on the hosts and in the network",
)
RECENT_STALL = declare(
    "recent-stall",
    Severity.NOTE,
    "etcd has stalled, crashed or changed its leader a short while ago.",
    "nothing to do, unless it happens again",
)

KINDS = {
    Cause.CRASHES: ETCD_CRASHES,
    Cause.PROCESS: PROCESS_STARVED,
    Cause.DISK: SLOW_DISK,
    Cause.REQUESTS: HEAVY_REQUESTS,
    Cause.NETWORK: SLOW_NETWORK,
    Cause.UNKNOWN: ETCD_UNSTABLE,
}
_SUMMARIES = {
    Cause.CRASHES: "etcd on {} crashes again and again",
    Cause.PROCESS: "The process of etcd on {} is paused, or gets too little processor time",
    Cause.DISK: "The disk of {} is too slow for etcd",
    Cause.REQUESTS: "Heavy requests slow etcd on {}",
    Cause.NETWORK: "The network between {} and the other members is slow",
    Cause.UNKNOWN: "unknown",
}
_LOOKS = {
    Cause.PROCESS: suggest(READ_ONLY, "top -b -n 1 | head -15"),
    Cause.DISK: suggest(READ_ONLY, "lsblk -o NAME,ROTA,SIZE,MOUNTPOINT"),
    Cause.NETWORK: suggest(READ_ONLY, "ss -tin"),
}
_FIRST_LINE_SECONDS = 60
"""A process has logged something this long after its start."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Background:
    """What an answer adds to its cause. `fine` and `log` help a person where doctor does not know the cause."""

    recent: tuple[str, ...] = ()
    fine: tuple[str, ...] = ()
    log: str = ""
    unread: tuple[str, ...] = ()


@check("stalls", "stalls, elections and crashes of an etcd that serves")
def stalls(facts: Facts) -> Iterator[Finding]:
    """A warning for what goes on or repeats itself, and a note for what is over."""
    return map(finding_of, find_ailments(facts.vitals))


def finding_of(ailment: Ailment) -> Finding:
    """The finding that reports `ailment`."""
    kind = RECENT_STALL if ailment.course is Course.OVER else KINDS[ailment.cause]
    return kind.at(f"member {ailment.member.name}" if ailment.member else "the cluster", ailment.evidence)


def summary_of(ailment: Ailment) -> str:
    """The cause and its member, in one sentence."""
    return _SUMMARIES[ailment.cause].format(ailment.member.name if ailment.member else "")


def look_at(member: Vitals, cause: Cause) -> Command:
    """The command that shows more about `cause` on the host of `member`; empty if there is none."""
    return _LOOKS.get(cause, Command(member.log_command))


def background_of(members: Sequence[Vitals], fine: Sequence[str], *, is_unknown: bool) -> Background:
    """`fine` is what other checks have found sound. If the cause `is_unknown`, the logs of other hosts count too."""
    ailments = find_ailments(members)
    recent = [finding_of(one).sentence if one.member else one.evidence for one in ailments if one.course is Course.OVER]
    if recent and not any(one.member for one in ailments):
        recent.append("the cause is unknown")
    local = [member for member in members if member.is_local]
    unread = tuple(_unread(members, members if is_unknown else local or members))
    if not is_unknown:
        return Background(recent=tuple(recent), unread=unread)
    if members and all(map(_has_fast_disk, members)):
        fine = ("disk speed", *fine)
    return Background(recent=tuple(recent), fine=tuple(fine), log=_commonest_complaint(members), unread=unread)


def _has_fast_disk(member: Vitals) -> bool:
    if member.reading is None:
        return False
    life = member.reading.counters
    return not life.syncs_over_1s and 100 * life.syncs_over_100ms < life.syncs and not member.reading.pending_writes


def _commonest_complaint(members: Sequence[Vitals]) -> str:
    complaints = [(member.log.complaint, member.name) for member in members if member.log and member.log.complaint]
    if not complaints:
        return ""
    complaint, name = max(complaints)
    return f'{counted(complaint.times, "time")} "{complaint.words}" on {name}, last at {clock_text(complaint.last)}'


def _unread(members: Sequence[Vitals], with_logs: Sequence[Vitals]) -> Iterator[str]:
    if names := [member.name for member in members if member.reading is None]:
        yield f"the metrics of {recovery.listed(names)}"
    if names := [member.name for member in with_logs if member.log is None]:
        yield f"etcd's log on {recovery.listed(names)}"
    for member in with_logs:
        wanted = max(member.now - HOUR, member.reading.started if member.reading is not None else 0)
        if member.log is not None and member.log.begins > wanted + _FIRST_LINE_SECONDS:
            yield f"etcd's log on {member.name} before {clock_text(member.log.begins)}"


def _rule_for(cause: Cause) -> Rule:
    def ailment(facts: Facts) -> Ailment:
        return next(one for one in find_ailments(facts.vitals) if one.cause is cause)

    def advise(facts: Facts, proof: Finding) -> Advice:
        if (member := ailment(facts).member) is None:
            look = next((look_at(own, cause) for own in facts.vitals if own.is_local), NO_COMMAND)
            return Decision(advice("{}{}", recovery.doctor_first(facts), proof.remedy), look)
        look = look_at(member, cause)
        if member.is_local or is_loopback(member.host):
            return Decision(proof.remedy, look)
        if not look or not member.host or service.is_pod_address(member.host) or "ssh" in facts.missing_programs:
            return Decision(proof.remedy, service.doctor_on(member.host, facts))
        return Decision(proof.remedy, on_host(member.host, look))

    return Rule(
        cause.value,
        (KINDS[cause],),
        advise,
        summary=lambda facts: summary_of(ailment(facts)),
        explains=(quorum.MEMBER_SLOW, quorum.MEMBER_LAGS),
    )


crashes = _rule_for(Cause.CRASHES)
starved = _rule_for(Cause.PROCESS)
slow_disk = _rule_for(Cause.DISK)
heavy_requests = _rule_for(Cause.REQUESTS)
slow_network = _rule_for(Cause.NETWORK)
unstable = _rule_for(Cause.UNKNOWN)
