"""Findings and advice for an etcd that is running but slow or unstable, based on the analysis in
`vitals.diagnosed_causes`.

Recovery is never advised here, because the data is intact and a restored etcd would have the same disk, network and
clients.
"""

from collections.abc import Iterator
from dataclasses import replace

from backstay.doctor import recovery, service
from backstay.doctor.chain import Link, Role
from backstay.doctor.facts import Facts
from backstay.doctor.rule import Advice, Decision, Rule, check
from backstay.doctor.vitals.diagnosed_causes import Cause, DiagnosedCause, diagnose_causes
from backstay.doctor.vitals.episodes import Course
from backstay.doctor.vitals.member import Vitals
from backstay.doctor.vitals.symptoms import Sign
from backstay.errors.findings import Finding
from backstay.errors.suggest import NO_COMMAND, OWN, READ_ONLY, Command, advice, on_host, suggest
from backstay.findings.doctor_cluster import MEMBER_LAGS, MEMBER_SLOW
from backstay.findings.doctor_storage import (
    ETCD_CRASHES,
    ETCD_UNSTABLE,
    HEAVY_REQUESTS,
    PROCESS_STARVED,
    RECENT_STALL,
    SLOW_DISK,
    SLOW_NETWORK,
)
from backstay.https.loopback import is_loopback

KINDS = {
    Cause.CRASHES: ETCD_CRASHES,
    Cause.PROCESS: PROCESS_STARVED,
    Cause.DISK: SLOW_DISK,
    Cause.REQUESTS: HEAVY_REQUESTS,
    Cause.NETWORK: SLOW_NETWORK,
    Cause.UNKNOWN: ETCD_UNSTABLE,
}
LINKS = {
    Cause.CRASHES: Link.PROCESS,
    Cause.PROCESS: Link.PROCESS,
    Cause.DISK: Link.HOST,
    Cause.REQUESTS: Link.MEMBER,
    Cause.NETWORK: Link.MEMBER,
    Cause.UNKNOWN: Link.QUORUM,
}
_SUMMARIES = {
    Cause.CRASHES: "etcd on {} is crashing repeatedly",
    Cause.PROCESS: "The etcd process on {} is being paused or is starved of CPU time",
    Cause.DISK: "The disk on {} is too slow for etcd",
    Cause.REQUESTS: "Expensive requests are slowing down etcd on {}",
    Cause.NETWORK: "The network between {} and the other members is slow",
    Cause.UNKNOWN: "unknown",
}
_INSPECT_COMMANDS = {
    Cause.PROCESS: suggest(READ_ONLY, "top -b -n 1 | head -15"),
    Cause.DISK: suggest(READ_ONLY, "lsblk -o NAME,ROTA,SIZE,MOUNTPOINT"),
    Cause.NETWORK: suggest(READ_ONLY, "ss -tin"),
}
REMEDIES = {
    Sign.RESTARTS: "find out why etcd keeps restarting: in the doctor output, check the `supervisor` row and the `last end` "
    "row, which shows how etcd last exited",
    Sign.OPEN_FILES: "etcd stops accepting connections when it approaches its open file limit. Restart the client that has too "
    "many open connections, or increase the limit (LimitNOFILE=)",
}
"""Remedies for symptoms whose cause is unknown."""


@check("stalls", "stalls, elections and crashes of a running etcd")
def stalls(facts: Facts) -> Iterator[Finding]:
    """Report ongoing or recurring performance problems as warnings, and past problems as notes."""
    return map(finding_of, diagnose_causes(facts.vitals))


def finding_of(diagnosed: DiagnosedCause) -> Finding:
    """Convert a diagnosed performance problem to a finding."""
    kind = RECENT_STALL if diagnosed.course is Course.OVER else KINDS[diagnosed.cause]
    finding = kind.at(f"member {diagnosed.member.name}" if diagnosed.member else "the cluster", diagnosed.evidence)
    if kind is ETCD_UNSTABLE and diagnosed.sign in REMEDIES:
        return replace(finding, remedy=REMEDIES[diagnosed.sign])
    return finding


def summary_of(diagnosed: DiagnosedCause) -> str:
    """Return a one-sentence summary of the cause and the affected member."""
    return _SUMMARIES[diagnosed.cause].format(diagnosed.member.name if diagnosed.member else "")


def inspect_command(member: Vitals, cause: Cause) -> Command:
    """Return the command to run on `member`'s host to investigate `cause`. The command is empty if there is none."""
    return _INSPECT_COMMANDS.get(cause, Command(member.log_command))


def _rule_for(cause: Cause) -> Rule:
    def diagnosed(facts: Facts) -> DiagnosedCause:
        return next(one for one in diagnose_causes(facts.vitals) if one.cause is cause)

    def advise(facts: Facts, proof: Finding) -> Advice:
        if (member := diagnosed(facts).member) is None:
            check = next((inspect_command(own, cause) for own in facts.vitals if own.is_local), NO_COMMAND)
            if (
                check
                and diagnosed(facts).sign is Sign.REQUESTS
                and not facts.sync_seconds
                and facts.examined_hosts == 1
            ):
                check = suggest(OWN, "sudo backstay doctor --probe", note="the command below measures disk latency")
            return Decision(advice("{}{}", recovery.doctor_first(facts), proof.remedy), check)
        check = inspect_command(member, cause)
        if member.is_local or is_loopback(member.host):
            return Decision(proof.remedy, check)
        if not check or not member.host or service.is_pod_address(member.host) or "ssh" in facts.missing_programs:
            return Decision(proof.remedy, service.doctor_on(member.host, facts))
        return Decision(proof.remedy, on_host(member.host, check))

    return Rule(
        LINKS[cause],
        cause.value,
        (KINDS[cause],),
        advise,
        role=Role.DELAY,
        summary=lambda facts: summary_of(diagnosed(facts)),
        explains=(MEMBER_SLOW, MEMBER_LAGS),
    )


crashes = _rule_for(Cause.CRASHES)
starved = _rule_for(Cause.PROCESS)
slow_disk = _rule_for(Cause.DISK)
heavy_requests = _rule_for(Cause.REQUESTS)
slow_network = _rule_for(Cause.NETWORK)
unstable = _rule_for(Cause.UNKNOWN)
