"""The addresses at which the host reaches an etcd in a container with a network of its own. Pure.

The addresses in etcd's flags are valid inside that network. On the host, 127.0.0.1:2379 may be another etcd.
"""

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from backstay import errors
from backstay.etcd.connection_options import CONTAINER_DOMAIN, Endpoint
from backstay.host.discovery.etcd_flags import EVERYWHERE, LOOPBACK
from backstay.host.discovery.installation import Installation
from backstay.host.discovery.pod_manifest import list_of, mapping_of


def seen_from_host(etcd: Installation, ports: Mapping[str, object], networks: Mapping[str, object]) -> Installation:
    """`etcd` with its published ports first, then the container's present addresses, then its name in `CONTAINER_DOMAIN`."""
    inside = list(_endpoints(etcd.client_urls))
    if not inside:
        return etcd
    addresses = filter(None, (mapping_of(network).get("IPAddress") for network in networks.values()))
    first = next((endpoint for endpoint in inside if endpoint.host not in LOOPBACK), inside[0])
    direct = [replace(first, host=str(host)) for host in (*addresses, etcd.container.lower() + CONTAINER_DOMAIN)]
    endpoints = [*_published(inside, ports), *direct]
    has_other_name = first.is_tls and all(endpoints[0].host != endpoint.host for endpoint in (first, inside[0]))
    return replace(
        etcd,
        client_urls=tuple(dict.fromkeys(map(str, endpoints))),
        credentials=replace(etcd.credentials, server_name=first.host if has_other_name else ""),
        lasting_url=str(direct[-1]) if endpoints[0] in direct else "",
    )


def _endpoints(urls: Sequence[str]) -> Iterator[Endpoint]:
    for url in urls:
        with contextlib.suppress(errors.Usage):  # `doctor` reports a wrong flag
            if not (endpoint := Endpoint.parse(url)).is_unix:
                yield endpoint


def _published(inside: Sequence[Endpoint], ports: Mapping[str, object]) -> Iterator[Endpoint]:
    for endpoint in inside:
        for binding in map(mapping_of, list_of(ports.get(f"{endpoint.port}/tcp"))):
            address, port = str(binding.get("HostIp") or ""), str(binding.get("HostPort"))
            if not port.isdigit() or not int(port):
                continue  # docker chooses another port at each start
            is_name_of_host = ("." in endpoint.host and int(port) == endpoint.port) or endpoint.host in LOOPBACK
            if address in EVERYWHERE:
                address = endpoint.host if is_name_of_host else "127.0.0.1"
            yield replace(endpoint, host=address, port=int(port))
