"""Opens connections to the ports of members, to tell a firewall from a member that is down.

A port that does not answer proves nothing by itself. But if it answers worse from another host than from the member's own host,
something between the two is in the way. That also works for a stopped member: its host refuses, where a firewall drops.
"""

import socket
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from enum import IntEnum
from typing import NamedTuple

from backstay.host.discovery.urls import host_of, port_of

CONNECT_SECONDS = 3.0
LOSS_ATTEMPTS = 30
_BEFORE_RETRANSMISSION_SECONDS = 0.9
"""TCP repeats a lost SYN after one second."""


class Reach(IntEnum):
    """How far a connection has come, from worst to best."""

    UNREACHABLE = 0
    REFUSED = 1
    ACCEPTED = 2


class Attempt(NamedTuple):
    """The result of one connection. `why` is the reason for a failure, in the words of the system."""

    reach: Reach
    why: str = ""


def try_ports(urls: Sequence[str], *, resolves_like_etcd: bool) -> dict[str, Attempt]:
    """Connect to all `urls` at once.

    A URL that proves nothing is left out: a Unix socket, and a name that only etcd may know, as in a container.
    """
    with ThreadPoolExecutor(len(urls) or 1, thread_name_prefix="backstay-ports") as pool:
        attempts = pool.map(lambda url: _try_port(url, resolves_like_etcd=resolves_like_etcd), urls)
        return {url: attempt for url, attempt in zip(urls, attempts, strict=True) if attempt is not None}


def lost_connections(url: str) -> int:
    """How many of `LOSS_ATTEMPTS` to connect get no answer. 0 unless others succeed: a firewall treats them all alike."""

    def attempt(_: int) -> Attempt | None:
        return _try_port(url, resolves_like_etcd=False, seconds=_BEFORE_RETRANSMISSION_SECONDS)

    with ThreadPoolExecutor(LOSS_ATTEMPTS, thread_name_prefix="backstay-losses") as pool:
        reaches = [one.reach for one in pool.map(attempt, range(LOSS_ATTEMPTS)) if one is not None]
    return reaches.count(Reach.UNREACHABLE) if Reach.ACCEPTED in reaches else 0


def _try_port(url: str, *, resolves_like_etcd: bool, seconds: float = CONNECT_SECONDS) -> Attempt | None:
    host, port = host_of(url), port_of(url)
    if not url.startswith(("http:", "https:")) or not host or not port:
        return None
    try:
        socket.create_connection((host, port), timeout=seconds).close()
    except socket.gaierror, UnicodeError:
        return Attempt(Reach.UNREACHABLE, f"{host} does not resolve to an address") if resolves_like_etcd else None
    except OSError as problem:
        reach = Reach.REFUSED if isinstance(problem, ConnectionRefusedError) else Reach.UNREACHABLE
        return Attempt(reach, problem.strerror or str(problem))
    return Attempt(Reach.ACCEPTED)
