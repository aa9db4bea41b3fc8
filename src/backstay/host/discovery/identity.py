"""Whether a backup was taken from an etcd of this host. Default names and ids prove nothing, so the address decides. Pure."""

from __future__ import annotations

from collections.abc import Collection

from backstay.host.discovery.installation import Installation
from backstay.host.discovery.urls import ADVERTISED, DEFAULT_PEER_URL, EVERYWHERE, host_of, port_of, urls_of
from backstay.https.loopback import is_loopback


def is_on_host(url: str, etcd: Installation, addresses: Collection[str]) -> bool:
    """Whether `url` leads to the host of `etcd`, which has these `addresses`."""
    name = host_of(url)
    advertised = map(host_of, (*etcd.client_urls, *urls_of(etcd.flags, "advertise-client-urls")))
    return is_loopback(name) or name in (*EVERYWHERE, *addresses, *advertised)


def is_address_of(url: str, etcd: Installation, addresses: Collection[str]) -> bool:
    """Whether clients reach `etcd` at `url`."""
    ports = {port_of(own) for own in etcd.client_urls}
    return url in etcd.client_urls or (is_on_host(url, etcd, addresses) and (not ports or port_of(url) in ports))


def is_from_other_etcd(endpoint: str, etcd: Installation | None, addresses: Collection[str]) -> bool:
    """Whether a backup that was taken from `endpoint` cannot be of `etcd`, although their members look alike.

    With the default peer URL, an etcd has no member on another host. Any other etcd is recognised by its members.
    """
    if etcd is None or not endpoint or urls_of(etcd.flags, ADVERTISED) not in ([], [DEFAULT_PEER_URL]):
        return False
    return not is_on_host(endpoint, etcd, addresses)
