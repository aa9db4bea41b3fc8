"""Lets a host join a cluster whose members accept clients only on loopback addresses, by opening a `Tunnel` to each member."""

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
    """Set up tunnels from the host `joining` to etcd on each of `members`. Runs on the administrator's machine."""
    hosts.run(lambda host: host.call(offer_etcd, request), members)
    for name in members:
        hosts[joining].link(hosts[name])


def offer_etcd(session: Session, request: Request) -> None:
    """Make this host's etcd reachable from the linked hosts. Runs on an existing member."""
    session.tunnel.target = Endpoint.parse(this_host(session, request).facts().etcd.endpoint)


@contextmanager
def tunnels_to(members: Sequence[str], session: Session, url: str, begun: JoinPlan | None) -> Iterator[tuple[str, ...]]:
    """Open a tunnel from the joining host to each of `members`, and yield the tunnels' local URLs. If there are no
    members, yield only `url`. May raise `HostRefused`.

    To resume an interrupted join, pass its plan as `begun`. The tunnels are then reopened on the same ports, because
    the plan already contains their URLs.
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
