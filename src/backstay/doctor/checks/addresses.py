"""Whether this host has the addresses on which etcd listens, and whether another program already uses etcd's ports."""

from __future__ import annotations

import re
from collections.abc import Iterator
from ipaddress import ip_address
from urllib.parse import urlsplit

from backstay.doctor.check import Check
from backstay.doctor.facts import Facts
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity
from backstay.host.discovery import Installation

PORT_TAKEN = findings.declare(
    "port-taken",
    Severity.ERROR,
    "Another program uses a port that etcd needs, so etcd cannot start.",
    "find the program that uses the port with `sudo ss -tanp`, and stop it; then start etcd",
)
ADDRESS_NOT_HERE = findings.declare(
    "address-not-here",
    Severity.ERROR,
    "etcd cannot start, because its settings tell it to listen on an IP address that this host does not have. Often the "
    "host has moved to another network.",
    "correct --listen-client-urls and --listen-peer-urls in etcd's manifest or unit, or give this host its old IP "
    "address again",
)
_LISTENING = {
    "listen-client-urls": "http://127.0.0.1:2379",
    "listen-peer-urls": "http://127.0.0.1:2380",
    "listen-metrics-urls": "",
}
_REFUSED = re.compile(r"listen tcp (?:\[([^]]+)\]|([\d.]+)):\d+: bind: cannot assign requested address")
_EVERYWHERE = ("0.0.0.0", "::", "")


def examine(facts: Facts) -> Iterator[Finding]:
    """Check every address on which etcd would listen, for clients, for other members and for metrics."""
    installation = facts.installation
    if installation is None or installation.data_dir is None:
        return
    own = {process.pid for process in facts.etcd_processes}
    names = {process.pid: process.name for process in facts.processes}
    for name, url, host, port in _listening(installation):
        if not facts.serves and facts.start.addresses and _is_elsewhere(host, facts.start.addresses):
            yield ADDRESS_NOT_HERE.at(
                str(installation.found_in), f"--{name}={url}, but the addresses of this host are: {_own(facts)}"
            )
        for listener in facts.listeners:
            is_same = host in (*_EVERYWHERE, listener.address) or listener.address in _EVERYWHERE
            if listener.port == port and is_same and not own and listener.pid is not None and listener.pid in names:
                is_etcd = "a second etcd with the PID" if listener.pid in facts.strangers else "process"
                yield PORT_TAKEN.at(
                    f"{listener.address}:{port}", f"{is_etcd} {listener.pid} ({names[listener.pid]}) uses this port"
                )


def is_missing(facts: Facts) -> bool:
    """Whether this host lacks an address on which etcd shall listen. A container may have its own network, which is unknown."""
    if not facts.start.addresses or (facts.installation is not None and _is_in_container(facts.installation)):
        return True
    if address := refused_address(facts):
        return address not in facts.start.addresses
    return any(_is_elsewhere(host, facts.start.addresses) for _, _, host, _ in _listening(facts.installation))


def refused_address(facts: Facts) -> str:
    """The newest address on which etcd could not listen, from its log; "" if there is none."""
    lines = facts.start.lines
    found = (match for line in reversed(lines) if (match := _REFUSED.search(line)))
    return next((match[1] or match[2] for match in found), "")


def is_taken(facts: Facts) -> bool:
    """Whether a program other than etcd listens on one of etcd's ports, or uses it for an outgoing connection."""
    own = {process.pid for process in facts.etcd_processes}
    known = {process.pid for process in facts.processes} | {None}
    ports = ports_of(facts.installation)
    others = [listener for listener in facts.listeners if listener.pid in known and listener.pid not in own]
    is_connected = not own and any(connection.local_port in ports for connection in facts.connections)
    return is_connected or not facts.listeners or any(listener.port in ports for listener in others)


def ports_of(installation: Installation | None) -> frozenset[int]:
    """The ports on which etcd listens."""
    return frozenset(port for _, _, _, port in _listening(installation))


def _is_in_container(installation: Installation) -> bool:
    return bool(installation.image) and installation.manifest is None


def _listening(installation: Installation | None) -> Iterator[tuple[str, str, str, int]]:
    """The flag, the URL, the host and the port of each address on which etcd listens."""
    flags = installation.flags if installation is not None else {}
    for name, default in _LISTENING.items():
        for url in (flags.get(name) or default).split(","):
            host, port = _parts(url)
            if port is not None:
                yield name, url, host, port


def _parts(url: str) -> tuple[str, int | None]:
    try:
        parts = urlsplit(url.strip())
        return ("127.0.0.1" if parts.hostname == "localhost" else parts.hostname or ""), parts.port
    except ValueError:
        return "", None


def _is_elsewhere(host: str, addresses: frozenset[str]) -> bool:
    try:
        address = ip_address(host.partition("%")[0])
    except ValueError:
        return False  # a host name; the check `settings` examines host names
    return not (address.is_loopback or address.is_unspecified or str(address) in addresses)


def _own(facts: Facts) -> str:
    return (
        ", ".join(sorted(address for address in facts.start.addresses if not ip_address(address).is_loopback)) or "none"
    )


CHECK = Check("addresses", "the addresses and ports that etcd listens on", examine)
