"""Whether the members can reach each other: the addresses in the cluster's list of members, beside the settings of this host."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from urllib.parse import urlsplit

from backstay.doctor.check import Check
from backstay.doctor.facts import Facts
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity
from backstay.formats.membership import Member
from backstay.host.discovery import InstallationKind
from backstay.text.values import hex_id

PEER_SCHEME = findings.declare(
    "peer-scheme",
    Severity.ERROR,
    "The members of etcd cannot talk to each other, because some use http and others use https.",
    "use the same scheme on all hosts, in --listen-peer-urls, --initial-advertise-peer-urls and --initial-cluster; if the cluster "
    "has data, first run `sudo backstay ctl member update ID --peer-urls URL` for each member, and then change the settings",
)
SERVER_ADDRESS_OLD = findings.declare(
    "server-address-old",
    Severity.ERROR,
    "k3s or RKE2 does not start Kubernetes, because this host has a new address, and etcd's list of members has the old one "
    "(`this server is a not a member of the etcd cluster`).",
    "run `sudo backstay ctl member update ID --peer-urls URL`, where URL is the new peer address of this host; the server "
    "continues within seconds",
)
MEMBERS_MOVED = findings.declare(
    "members-moved",
    Severity.ERROR,
    "etcd waits for members at addresses that its settings do not name. Either all hosts have got new addresses, or the data is "
    "left over from an earlier installation.",
    "if the data is needed, run `sudo backstay recover --stand-by` on each host, and follow the line that it prints; if nobody "
    "needs the data, stop etcd on all hosts, and move the data directories away",
)
BEGUN_APART = findings.declare(
    "begun-apart",
    Severity.ERROR,
    "No member has data yet, and the members belong to different clusters, because --initial-cluster or "
    "--initial-cluster-token was not the same on all hosts.",
    "write the same --initial-cluster and --initial-cluster-token on all hosts; then stop etcd on each host, move its empty data "
    "directory away, and start etcd again",
)
LISTEN = "listen-peer-urls"
PEER_FLAGS = (LISTEN, "initial-advertise-peer-urls", "initial-cluster")
_OTHER_CLUSTER = re.compile(r"cluster[- ]ID[- ]mismatch", re.IGNORECASE)
_NEWEST = 200
_LOOPBACK = ("127.0.0.1", "localhost", "::1")


def examine(facts: Facts) -> Iterator[Finding]:
    """Compare the addresses of the members with the flags."""
    installation = facts.installation
    if installation is None or not installation.flags:
        return
    if installation.kind in (InstallationKind.K3S, InstallationKind.RKE2):
        yield from _of_server(facts)
    lines = facts.start.lines
    is_apart = any(_OTHER_CLUSTER.search(line) for line in lines[-_NEWEST:])
    if is_apart and facts.is_blank and not any(member.serves for member in facts.others):
        own_cluster = (
            f"this member is in cluster {hex_id(facts.start.own.cluster_id)}, and gets messages of another cluster"
        )
        yield BEGUN_APART.at(f"{facts.data_dir}", own_cluster)
    members = stored_members(facts)
    own = own_member(facts)
    if facts.serves or own is None or len(members) < 2:
        return
    told = [url for url in installation.flags.get(LISTEN, "").split(",") if url]
    if told and _schemes(told).isdisjoint(_schemes(own.peer_urls)):
        where = f"--{LISTEN} is {','.join(told)}, but the other members connect to {','.join(own.peer_urls)}"
        yield PEER_SCHEME.at(str(installation.found_in), where)
    others = {host for member in members if member is not own for host in _hosts(member.peer_urls)}
    named = _hosts(part.partition("=")[2] for part in installation.flags.get("initial-cluster", "").split(","))
    named -= _hosts(installation.flags.get("initial-advertise-peer-urls", "").split(","))
    if named and named.isdisjoint(others) and not any(member.is_running for member in facts.others):
        where = f"the data has members at {_listed(others)}, but --initial-cluster names {_listed(named)}"
        yield MEMBERS_MOVED.at(f"{facts.data_dir}", where)


def stored_members(facts: Facts) -> tuple[Member, ...]:
    """The members in the database of an etcd that does not serve."""
    inspection = facts.stored.inspection if facts.stored is not None else None
    return tuple(inspection.contents.members) if inspection is not None else ()


def own_member(facts: Facts) -> Member | None:
    """This host's entry among `stored_members`. Its log has the id."""
    return next((member for member in stored_members(facts) if member.id == facts.start.own.node_id), None)


def new_address(facts: Facts) -> tuple[int, str, str] | None:
    """The id of a k3s or RKE2 server's member, and its old and its new peer address; None if the address has not changed."""
    live, installation = facts.live, facts.installation
    if live is None or live.members is None or installation is None:
        return None
    told = [url for name in PEER_FLAGS[:2] for url in installation.flags.get(name, "").split(",") if url]
    told = [url for url in told if urlsplit(url).hostname not in _LOOPBACK]
    answers = [health.status for health in live.healths if health.status is not None]
    own = next((member for member in live.members if answers and member.member_id == answers[0].header.member_id), None)
    if own is None or not told or not own.peer_urls or not _hosts(told).isdisjoint(_hosts(own.peer_urls)):
        return None
    return own.member_id, own.peer_urls[0], told[0]


def _of_server(facts: Facts) -> Iterator[Finding]:
    if (found := new_address(facts)) is not None:
        _, old, new = found
        yield SERVER_ADDRESS_OLD.at(
            f"{facts.installation}", f"etcd lists this server at {old}, but its address is {new}"
        )


def _schemes(urls: Iterable[str]) -> set[str]:
    return {url.partition("://")[0] for url in urls}


def _hosts(urls: Iterable[str]) -> set[str]:
    return {host for url in urls if (host := urlsplit(url.strip()).hostname)}


def _listed(hosts: set[str]) -> str:
    return ", ".join(sorted(hosts))


CHECK = Check("peers", "the addresses of the members", examine)
