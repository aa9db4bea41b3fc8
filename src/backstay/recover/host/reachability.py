"""Checks, before any member is stopped, that the planned members can start and reach each other, based on their
addresses, certificates and etcd versions.

Each host reads its own `PeerSettings`, and the pure function `find_obstacles` compares them. Unknown settings do not
block a recovery.
"""

import contextlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from itertools import permutations

from cryptography import x509

from backstay import errors
from backstay.cluster.certificates.generate import certificate_pem
from backstay.cluster.certificates.inspect import is_trusted, usages_of
from backstay.cluster.etcd_binary import version_numbers
from backstay.cluster.etcd_search import release_of
from backstay.cluster.peer_handshake import Fault, try_peer
from backstay.errors.suggest import Command, advice
from backstay.findings.doctor_cluster import OPEN_THE_PORTS
from backstay.host import Host
from backstay.host.discovery import HostFiles, Installation
from backstay.host.discovery.urls import ADVERTISED, DEFAULT_PEER_URL, absent_addresses, host_of, port_of, urls_of
from backstay.host.member.interface import Obstacle
from backstay.https.certificate_names import is_valid_for, names_of
from backstay.https.loopback import is_loopback
from backstay.verdict.description import describe, describe_links
from backstay.verdict.verdicts import Members, Reconnect

_SAME_AUTHORITY = (
    "configure all members with the same --peer-trusted-ca-file and with peer certificates issued by that CA"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerSettings:
    """A member's peer connection settings. They contain no secrets and can be sent as JSON. Unknown values are left empty."""

    name: str
    urls: tuple[str, ...] = ()
    """The peer URLs that the member advertises to the other members."""
    listen_urls: tuple[str, ...] = ()
    absent_addresses: tuple[str, ...] = ()
    """The addresses that the member is configured to listen on but that are not assigned to its host."""
    certificate: str = ""
    """The member's peer certificate and intermediate CAs, in PEM format."""
    has_client_certificate: bool = False
    """Whether the member uses a separate client certificate when it connects to peers."""
    authorities: str = ""
    version: str = ""


def read_peer_settings(etcd: Installation, host: Host, new_files: HostFiles | None = None) -> PeerSettings:
    """Read the peer settings of this host's `etcd`. `new_files` are files that are about to be installed on the host."""
    files = new_files or HostFiles(host.root)

    def certificates(flag: str) -> str:
        # Return only the certificates, because the file may also contain a private key.
        with contextlib.suppress(KeyError, OSError, ValueError):
            found = _parse(files.read(files.host_path(etcd.paths[flag])))
            return b"".join(map(certificate_pem, found)).decode()
        return ""

    absent = absent_addresses(etcd.flags, host.addresses()) if etcd.uses_host_network else ()
    return PeerSettings(
        name=etcd.name,
        urls=tuple(urls_of(etcd.flags, ADVERTISED)),
        listen_urls=tuple(urls_of(etcd.flags, "listen-peer-urls")) or (() if etcd.image else (DEFAULT_PEER_URL,)),
        absent_addresses=tuple(dict.fromkeys(address for _, address in absent)),
        certificate=certificates("peer-cert-file"),
        has_client_certificate="peer-client-cert-file" in etcd.flags,
        authorities=certificates("peer-trusted-ca-file"),
        version=release_of(etcd),
    )


def find_obstacles(cluster: Sequence[PeerSettings], joining: Sequence[PeerSettings], now: datetime) -> list[Obstacle]:
    """Return the problems that would prevent the members from forming a cluster. `cluster` contains the members that
    keep running or, for a new cluster, its first member. `joining` contains the members that will join them.
    """
    members = (*cluster, *joining)
    found = [obstacle for member in members for obstacle in _of_start(member)]
    for member in members if joining else ():
        found += [*_of_listener(member), *_of_certificate(member, now)]
    for member, other in permutations(members, 2):
        if member in joining or other in joining:
            found += _of_connection(member, other)
    found += [obstacle for member in joining for obstacle in _of_release(member, cluster)]
    return list(dict.fromkeys(found))


def handshake_obstacles(cluster: Sequence[PeerSettings], etcd: Installation, files: HostFiles) -> Iterator[Obstacle]:
    """Test the peer connections from this host's `etcd` to the running members and yield any failures. Used when this
    host cannot read the other hosts' files.
    """
    for member in cluster:
        if (failed := try_peer(member.urls, etcd, files)) is not None:
            remedies = {
                Fault.SILENT: f"make {failed.url} reachable from this host: check the firewall "
                f"and --listen-peer-urls on {member.name}",
                Fault.THEIR_CERTIFICATE: _new_certificate_for(member.name),
            }
            why = f"{etcd.name} cannot connect to {member.name} at {failed.url}: {failed.why}"
            if failed.url == DEFAULT_PEER_URL:
                remedies[Fault.SILENT] = _new_peer_url_for(member)
            yield Obstacle(why, remedies.get(failed.fault, _SAME_AUTHORITY))


def refuse_unreachable(
    obstacles: Sequence[Obstacle], *, skip: bool, kind: type[errors.BackstayError] = errors.StartPrevented
) -> tuple[str, ...]:
    """Raise an error of type `kind` if anything would prevent the members from restarting or reaching each other. If
    `skip` is true, return these obstacles as warnings for the plan instead.
    """
    if obstacles and not skip:
        remedies = "; ".join(dict.fromkeys(remedy for _, remedy in obstacles))
        raise kind(
            "the members were not stopped because they would be unable to restart or to reach each other",
            why="; ".join(why for why, _ in obstacles),
            next_step=f"{remedies}; then rerun the command. To recover anyway, add --skip-preflight",
        )
    return tuple(
        f"the members may be unable to reach each other (--skip-preflight): {why}; {remedy}"
        for why, remedy in obstacles
    )


def network_refusal(verdict: Reconnect, members: Members, doctor: Command) -> errors.BackstayError:
    """Return the error that `recover` raises if the cluster's only problem is network connectivity. `members` lists all
    members of the cluster.
    """
    return errors.StartPrevented(
        f"a recovery would not fix this problem, so nothing was stopped: {describe(verdict)}",
        why=describe_links(members),
        next_step=advice("{}. Run `{}` to check for other causes", OPEN_THE_PORTS, doctor),
    )


def _new_certificate_for(name: str) -> str:
    return advice("issue a new peer certificate for {}; run `sudo backstay doctor` on its host for instructions", name)


def _new_peer_url_for(member: PeerSettings) -> str:
    # A cluster created by a restore lists the default peer URL for its member.
    if member.urls == (DEFAULT_PEER_URL,) and not member.listen_urls:
        return advice(
            "on the host that runs {}, run `sudo backstay doctor --fix --cause server-address-old`", member.name
        )
    return advice(
        "change the peer URL of {} to an address of its host; run `sudo backstay doctor` on that host for instructions",
        member.name,
    )


def _of_start(member: PeerSettings) -> Iterator[Obstacle]:
    if absent := ", ".join(member.absent_addresses):
        yield Obstacle(
            f"{member.name} would listen on {absent}, which is not an address of its host",
            advice("correct the addresses of {}; run `sudo backstay doctor` on its host for instructions", member.name),
        )


def _of_listener(member: PeerSettings) -> Iterator[Obstacle]:
    """Yield a problem if a member cannot be reached at its advertised peer URLs, because it listens only on loopback or
    its TLS setting does not match. A different address or port alone is not reported, because the network may forward
    it.
    """

    def misses(url: str, listener: str) -> bool:
        is_local = is_loopback(host_of(listener)) and not is_loopback(host_of(url))
        return is_local or (port_of(url) == port_of(listener) and _has_tls(url) != _has_tls(listener))

    if (
        member.urls
        and member.listen_urls
        and all(misses(url, own) for url in member.urls for own in member.listen_urls)
    ):
        yield Obstacle(
            f"the other members expect {member.name} at {member.urls[0]}, but it listens on {', '.join(member.listen_urls)}",
            f"correct --listen-peer-urls on {member.name}",
        )


def _of_certificate(member: PeerSettings, now: datetime) -> Iterator[Obstacle]:
    for leaf in _presented(member)[:1]:
        hosts, usages, faults = [host_of(url) for url in member.urls], usages_of(leaf), []
        if not any(is_valid_for(names_of(leaf), host) for host in hosts):
            faults.append(
                f"is not valid for {hosts[0]} (it is valid for: {', '.join(sorted(names_of(leaf))) or 'no names'})"
            )
        if now >= leaf.not_valid_after_utc:
            faults.append(f"expired on {leaf.not_valid_after_utc:%Y-%m-%d}")
        if now < leaf.not_valid_before_utc:
            faults.append(f"is not valid before {leaf.not_valid_before_utc:%Y-%m-%d %H:%M} UTC")
        if usages == ("client",) or (
            usages == ("server",) and member.authorities and not member.has_client_certificate
        ):
            faults.append(f"is valid only for {usages[0]} authentication")
        if faults:
            why = f"the peer certificate of {member.name} {' and '.join(faults)}"
            yield Obstacle(why, _new_certificate_for(member.name))


def _of_connection(member: PeerSettings, other: PeerSettings) -> Iterator[Obstacle]:
    """Yield the problems that would prevent `other` from connecting to `member`."""
    if shared := sorted({*member.urls} & {*other.urls}):
        names = " and ".join(sorted((member.name, other.name)))
        yield Obstacle(
            f"{names} have the same peer URL, {shared[0]}",
            f"configure {names} with peer URLs that point to their respective hosts",
        )
    elif _is_local(member) and other.urls and not _is_local(other):
        yield Obstacle(
            f"no other host can reach {member.name} at its peer URL {member.urls[0]}",
            _new_peer_url_for(member),
        )
    if (chain := _presented(member)) and other.authorities and not is_trusted(chain, _parse(other.authorities)):
        yield Obstacle(
            f"{other.name} does not trust the CA that issued the peer certificate of {member.name}", _SAME_AUTHORITY
        )


def _of_release(member: PeerSettings, cluster: Sequence[PeerSettings]) -> Iterator[Obstacle]:
    """Yield a problem if a member's etcd version is incompatible with the cluster. The cluster version is the oldest
    member version, and a joining member must run the same or the next minor version.
    """
    release = min((other.version for other in cluster if other.version), key=version_numbers, default="")
    own, wanted = version_numbers(member.version)[:2], version_numbers(release)[:2]
    if len(own) == len(wanted) == 2 and not wanted <= own <= (wanted[0], wanted[1] + 1):
        yield Obstacle(
            f"etcd {member.version} on {member.name} cannot join an etcd {release} cluster",
            f"install etcd {release} on {member.name}",
        )


def _is_local(member: PeerSettings) -> bool:
    return bool(member.urls) and all(is_loopback(host_of(url)) for url in member.urls)


def _has_tls(url: str) -> bool:
    return url.startswith("https:")


def _presented(member: PeerSettings) -> list[x509.Certificate]:
    return _parse(member.certificate) if member.urls and all(map(_has_tls, member.urls)) else []


def _parse(pem: str) -> list[x509.Certificate]:
    return x509.load_pem_x509_certificates(pem.encode()) if pem else []
