"""Determines whether an address, or a backup taken from it, belongs to an etcd on this host.

Default member names and IDs are not unique, so they cannot be used for this. This module does no I/O.
"""

from collections.abc import Collection, Sequence
from dataclasses import replace

from backstay.etcd.connection_options import share_an_endpoint
from backstay.host.discovery.installation import Installation
lazy from backstay.host.discovery.urls import (
    ADVERTISED,
    DEFAULT_PEER_URL,
    EVERYWHERE,
    host_of,
    is_address,
    needs_socket,
    port_of,
    urls_of,
)
lazy from backstay.https.loopback import is_loopback


def with_own_addresses(installations: Sequence[Installation]) -> list[Installation]:
    """Remove from each installation any advertised address on which a different local etcd listens.

    A copied configuration often still advertises the original etcd's address. The second etcd would then be mistaken
    for the first and be associated with its backups.
    """
    local = (etcd for etcd in installations if etcd.data_dir is not None)
    served = [url for etcd in local for url in etcd.client_urls if not _is_only_advertised(url, etcd)]

    def is_foreign(url: str, etcd: Installation) -> bool:
        return _is_only_advertised(url, etcd) and share_an_endpoint([url], served)

    return [
        replace(etcd, client_urls=tuple(url for url in etcd.client_urls if not is_foreign(url, etcd)))
        for etcd in installations
    ]


def _is_only_advertised(url: str, etcd: Installation) -> bool:
    """Check whether `etcd` advertises `url` without listening on it. For a hostname other than `localhost`, listening
    on the URL's port at any address counts as listening on the URL.
    """

    def is_in(flag: str) -> bool:
        return url in (named.rstrip("/") for named in urls_of(etcd.flags, flag))

    if etcd.has_own_network or is_in("listen-client-urls") or not is_in("advertise-client-urls"):
        return False
    host = "127.0.0.1" if host_of(url) == "localhost" else host_of(url)
    return not needs_socket(etcd.flags, host if is_address(host) else "0.0.0.0", port_of(url))


def is_on_host(url: str, etcd: Installation, addresses: Collection[str]) -> bool:
    """Check whether `url` points to the host that runs `etcd`. `addresses` lists that host's IP addresses."""
    name = host_of(url)
    advertised = map(host_of, (*etcd.client_urls, *urls_of(etcd.flags, "advertise-client-urls")))
    return is_loopback(name) or name in (*EVERYWHERE, *addresses, *advertised)


def is_address_of(url: str, etcd: Installation, addresses: Collection[str]) -> bool:
    """Check whether `url` is a client address of `etcd`."""
    ports = {port_of(own) for own in etcd.client_urls}
    return url in etcd.client_urls or (is_on_host(url, etcd, addresses) and (not ports or port_of(url) in ports))


def is_from_other_etcd(endpoint: str, etcd: Installation | None, addresses: Collection[str]) -> bool:
    """Check whether a backup taken from `endpoint` must be from a different etcd, even though its member list matches.

    The member list normally identifies an etcd, except when it uses the default peer URL. Such an etcd cannot have
    members on other hosts, so a backup taken from another host must belong to a different etcd.
    """
    if etcd is None or not endpoint or urls_of(etcd.flags, ADVERTISED) not in ([], [DEFAULT_PEER_URL]):
        return False
    return not is_on_host(endpoint, etcd, addresses)
