"""Connect to the other members' peer ports in the same way as etcd. This is the only way to determine whose certificate
is wrong, because the log contains errors about both sides.
"""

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
    """Find the members whose peer certificate this host's etcd would reject, and return the failed TLS handshake with
    each. The check is skipped if all members are healthy.
    """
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
    """Return the firewall rule that blocks new connections to this member's peer port, or an empty string. Members that
    are already connected are not affected until they reconnect.
    """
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
    """Count the failed connection attempts to each remote member. The test is skipped for a healthy cluster because
    etcd logs every attempt.
    """
    live = facts.live
    has_answered = live is not None and not live.was_late and not any(health.problem for health in live.healths)
    is_connected = facts.compared is None and all(peer.listens for peer in facts.peers)
    if not facts.etcd_processes or (has_answered and is_connected and not find_symptoms(facts.vitals)):
        return {}
    return {peer.name: lost_connections(peer.peer_url) for peer in facts.peers if not is_loopback(peer.host)}
