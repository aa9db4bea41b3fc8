"""Detects connections between hosts that are blocked by a firewall, using the probes in `cluster.port_probe`. The
checks are read-only.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from backstay.cluster.port_probe import Attempt, try_ports
from backstay.host.discovery import discover
from backstay.remote.hosts import Hosts
from backstay.remote.session import Session
from backstay.verdict.state import BlockedLink, MemberState

_ROUNDS = 3
"""The number of probe rounds. A connection counts as blocked only if it fails in every round, because a crash-looping
member may be up for one probe and down for the next.
"""


def with_blocked_links(hosts: Hosts, members: Sequence[MemberState], data_dir: Path | None) -> list[MemberState]:
    """Return `members`, each updated with the running members whose peer port its host cannot reach."""
    running = {member.host: member.peer_urls for member in members if member.is_examined and member.is_running}
    blocked = find_blocked_links(hosts, list(running), running, data_dir)
    return [replace(member, blocked_links=blocked.get(member.host, ())) for member in members]


def find_blocked_links(
    hosts: Hosts, origins: Sequence[str], targets: Mapping[str, tuple[str, ...]], data_dir: Path | None
) -> dict[str, tuple[BlockedLink, ...]]:
    """Return, for each host in `origins`, the hosts in `targets` whose URLs are all blocked from that host.

    Pods are not probed, because the connections would come from backstay's Jobs, which are subject to different network
    policies.
    """
    suspects = {(origin, target) for origin in origins for target in targets if origin != target}
    urls = tuple(url for of_target in targets.values() for url in of_target)
    blocked: dict[tuple[str, str], BlockedLink] = {}
    for _ in range(0 if hosts.statefulset else _ROUNDS):
        seen = hosts.run(
            lambda host: host.call(connect_to, urls, data_dir), {name for pair in suspects for name in pair}
        )
        links = {pair: blocked_link(pair[1], targets[pair[1]], seen[pair[0]], seen[pair[1]]) for pair in suspects}
        blocked = {pair: link for pair, link in sorted(links.items()) if link is not None}
        suspects = set(blocked)
    return {origin: tuple(link for pair, link in blocked.items() if pair[0] == origin) for origin in origins}


def blocked_link(
    host: str, urls: Sequence[str], from_afar: Mapping[str, Attempt], from_itself: Mapping[str, Attempt]
) -> BlockedLink | None:
    """Return the blocked link if another host cannot connect to the member on `host`, otherwise None.

    Each URL was tried from the other host (`from_afar`) and from the member's own host (`from_itself`). The link is
    blocked if, for every URL, the local attempt got further than the remote one.
    """
    tried = [url for url in urls if url in from_afar and url in from_itself]
    if not tried or any(from_afar[url].reach >= from_itself[url].reach for url in tried):
        return None
    return BlockedLink(host, tried[0], from_afar[tried[0]].why)


def connect_to(session: Session, urls: tuple[str, ...], data_dir: Path | None) -> dict[str, Attempt]:
    """Try to connect to each of `urls` and return the results. Runs on the remote host."""
    etcd = discover(session.host.root, data_dir=data_dir).chosen
    return try_ports(urls, resolves_like_etcd=etcd is not None and etcd.uses_host_network)
