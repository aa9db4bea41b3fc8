"""Chooses the address that commands use to connect to a local etcd, and the name against which its certificate is verified."""

import socket
import time
from collections.abc import Iterable
from dataclasses import replace
from functools import lru_cache, partial
from pathlib import Path

lazy from cryptography import x509

from backstay.errors.suggest import NO_COMMAND
from backstay.errors.unknown import Maybe
from backstay.host.discovery.installation import Installation
from backstay.host.discovery.listen_addresses import addresses_with_server
from backstay.host.discovery.urls import ADVERTISED, DEFAULT_PEER_URL, EVERYWHERE, host_of, port_of, urls_of
from backstay.host.probe import Probe
from backstay.https.loopback import is_loopback
lazy from backstay.https.certificate_names import is_valid_for, names_of

_TRY_SECONDS = 1.0
_REMEMBERED_SECONDS = 30
"""How long to cache the result of an address check. A command runs discovery many times and must not wait for an
unreachable DNS server each time.
"""


def with_working_address(etcd: Installation, root: Path) -> Installation:
    """Return `etcd` with a working address first in `client_urls`. The order changes only if etcd listens on all of the
    host's interfaces.

    The advertised addresses are tried first, but they may not resolve on this host or may belong to a NAT gateway. If
    none of them works, the loopback address is used where possible.
    """
    listening = urls_of(etcd.flags, "listen-client-urls")
    if etcd.data_dir is None or not etcd.uses_host_network or is_loopback(host_of(etcd.endpoint)):
        return etcd
    if not any(host_of(url) in EVERYWHERE for url in listening):
        return etcd
    for url in etcd.client_urls:
        if not is_loopback(host_of(url)):
            if _may_work(url, root):
                return _with_first(etcd, url)
        elif url.startswith("http:") or certified_hosts(etcd, [host_of(url)]):
            return _with_first(etcd, url)
        elif urls_of(etcd.flags, ADVERTISED) in ([], [DEFAULT_PEER_URL]):
            # The certificate does not cover the loopback address, so verify it against the original endpoint's
            # hostname. That name would also be used for connections to other members, so do this only if etcd cannot
            # have peers.
            return verified_as(_with_first(etcd, url), host_of(etcd.endpoint))
    return etcd


def verified_as(etcd: Installation, name: str) -> Installation:
    """Return `etcd` with credentials that verify its certificate against `name`, whatever address they connect to."""
    return replace(etcd, credentials=replace(etcd.credentials, server_name=name))


def certified_hosts(etcd: Installation, hosts: Iterable[str]) -> list[str]:
    """Return the `hosts` for which etcd's server certificate is valid, or an empty list if the certificate cannot be read."""
    try:
        names = names_of(x509.load_pem_x509_certificate(etcd.paths["cert-file"].read_bytes()))
    except KeyError, OSError, ValueError:
        return []
    return [host for host in hosts if is_valid_for(names, host)]


def is_unresolvable(name: str) -> bool:
    """Check whether looking up `name` fails on this host. A slow DNS server is not treated as a failure."""
    return _succeeds_now(name, None) is False


def _with_first(etcd: Installation, url: str) -> Installation:
    return replace(etcd, client_urls=tuple(dict.fromkeys((url, *etcd.client_urls))))


def _may_work(url: str, root: Path) -> bool:
    """Check whether `url` is likely to be reachable. If etcd is down, a connection cannot be tested, so only check that
    the hostname resolves. That check is skipped unless `root` is `/`.
    """
    port = port_of(url)
    if any(host_of(f"//{address}") in EVERYWHERE for address in addresses_with_server(port)):
        return _succeeds_now(host_of(url), port) is True
    return root != Path("/") or not is_unresolvable(host_of(url))


def _succeeds_now(host: str, port: int | None) -> Maybe[bool]:
    return _succeeds(host, port, int(time.monotonic()) // _REMEMBERED_SECONDS)


@lru_cache(maxsize=16)
def _succeeds(host: str, port: int | None, period: int) -> Maybe[bool]:
    """Return the cached result of `_try`. `period` is unused except as part of the cache key, so a new value forces a
    new attempt.
    """
    return Probe(host, partial(_try, host, port), time.monotonic() + _TRY_SECONDS, NO_COMMAND).result()


def _try(host: str, port: int | None) -> bool:
    """Check whether a connection to `host` and `port` succeeds or, if `port` is None, whether `host` resolves."""
    try:
        if port is None:
            socket.getaddrinfo(host, None)
        else:
            socket.create_connection((host, port), timeout=_TRY_SECONDS).close()
    except OSError, UnicodeError:
        return False
    return True
