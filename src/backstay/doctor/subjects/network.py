"""Network checks: whether etcd can bind its ports, whether the members can reach each other, and who else can connect to etcd."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from datetime import timedelta
from ipaddress import ip_address

from backstay.cluster import flag_values
from backstay.cluster.port_probe import LOSS_ATTEMPTS
from backstay.doctor import recovery, service
from backstay.doctor.chain import Link, Role
from backstay.doctor.facts import Facts, StoredFacts
from backstay.doctor.repairs.steps import Move, Step, StopUnit
from backstay.doctor.rule import Advice, Decision, check, manual, rule
from backstay.doctor.subjects.process import REFUSALS
from backstay.errors.findings import Finding, Severity
from backstay.errors.suggest import READ_ONLY, Command, suggest
from backstay.errors.unknown import Unknown
from backstay.findings.doctor_cluster import (
    ADDRESS_NOT_HERE,
    NAME_UNRESOLVED,
    NO_CLIENT_CERTIFICATE,
    OPEN_CLIENT_PORT,
    OTHER_CLIENTS,
    PACKET_LOSS,
    PEER_PORT_LOCAL,
    PEER_SCHEME,
    PEERS_BLOCKED,
    PORT_TAKEN,
    PROXY_BETWEEN_MEMBERS,
)
from backstay.host import Listener
from backstay.host.discovery import HostFiles, Installation, InstallationKind, etcd_flags, systemd_unit
from backstay.host.discovery.urls import (
    ADVERTISED,
    DEFAULT_PEER_URL,
    LISTEN_FLAGS,
    absent_addresses,
    host_of,
    initial_cluster,
    is_address,
    listening,
    needs_socket,
    own_address,
    port_of,
    urls_of,
    with_host,
)
from backstay.host.logs import Log, message_of
from backstay.host.member.processes import data_directory_of
from backstay.https.loopback import is_loopback
from backstay.https.proxies import UnsupportedProxy, proxy_for
from backstay.runtime import file_status

_CORRECT_CLIENT_NAME = (
    "add the hostname in --advertise-client-urls to DNS or /etc/hosts, or advertise a different address; until then, "
    "clients that use this hostname cannot connect"
)
_LISTEN = "listen-peer-urls"
_EXPECTED_CLIENTS = frozenset({"kube-apiserver", "etcd", "etcdctl", "backstay", "k3s", "rke2", "k3s-server", "k0s"})
_PROXIES = "HTTP_PROXY HTTPS_PROXY ALL_PROXY http_proxy https_proxy all_proxy"
_REFUSED = re.compile(r"listen tcp (?:\[([^]]+)\]|([\d.]+)):\d+: bind: cannot assign requested address")
_BLOCKED = re.compile(
    r"dial tcp \S+: (?:i/o timeout|(?:connect: |getsockopt: )?(?:no route to host|connection timed out))"
)
_NAME = re.compile(r"lookup ([\w.-]+)|resolv(?:e|ing) host ([\w.-]+)|https?://([\d.-]*[a-z][\w.-]*)")
_NEWEST = 200
_TIME_TO_BIND = timedelta(minutes=1)
"""The maximum time that etcd needs to bind its ports, which it does first at startup. A bind error logged later than
this must come from another process.
"""


@check("addresses", "the addresses and ports that etcd listens on")
def addresses(facts: Facts) -> Iterator[Finding]:
    """Check etcd's client, peer and metrics listen addresses."""
    etcd = facts.installation
    if etcd is not None and (names := _unresolved_client_names(facts)):
        found = NAME_UNRESOLVED.at(str(etcd), f"cannot resolve host {names[0]}", remedy=_CORRECT_CLIENT_NAME)
        yield replace(found, severity=Severity.WARNING)
    if etcd is None or etcd.data_dir is None or facts.serves or etcd.has_own_network:
        return
    for name, host in absent_addresses(facts.flags, facts.addresses):
        here = ", ".join(sorted(address for address in facts.addresses if not is_loopback(address))) or "none"
        yield ADDRESS_NOT_HERE.at(
            str(etcd.found_in), f"--{name} contains {host}, but this host's addresses are: {here}"
        )
    programs = {process.pid: process.name for process in facts.processes}
    for other in facts.listeners if not facts.etcd_processes else ():
        if other.pid is not None and other.pid in programs and needs_socket(etcd.flags, other.address, other.port):
            who = "a second etcd with PID" if other.pid in facts.strangers else "process"
            evidence = f"{who} {other.pid} ({programs[other.pid]}) is using this port"
            yield PORT_TAKEN.at(f"{other.address}:{other.port}", evidence)
    if (old := _listener_of_old_process(facts)) is not None:
        evidence = f"an earlier etcd process (PID {old.pid}) is still using this port and is not responding"
        yield PORT_TAKEN.at(f"{old.address}:{old.port}", evidence)


def _unresolved_client_names(facts: Facts) -> tuple[str, ...]:
    """Return the host names in etcd's advertised client URLs that do not resolve.

    The result is empty if doctor reached etcd and found it unhealthy, because an unhealthy etcd is the more important
    problem.
    """
    etcd = facts.installation
    is_unreached = etcd is not None and host_of(etcd.endpoint) in facts.unresolved_names
    return facts.unresolved_names if facts.serves or is_unreached else ()


@check("connections", "connections between the members")
def connections(facts: Facts) -> Iterator[Finding]:
    """Check the connections between members. If the local member is unhealthy, also search its configuration and log
    for the cause.
    """
    etcd = facts.installation
    if etcd is None or etcd.data_dir is None:
        return
    yield from lossy_links(facts)
    blocked = next((message_of(line) for line in reversed(facts.lines[-_NEWEST:]) if _BLOCKED.search(line)), "")
    for health in facts.live.cut_off if facts.live is not None else ():
        why = "it has no leader, but other members do"
        yield PEERS_BLOCKED.at(f"member {health.endpoint}", f"{why}: {blocked}" if blocked else why)
    if facts.serves:
        yield from _unreached(facts, etcd)
        return
    own = urls_of(etcd.flags, ADVERTISED)
    others = [url for name, url in initial_cluster(etcd.flags) if name != etcd.name and url not in own]
    others = [url for url in others if not is_loopback(host_of(url))]
    configured = urls_of(etcd.flags, _LISTEN) or [DEFAULT_PEER_URL]
    if others and all(is_loopback(host_of(url)) for url in configured):
        yield PEER_PORT_LOCAL.at(str(etcd.found_in), f"--{_LISTEN} is {','.join(configured)}")
    for process in facts.etcd_processes:
        if found := next((url for url in others if _has_proxy(url, process.variables)), ""):
            yield PROXY_BETWEEN_MEMBERS.at(f"process {process.pid}", f"its environment configures a proxy for {found}")
    if blocked and facts.etcd_processes and facts.peers and all(peer.listens for peer in facts.peers):
        yield PEERS_BLOCKED.at(str(etcd), blocked)
    if listed := _listed_with_other_scheme(facts):
        yield PEER_SCHEME.at(
            str(etcd.found_in), f"--{_LISTEN} is {','.join(configured)}, but the other members connect to {listed}"
        )


def _unreached(facts: Facts, etcd: Installation) -> Iterator[Finding]:
    """Report a healthy member that has no incoming peer connections.

    Every member normally connects to every other member. A member that the others cannot reach still works through its
    own outgoing connections.
    """
    own = facts.own_answer
    if facts.unused_peer_port is None or own is None:
        return
    together = (peer for peer in facts.serving_peers if peer.cluster_id == own.cluster_id and own.member_id in peer.ids)
    if names := [peer.name for peer in together]:
        evidence = f"port {facts.unused_peer_port} has no incoming connection from {' or '.join(names)}"
        yield PEERS_BLOCKED.at(f"member {etcd.name}", evidence)


@check("exposure", "who can reach etcd and who is connected")
def exposure(facts: Facts) -> Iterator[Finding]:
    """Report missing client certificate authentication and unexpected clients. Without that authentication, anyone who
    can reach etcd controls the cluster.
    """
    etcd = facts.installation
    if etcd is None or not etcd.flags or etcd.kind is InstallationKind.EXTERNAL:
        return
    port, own = port_of(etcd.endpoint), {None, *(process.pid for process in facts.etcd_processes)}
    if not etcd_flags.is_on(etcd.flags, "client-cert-auth") and "trusted-ca-file" not in etcd.flags:
        sockets = (listener for listener in facts.listeners if listener.port == port and listener.pid in own)
        if beyond := [listener.address for listener in sockets if not listener.is_loopback]:
            yield OPEN_CLIENT_PORT.at(
                str(etcd), f"listening on {', '.join(beyond)} port {port} without requiring client certificates"
            )
        else:
            found = NO_CLIENT_CERTIFICATE.at(str(etcd), "--client-cert-auth is not set")
            # Client certificates are off by default on a manually started etcd, typically on the user's own machine, so
            # this is only a note.
            yield replace(found, severity=Severity.NOTE) if etcd.kind is InstallationKind.MANUAL else found
    connected = {connection.pid for connection in facts.connections}
    if others := {process.name for process in facts.processes if process.pid in connected} - _EXPECTED_CLIENTS:
        yield OTHER_CLIENTS.at(f"port {port}", f"connected processes: {', '.join(sorted(others))}")


def lossy_links(facts: Facts) -> Iterator[Finding]:
    """Report the links from this host on which more than one connection attempt lost packets."""
    if facts.installation is None or isinstance(facts.lost_connections, Unknown):
        return
    for name, lost in facts.lost_connections.items():
        if lost > 1:
            link = f"the link from {facts.installation.name} to {name}"
            yield PACKET_LOSS.at(link, f"packet loss in {lost} of {LOSS_ATTEMPTS} connection attempts")


def is_port_taken(facts: Facts) -> bool:
    """Check whether another process is listening on one of etcd's ports or using it for an outgoing connection."""
    own, ports = {process.pid for process in facts.etcd_processes}, {port for _, _, port in listening(facts.flags)}
    others = {None, *(process.pid for process in facts.processes)} - own
    is_connected = not own and any(connection.local_port in ports for connection in facts.connections)
    return is_connected or any(listener.port in ports and listener.pid in others for listener in facts.listeners)


def _listener_of_old_process(facts: Facts) -> Listener | None:
    """Return the listening socket of an unresponsive etcd process, if a later start failed to bind the same port.

    A process is not considered unresponsive if doctor's credentials were rejected or unavailable, because it may still
    be serving other clients.
    """
    healths = facts.live.healths if facts.live is not None else ()
    may_answer = facts.own_answer is not None or any(isinstance(health.problem, REFUSALS) for health in healths)
    if may_answer or not isinstance(log := facts.log, Log):
        return None
    starts = {
        process.pid: facts.now - timedelta(seconds=process.started_seconds_ago)
        for process in facts.processes_of("etcd")
        if process in facts.etcd_processes and process.started_seconds_ago is not None
    }
    for listener in facts.listeners:
        if listener.pid is None or listener.pid not in starts:
            continue
        message = f":{listener.port}: bind: address already in use"
        failures = (time for line, time in zip(log.lines, log.times, strict=True) if time and message in line)
        if any(time - starts[listener.pid] > _TIME_TO_BIND for time in failures):
            return listener
    return None


def is_address_absent(facts: Facts) -> bool:
    """Check whether this host still does not have the IP address that etcd failed to bind. If this cannot be
    determined, for example because etcd runs in a container with an unknown network, return True.
    """
    etcd = facts.installation
    if not facts.addresses or (etcd is not None and etcd.image and etcd.manifest is None):
        return True
    refused = next((found[1] or found[2] for line in reversed(facts.lines) if (found := _REFUSED.search(line))), "")
    is_configured = any(refused in value for value in facts.flags.values()) or not refused
    return bool(absent_addresses(facts.flags, facts.addresses)) or (
        refused not in facts.addresses and (is_loopback(refused) or (not is_configured and _uses_names(facts)))
    )


def _uses_names(facts: Facts) -> bool:
    return any(
        not is_address(host_of(url))
        for name in LISTEN_FLAGS[:2]
        for url in urls_of(facts.flags, name) or [DEFAULT_PEER_URL]
    )


def _listed_with_other_scheme(facts: Facts) -> str:
    """Return this member's peer URL from the stored member list if it has the wrong scheme (HTTP or HTTPS), or an empty
    string otherwise.

    The scheme is wrong if the URL has the address that etcd advertises, but etcd is not configured to listen with that
    scheme.
    """
    members = facts.stored.members if isinstance(facts.stored, StoredFacts) else ()
    listed = [url for member in members if member.id == facts.identity.node_id for url in member.peer_urls]
    places = {url.partition("://")[2] for url in urls_of(facts.flags, ADVERTISED)}
    schemes = {url.partition("://")[0] for url in urls_of(facts.flags, _LISTEN)}
    differs = (url for url in listed if url.partition("://")[2] in places and url.partition("://")[0] not in schemes)
    return next(differs, "") if len(members) > 1 and schemes else ""


def _has_proxy(url: str, variables: Mapping[str, str]) -> bool:
    try:
        return proxy_for(url, variables) is not None
    except UnsupportedProxy:
        return True


@rule(Link.PROCESS, "port-taken", PORT_TAKEN)
def port_taken(facts: Facts, proof: Finding) -> Advice:
    """Stop and disable the systemd unit of a second etcd that is using the port.

    Any other process is left to the operator, who must decide whether it is needed.
    """
    holders = {listener.pid for listener in facts.listeners} & facts.strangers
    directories = {data_directory_of(process) for process in facts.processes if process.pid in holders}
    for second in facts.discovery.found if facts.discovery is not None else ():
        if second.unit and directories & {second.flags.get("data-dir"), str(second.data_dir)}:
            units = HostFiles(facts.root).path(systemd_unit.DIRECTORIES[0])
            links = (
                Move.aside(link, link.with_name(f".{link.name}.disabled"))
                for link in file_status.glob(units, f"*.wants/{second.unit}")
            )
            steps: tuple[Step, ...] = (StopUnit(second.unit), *links)
            return service.repair(
                facts, proof, f"stop the second etcd instance; its data will remain in {second.data_dir}", *steps
            )
    port = re.search(r":(\d{2,5})\b", proof.sentence)
    selector = f"sport = :{port[1] if port else 2379}"
    # Do not include the PID in the instruction, because `--hosts` shows one instruction for several hosts, and their
    # PIDs differ.
    if _listener_of_old_process(facts) is not None:
        task = (
            "find the old etcd process with the command below and stop it. If the process ignores SIGTERM, use "
            "SIGKILL, which will not affect the etcd data"
        )
        return Decision(task, suggest(READ_ONLY, "sudo ss -tlnp {}", selector))
    task = "stop the process that is using the port, or configure that process to use a different port; then start etcd"
    return Decision(task, suggest(READ_ONLY, "sudo ss -tanp {}", selector))


@rule(Link.PROCESS, "settings-wrong", ADDRESS_NOT_HERE)
def address_not_here(facts: Facts, proof: Finding) -> Advice:
    """Advise configuring etcd to listen on its advertised address.

    That is not enough if the host's address has changed, because the certificates and the other members also use the
    old address. The operator must then intervene.
    """
    absent = absent_addresses(facts.flags, facts.addresses)
    if facts.server is not None and facts.serving_peers:
        return recovery.restore(facts)
    changes = _of_copied_settings(facts, absent[0][1]) if absent else {}
    for name, host in absent if not changes else ():
        own = own_address(facts.flags, facts.addresses)
        is_translated = _is_public(host) and not any(
            _is_public(address) for address in facts.addresses if ":" not in address
        )
        here = flag_values.advertised_here(facts.flags, name, facts.addresses) or (own if is_translated else "")
        changes |= {name: with_host(facts.flags[name], host, here)} if here else {}
    if not changes:
        return Decision(proof.remedy, suggest(READ_ONLY, "ip -brief address"))
    return service.repair(facts, proof, "configure etcd to listen on one of this host's addresses", settings=changes)


def _of_copied_settings(facts: Facts, wrong: str) -> dict[str, str]:
    """Return corrected flags if this host's configuration was copied from another member. `wrong` is the address that
    was copied, which `--initial-cluster` assigns to the other member.
    """
    listed = {host_of(url): name for name, url in initial_cluster(facts.flags)}
    here = next((host for host in listed if host in facts.addresses and not is_loopback(host)), "")
    members = facts.stored.members if isinstance(facts.stored, StoredFacts) else ()
    is_own = any(m.id == facts.identity.node_id and wrong in map(host_of, m.peer_urls) for m in members)
    # If the stored member list assigns the address to this member, the configuration was not copied: the hosts have
    # swapped addresses.
    if not here or wrong not in listed or is_own:
        return {}
    names = (name for name in (*LISTEN_FLAGS, "advertise-client-urls", ADVERTISED) if name in facts.flags)
    return {"name": listed[here], **{name: with_host(facts.flags[name], wrong, here) for name in names}}


def _is_public(address: str) -> bool:
    return ip_address(address.partition("%")[0]).is_global


@rule(Link.MEMBER, "settings-wrong", PEER_PORT_LOCAL)
def peer_port_local(facts: Facts, proof: Finding) -> Advice:
    """Configure etcd to listen on the address that the other members connect to."""
    configured, here = (
        facts.flags.get(_LISTEN, DEFAULT_PEER_URL),
        flag_values.advertised_here(facts.flags, _LISTEN, facts.addresses),
    )
    if not here or is_loopback(here):
        return service.by_hand(facts, proof)
    return service.repair(
        facts,
        proof,
        "listen on an address that the other members can reach",
        settings={_LISTEN: with_host(configured, host_of(configured.split(",")[0]), here)},
    )


@rule(Link.MEMBER, "settings-wrong", PEER_SCHEME)
def peer_scheme(facts: Facts, proof: Finding) -> Advice:
    """Switch the peer URLs to HTTPS if the member list uses HTTPS. The decision to disable TLS is left to the operator."""
    if not _listed_with_other_scheme(facts).startswith("https:") or "peer-cert-file" not in facts.flags:
        return service.by_hand(facts, proof)
    changes = {name: facts.flags[name].replace("http://", "https://") for name in (_LISTEN, ADVERTISED)}
    return service.repair(facts, proof, "use HTTPS for peer traffic, to match the member list", settings=changes)


@rule(Link.MEMBER, "settings-wrong", PROXY_BETWEEN_MEMBERS)
def proxy(facts: Facts, proof: Finding) -> Advice:
    """Remove the proxy environment variables from a standalone etcd unit. This does not apply to k3s and RKE2, which
    need the proxy to pull images.
    """
    if facts.installation is None or facts.installation.image:
        return service.by_hand(facts, proof)
    unset = f"UnsetEnvironment={_PROXIES}"
    return service.repair(
        facts, proof, "run etcd without a proxy", edit=lambda draft: draft.add_drop_in("proxy", unset)
    )


def _summary_of_unresolved(facts: Facts) -> str:
    if not (names := _unresolved_client_names(facts)):
        return NAME_UNRESOLVED.headline
    state = "etcd is accepting requests, but" if facts.serves else "doctor could not connect to etcd because"
    return f"{state} its advertised hostname {names[0]} does not resolve on this host"


@rule(
    Link.MEMBER,
    "settings-wrong",
    NAME_UNRESOLVED,
    role=lambda facts, proof: Role.RISK if facts.serves and proof.severity is Severity.WARNING else Role.CAUSE,
    summary=_summary_of_unresolved,
)
def name_unresolved(facts: Facts, proof: Finding) -> Advice:
    """Suggest looking up the unresolved hostname on this host."""
    found = _NAME.search(proof.evidence)
    name = str(found[found.lastindex or 0]) if found is not None else Command("NAME")
    return Decision(proof.remedy, suggest(READ_ONLY, "getent hosts {}", name))


@rule(Link.MEMBER, "slow-network", PACKET_LOSS, explains=(PEERS_BLOCKED,))
def lossy(facts: Facts, proof: Finding) -> Advice:
    """Suggest inspecting the counters of this host's network interfaces."""
    return Decision(proof.remedy, suggest(READ_ONLY, "ip -s link"))


def show_firewall() -> Command:
    """Return a command that lists the firewall rules that may be blocking etcd."""
    return suggest(READ_ONLY, "sudo iptables -S | grep -e DROP -e REJECT -e 23")


blocked = manual(Link.MEMBER, "member-unreachable", PEERS_BLOCKED, inspect_command=lambda facts: show_firewall())
