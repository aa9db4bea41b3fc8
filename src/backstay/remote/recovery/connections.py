"""A preflight check that tests the network connections required by a recovery plan before any member is stopped."""

from collections.abc import Mapping
from pathlib import Path

from backstay.findings.doctor_cluster import OPEN_THE_PORTS
from backstay.host.member.interface import Obstacle
from backstay.remote.hosts import Hosts
from backstay.remote.links import find_blocked_links
from backstay.remote.recovery.plan import Action, PlannedHost
from backstay.remote.tunnel import needs_tunnel


def blocked_connections(
    hosts: Hosts, parts: Mapping[str, PlannedHost], client_urls: Mapping[str, str], data_dir: Path | None
) -> list[Obstacle]:
    """Return obstacles for the hosts that cannot make a required connection. If any member joins, every member must
    reach the others' peer ports, and a joining member must also reach `client_urls`.
    """
    joining = [name for name, part in parts.items() if part.action is Action.JOIN]
    if not joining:
        return []
    peers = {name: part.peer_urls for name, part in parts.items() if part.member}
    clients = {
        name: (url,)
        for name, url in client_urls.items()
        if url and not any(needs_tunnel(url, peer_urls) for peer_urls in peers.values())
    }
    return [
        Obstacle(f"{name} cannot connect to {link.host} at {link.url}: {link.why}", OPEN_THE_PORTS)
        for origins, targets in ((list(peers), peers), (joining, clients))
        for name, links in find_blocked_links(hosts, origins, targets, data_dir).items()
        for link in links[:1]
    ]
