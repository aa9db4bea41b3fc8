"""Find the address at which this machine can reach each member.

A member advertises addresses that are valid on its own network, such as a container address or 127.0.0.1. An endpoint
at which the member has responded is therefore usually preferred, and an advertised address is used only if the expected
member responds there.
"""

import contextlib
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from urllib.parse import urlsplit

from backstay import errors
from backstay.etcd.connection_options import ConnectionOptions, Endpoint
from backstay.etcd.health import EndpointHealth, check_health
from backstay.etcd.messages.results import Member
from backstay.runtime.clock import Clock
from backstay.text.values import MemberId, hex_id


def own_urls_first(client_urls: Sequence[str], peer_urls: Sequence[str]) -> list[str]:
    """Sort a member's client URLs so that those with the same host as one of its peer URLs come first. The other URLs
    may point to a load balancer.
    """
    hosts = {urlsplit(url).hostname for url in peer_urls}
    return sorted(client_urls, key=lambda url: urlsplit(url).hostname not in hosts)


def locate_members(
    members: Sequence[Member], options: ConnectionOptions, clock: Clock | None = None
) -> dict[MemberId, EndpointHealth]:
    """Find a working address for each member, and return the member's health at that address.

    A member that does not respond at any address is reported as failed. A member is omitted only if there is no address
    to try.
    """
    advertised = {member.member_id: list(_advertised(member, options)) for member in members}
    uses = Counter(endpoint for endpoints in advertised.values() for endpoint in endpoints)
    asked = {health.endpoint: health for health in check_health(options, clock=clock)}
    found = {}
    for member, endpoints in advertised.items():
        answered = [endpoint for endpoint in options.endpoints if _is_from(member, asked[endpoint])]
        # Try shared addresses last, because an address that several members advertise may reach a different member next
        # time.
        for endpoint in sorted([*answered, *endpoints], key=lambda endpoint: uses[endpoint] > 1):
            if endpoint not in asked:
                (asked[endpoint],) = check_health(options.only(endpoint), clock=clock)
            if _is_from(member, asked[endpoint]):
                found[member] = asked[endpoint]
                break
            found.setdefault(member, _as_failure(asked[endpoint]))
    return found


def _advertised(member: Member, options: ConnectionOptions) -> Iterator[Endpoint]:
    """Yield the member's advertised endpoints. If the client uses TLS, plaintext endpoints are skipped so that the
    password is not exposed.
    """
    needs_tls = any(endpoint.is_tls for endpoint in options.endpoints)
    for url in own_urls_first(member.client_urls, member.peer_urls):
        with contextlib.suppress(errors.Usage):
            if (endpoint := Endpoint.parse(url)).is_tls or not needs_tls:
                yield endpoint


def _is_from(member: MemberId, health: EndpointHealth) -> bool:
    return health.status is not None and health.status.header.member_id == member


def _as_failure(health: EndpointHealth) -> EndpointHealth:
    if health.status is None:
        return health
    problem = errors.EndpointUnreachable(
        f"a different member responded at its address: {hex_id(health.status.header.member_id)}",
        where=str(health.endpoint),
        next_step="specify the address of each member with --endpoints",
    )
    return replace(health, status=None, alarms=(), problem=problem)
