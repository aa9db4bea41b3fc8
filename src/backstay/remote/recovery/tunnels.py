"""A join of a host whose cluster accepts clients only on loopback addresses: the host gets a `Tunnel` to each member."""

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from itertools import cycle

from backstay.etcd.connection_options import Endpoint
from backstay.recover import JoinPlan
from backstay.remote.hosts import Hosts
from backstay.remote.recovery.request import Request, this_host
from backstay.remote.session import Session


def link_hosts(hosts: Hosts, joining: str, members: Sequence[str], request: Request) -> None:
    """On the administrator's machine: let the host `joining` reach the etcd of these hosts."""
    hosts.run(lambda host: host.call(offer_etcd, request), members)
    for name in members:
        hosts[joining].link(hosts[name])


def offer_etcd(session: Session, request: Request) -> None:
    """On a member: let the linked hosts reach its etcd."""
    session.tunnel.target = Endpoint.parse(this_host(session, request).facts().etcd.endpoint)


@contextmanager
def tunnels_to(members: Sequence[str], session: Session, url: str, begun: JoinPlan | None) -> Iterator[tuple[str, ...]]:
    """On the joining host: the URLs of `members`, or only `url` if there are none. Raises `HostRefused`.

    A join that has `begun` has its URLs in its plan, so it gets the same ports again.
    """
    if not members:
        yield (url,)
        return
    any_port = replace(Endpoint.parse(url), port=0)
    places = map(Endpoint.parse, begun.endpoints) if begun is not None else [any_port] * len(members)
    with ExitStack() as listeners:
        yield tuple(
            listeners.enter_context(session.tunnel.listen(name, at)) for at, name in zip(places, cycle(members))
        )
