"""Whether the members of etcd reach each other: names, proxies, firewalls, and certificates that another member refuses.

`etcd_signatures` also uses `REASONS`. etcd writes these messages again every few seconds while the problem lasts.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from ipaddress import ip_address
from urllib.parse import urlsplit

from backstay.doctor.check import Check
from backstay.doctor.checks.certificates import CERTIFICATE_ISSUER, CERTIFICATE_NAMES
from backstay.doctor.facts import Facts
from backstay.doctor.log_lines import message_of
from backstay.doctor.quorum import newest_blocked
from backstay.errors import findings
from backstay.errors.findings import Finding, FindingKind, Severity
from backstay.https.proxies import UnsupportedProxy, proxy_for

NAME_UNRESOLVED = findings.declare(
    "name-unresolved",
    Severity.ERROR,
    "etcd cannot use a host name, because DNS and /etc/hosts have no address for this name, or a wrong one.",
    "correct the name in DNS, or add a line with its address to /etc/hosts on each host; then restart etcd",
)
PROXY_BETWEEN_MEMBERS = findings.declare(
    "proxy-between-members",
    Severity.ERROR,
    "etcd connects to the other members through a proxy, because its environment has HTTP_PROXY or HTTPS_PROXY.",
    "remove these variables from etcd's unit or manifest, or add the addresses of all members to NO_PROXY; then restart etcd",
)
CERTIFICATE_REFUSED = findings.declare(
    "certificate-refused",
    Severity.ERROR,
    "Another member refuses the peer certificate of this member (`remote error: tls: bad certificate`). Only the log of the "
    "other member has the reason.",
    "run `sudo backstay doctor` on the host of the other member, or read the log of its etcd",
)
PEERS_BLOCKED = findings.declare(
    "peers-blocked",
    Severity.ERROR,
    "Members of etcd run, but do not reach each other's peer port (usually 2380). Often a firewall allows only the client "
    "port.",
    "allow the TCP ports 2379 and 2380 between all members, in the firewall of each host and in the security groups of the cloud",
)
PEER_PORT_LOCAL = findings.declare(
    "peer-port-local",
    Severity.ERROR,
    "The other members cannot reach this member, because --listen-peer-urls has only an address of the loopback interface.",
    "write the IP address of this host into --listen-peer-urls; then restart etcd",
)

UNKNOWN_AUTHORITY = "x509: certificate signed by unknown authority"
_OF_PEER = r"(?:rafthttp|peer|cluster response).*"
REASONS: tuple[tuple[str, FindingKind], ...] = (
    (r"does not match any of DNSNames", CERTIFICATE_NAMES),
    (
        rf"{_OF_PEER}x509: (?:cannot validate certificate|certificate (?:relies on legacy|is (?:not )?valid for))",
        CERTIFICATE_NAMES,
    ),
    (rf"{_OF_PEER}{UNKNOWN_AUTHORITY}", CERTIFICATE_ISSUER),
    (rf"{_OF_PEER}remote error: tls: ", CERTIFICATE_REFUSED),
    (
        rf"proxyconnect tcp|failed to do connect handshake, response|{_OF_PEER}invalid character '<'",
        PROXY_BETWEEN_MEMBERS,
    ),
    (
        r"failed to resolve .* to match --initial-cluster|could not resolve host|failed resolving host|failed to resolve URL"
        rf"|resolved urls: .*//127\.0\.1\.1:|listen tcp\d?: lookup |{_OF_PEER}lookup \S+(?: on \S+)?: (?:no such|server misb|Temp)",
        NAME_UNRESOLVED,
    ),
)
"""Patterns for etcd's messages, each with the finding that it proves."""
_COMPILED = tuple((re.compile(words), proves) for words, proves in REASONS)
_REFUSED = re.compile("remote error: tls: ")
_RESOLVED = re.compile(r"resolved URL Host|netutil: resolving \S+ to ")
_NAME = re.compile(r"lookup ([\w.-]+)|resolv(?:e|ing) host ([\w.-]+)|https?://([\d.-]*[a-z][\w.-]*)")
_NEWEST = 200


def examine(facts: Facts) -> Iterator[Finding]:
    """Examine the settings and the log of an etcd that does not serve, or that has lost the others."""
    installation, live = facts.installation, facts.live
    if installation is None or installation.data_dir is None:
        return
    words = facts.start.last_words
    lines = words.lines if words is not None else ()
    if live is not None and live.is_split:
        number = newest_reason(lines)
        lost = next(health for health in live.healths if health.status is not None and not health.status.leader)
        if words is not None and number is not None:
            yield _proved_by(lines[number]).at(words.place, message_of(lines[number]))
        else:
            blocked = newest_blocked(lines)
            why = f": {message_of(blocked)}" if blocked else ""
            yield PEERS_BLOCKED.at(f"member {lost.endpoint}", f"it has no leader, but other members have one{why}")
    if facts.serves:
        return
    others = [url for url in _peers(facts) if not _is_local(url)]
    listening = installation.flags.get("listen-peer-urls", "http://localhost:2380")
    if others and all(map(_is_local, listening.split(","))):
        yield PEER_PORT_LOCAL.at(str(installation.found_in), f"--listen-peer-urls is {listening}")
    for process in facts.etcd_processes:
        if found := next((url for url in others if _has_proxy(url, process.variables)), ""):
            yield PROXY_BETWEEN_MEMBERS.at(f"process {process.pid}", f"its environment has a proxy for {found}")
    is_running = bool(facts.etcd_processes and facts.others) and all(member.is_running for member in facts.others)
    if is_running and (blocked := newest_blocked(lines)):
        yield PEERS_BLOCKED.at(str(installation), message_of(blocked))


def newest_reason(lines: Sequence[str]) -> int | None:
    """The position of the newest line that says why the members do not connect; None if there is none.

    A name that etcd has found since is no reason.
    """
    found = max((number for number, line in enumerate(lines) if _RESOLVED.search(line)), default=-1)
    for number in reversed(range(max(0, len(lines) - _NEWEST), len(lines))):
        proved = next((kind for words, kind in _COMPILED if words.search(lines[number])), None)
        if proved is not None and not (proved is NAME_UNRESOLVED and number < found):
            return number
    return None


def own_reason(lines: Sequence[str]) -> int | None:
    """Like `newest_reason`, but without the refusals of other members, which give no reason. If members refuse each other's
    certificates, each log has both kinds of lines.
    """
    return newest_reason(["" if _REFUSED.search(line) else line for line in lines])


def is_resolved(found: FindingKind, later: Iterable[str]) -> bool:
    """Whether a later line of the log shows that etcd has found the address of a name."""
    return found is NAME_UNRESOLVED and any(map(_RESOLVED.search, later))


def unknown_name(lines: Sequence[str]) -> str:
    """The host name in the newest message about a name; "" if there is none."""
    for line in reversed(lines):
        if any(kind is NAME_UNRESOLVED and words.search(line) for words, kind in _COMPILED) and (
            found := _NAME.search(line)
        ):
            return str(found[found.lastindex or 0])
    return ""


def _proved_by(line: str) -> FindingKind:
    return next(kind for words, kind in _COMPILED if words.search(line))


def _peers(facts: Facts) -> list[str]:
    """The peer addresses of the other members in --initial-cluster."""
    assert facts.installation is not None
    flags = facts.installation.flags
    own = {url.strip() for url in flags.get("initial-advertise-peer-urls", "").split(",")}
    listed = [part.strip().partition("=")[::2] for part in flags.get("initial-cluster", "").split(",") if "=" in part]
    return [url for name, url in listed if name != facts.installation.name and url not in own]


def _is_local(url: str) -> bool:
    try:
        host = urlsplit(url.strip()).hostname or ""
        return host == "localhost" or ip_address(host).is_loopback
    except ValueError:
        return False  # a host name


def _has_proxy(url: str, variables: Mapping[str, str]) -> bool:
    try:
        return proxy_for(url, variables) is not None
    except UnsupportedProxy:
        return True


CHECK = Check("connections", "connections between the members", examine)
