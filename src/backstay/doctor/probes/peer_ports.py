"""Connects to the other members as etcd does. Only that shows whose certificate is wrong: a log has lines about both sides."""

import socket
from concurrent.futures import ThreadPoolExecutor

from backstay.cluster.peer_handshake import FailedHandshake, Fault, try_peer
from backstay.cluster.port_probe import lost_connections
from backstay.doctor.facts import Facts
from backstay.doctor.vitals.symptoms import find_symptoms
from backstay.host import Host
from backstay.host.discovery import HostFiles
from backstay.host.discovery.urls import host_of, listening
from backstay.https.loopback import is_loopback
from backstay.recover.bootstrap.old_cluster import known_members, members_on_disk, own_member


def wrong_certificates(facts: Facts) -> tuple[FailedHandshake, ...]:
    """The members whose peer certificate this host's etcd would refuse. Nobody is asked while all members serve."""
    etcd, healths = facts.installation, facts.live.healths if facts.live is not None else ()
    if etcd is None or etcd.data_dir is None or "peer-trusted-ca-file" not in etcd.paths or facts.unreadable:
        return ()
    if facts.serves and not any(health.problem for health in healths):
        return ()
    members = known_members(etcd, members_on_disk(etcd))
    own = own_member(etcd, members)
    others = [one.peer_urls for one in members if one.name != own.name and {*one.peer_urls}.isdisjoint(own.peer_urls)]
    with ThreadPoolExecutor(thread_name_prefix="backstay-peer-ports") as pool:
        failures = pool.map(lambda urls: try_peer(urls, etcd, HostFiles(facts.root)), others)
        return tuple(failed for failed in failures if failed is not None and failed.fault is Fault.THEIR_CERTIFICATE)


def dropping_rule(facts: Facts, host: Host) -> str:
    """The rule against new connections to this member's peer port. The members that are connected do not notice it yet."""
    etcd = facts.installation
    if etcd is None or not facts.has_own_etcd or not etcd.uses_host_network or facts.live is None:
        return ""
    ports = [port for flag, _, port in listening(facts.flags) if flag == "listen-peer-urls"]
    others = [url for member in facts.live.members if member.name != etcd.name for url in member.peer_urls]
    if not ports or not others or is_loopback(host_of(others[0])):
        return ""
    *_, address = socket.getaddrinfo(host_of(others[0]), None)[0]
    return host.dropping_rule(ports[0], str(address[0]))


def losses(facts: Facts) -> dict[str, int]:
    """The lost attempts to connect to each member on another machine. etcd logs each attempt, so a sound cluster is spared."""
    live = facts.live
    has_answered = live is not None and not live.was_late and not any(health.problem for health in live.healths)
    is_connected = facts.compared is None and all(peer.listens for peer in facts.peers)
    if not facts.etcd_processes or (has_answered and is_connected and not find_symptoms(facts.vitals)):
        return {}
    return {peer.name: lost_connections(peer.peer_url) for peer in facts.peers if not is_loopback(peer.host)}
