"""Compute the status that `doctor` displays for each layer that a request passes through, from kubectl down to the
disk. The operator can use it to check the diagnosed cause against the layers that are broken. All functions are pure.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum

from backstay.doctor import service
from backstay.doctor.chain import Link, Role
from backstay.doctor.facts import Facts
from backstay.doctor.rules import ProvenFault
from backstay.doctor.subjects import api_server, installation, process, quorum
from backstay.errors.findings import Severity
from backstay.errors.unknown import Maybe
from backstay.host.api_server_readiness import CLOSED, is_working
from backstay.host.logs import Log


class State(StrEnum):
    """The state of a layer in the dependency chain. It is unknown if `doctor` could not observe the layer or the layer
    does not exist on this host.
    """

    SOUND = "sound"
    BROKEN = "broken"
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True, kw_only=True)
class LinkState:
    """The observed state of one layer in the dependency chain. `fact` describes what was observed if the layer is
    broken. If several hosts were examined, `hosts` lists the ones that made this observation.
    """

    link: Link
    state: State
    fact: str = ""
    hosts: tuple[str, ...] = ()


def link_states(faults: Sequence[ProvenFault], facts: Facts) -> tuple[LinkState, ...]:
    """Return the state of every layer in the dependency chain, from kubectl down to the host."""
    return tuple(_state_of(link, faults, facts) for link in Link)


def merge_links(by_host: Mapping[str, Sequence[LinkState]]) -> tuple[LinkState, ...]:
    """Merge the layer states of several hosts, ordered from kubectl downwards. Hosts with identical observations share
    an entry.
    """
    hosts: dict[LinkState, list[str]] = {}
    for host, links in by_host.items():
        broken = {one.link for one in links if one.state is State.BROKEN}
        for one in links:
            if one.state is State.BROKEN or one.link not in broken:
                hosts.setdefault(one, []).append(host)
    return tuple(replace(one, hosts=tuple(hosts[one])) for one in sorted(hosts, key=lambda one: one.link))


def _state_of(link: Link, faults: Sequence[ProvenFault], facts: Facts) -> LinkState:
    if fact := _why_broken(link, faults, facts):
        return LinkState(link=link, state=State.BROKEN, fact=fact)
    return LinkState(link=link, state=State.SOUND if _is_seen_working(link, facts) else State.UNKNOWN)


def _why_broken(link: Link, faults: Sequence[ProvenFault], facts: Facts) -> str:
    """Describe the failure that was observed in one layer, such as the API server or the etcd process.

    Return an empty string if the layer has no faults. A risk of a future outage counts only if it is classified as an
    error.
    """
    server = facts.api_server
    rules = [fault.rule for fault in faults]
    if (
        link is Link.KUBECTL
        and server is not None
        and (api_server.not_ready in rules or api_server.not_reached in rules)
    ):
        return server.kubectl.why if server.kubectl is not None else ""
    if link is Link.API_SERVER and server is not None and api_server.not_ready in rules:
        return api_server.describe(server) if server.is_running else describe_down(server.log)
    if link is Link.PROCESS and process.not_running in rules:
        is_kubelet_down = facts.is_pod and bool(service.stopped_starter(facts))
        return describe_down(facts.log, "the kubelet is stopped" if is_kubelet_down else "")
    if link is Link.PROCESS and installation.server_not_running in rules:
        return describe_down(facts.server_log)
    # A member whose process has stopped is also unreachable. Report only the stopped process, which is more
    # informative.
    if process.not_running in rules:
        faults = [fault for fault in faults if fault.rule is not quorum.unreachable]
    return next((_fact_of(fault, facts) for fault in faults if fault.link is link and _is_breaking(fault)), "")


def _fact_of(fault: ProvenFault, facts: Facts) -> str:
    """Describe a fault in one line.

    For a slow or unreachable member, the line normally includes the finding's subject, which identifies the member. For
    other faults the subject is omitted, because it is usually only the name of a file or log.
    """
    if fault.role is Role.DELAY or fault.rule.cause == quorum.unreachable.cause:
        return fault.proof.sentence
    # Use the summary, because the detailed evidence of corruption is too technical.
    if fault.link is Link.MEMBER and fault.rule.summary is not None:
        return fault.rule.summary(facts)
    return fault.proof.evidence


def _is_breaking(fault: ProvenFault) -> bool:
    return fault.role is not Role.RISK or fault.proof.severity is Severity.ERROR


def describe_down(log: Maybe[Log] | None, reason: str = "") -> str:
    """Describe a process that is down. `reason` is used if its log does not show why it exited."""
    ending = log.ending if isinstance(log, Log) else ""
    return f"down; {ending or reason or 'no exit reason found'}"


def _is_seen_working(link: Link, facts: Facts) -> bool:
    server = facts.api_server
    match link:
        case Link.KUBECTL:
            return server is not None and server.kubectl is not None and not server.why_kubectl_fails
        case Link.API_SERVER:
            return server is not None and is_working(server.ready) and server.ready not in CLOSED
        case Link.QUORUM:
            return facts.serves or bool(facts.serving_peers)
        case Link.MEMBER:
            return facts.serves
        case Link.PROCESS:
            return bool(facts.etcd_processes)
        case Link.HOST:
            return bool(facts.disks)
