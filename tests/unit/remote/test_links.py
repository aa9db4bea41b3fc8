"""A link is blocked if a port answers worse from another host than from its own."""

import itertools
import socket
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, cast

import pytest

from backstay.cluster.port_probe import Attempt, Reach, try_ports
from backstay.remote.hosts import Hosts
from backstay.remote.links import blocked_link, find_blocked_links
from backstay.verdict.state import BlockedLink

URL = "https://10.0.0.2:2380"


@pytest.mark.parametrize(
    ("from_afar", "from_itself", "is_blocked"),
    [
        (Reach.ACCEPTED, Reach.ACCEPTED, False),
        (Reach.REFUSED, Reach.ACCEPTED, True),
        (Reach.UNREACHABLE, Reach.ACCEPTED, True),
        (Reach.REFUSED, Reach.REFUSED, False),
        (Reach.UNREACHABLE, Reach.REFUSED, True),
        (Reach.UNREACHABLE, Reach.UNREACHABLE, False),
    ],
)
def test_only_a_difference_between_the_hosts_shows_a_firewall(
    from_afar: Reach, from_itself: Reach, is_blocked: bool
) -> None:
    link = blocked_link("cp2", [URL], {URL: Attempt(from_afar, "why")}, {URL: Attempt(from_itself)})
    assert link == (BlockedLink("cp2", URL, "why") if is_blocked else None)


def test_one_of_several_urls_is_enough_and_an_untried_one_proves_nothing() -> None:
    other, own = "https://cp2:2380", dict.fromkeys((URL, "https://cp2:2380"), Attempt(Reach.ACCEPTED))
    assert blocked_link("cp2", [URL, other], {URL: Attempt(Reach.REFUSED), other: Attempt(Reach.ACCEPTED)}, own) is None
    assert blocked_link("cp2", [URL], {}, own) is None


@dataclass
class Host:
    name: str
    answers: Iterator[Reach]

    def call(self, *_: object) -> dict[str, Attempt]:
        return {URL: Attempt(next(self.answers))}


@pytest.mark.parametrize(
    ("from_afar", "is_blocked"),
    [([Reach.REFUSED], True), ([Reach.REFUSED, Reach.ACCEPTED], False)],
    ids=["always", "once"],
)
def test_a_member_that_keeps_crashing_is_no_firewall(from_afar: list[Reach], is_blocked: bool) -> None:
    connected = (Host("cp1", itertools.cycle(from_afar)), Host("cp2", itertools.repeat(Reach.ACCEPTED)))
    hosts = Hosts(("cp1", "cp2"), {host.name: cast(Any, host) for host in connected}, {})
    assert bool(find_blocked_links(hosts, ["cp1"], {"cp2": (URL,)}, None)["cp1"]) is is_blocked


def test_real_ports_accept_or_refuse() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        urls = [f"http://127.0.0.1:{one.getsockname()[1]}" for one in (server, closed)]
        attempts = try_ports([*urls, "unix://etcd:0"], resolves_like_etcd=True)
    assert {url: attempt.reach for url, attempt in attempts.items()} == {
        urls[0]: Reach.ACCEPTED,
        urls[1]: Reach.REFUSED,
    }
