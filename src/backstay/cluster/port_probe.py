"""Probes the members' ports to distinguish a firewall from a member that is down.

An unresponsive port is inconclusive on its own. However, if the port responds to the member's own host but not to
another host, something between the two hosts is blocking traffic. This also works for a stopped member, because its
host refuses connections whereas a firewall drops them.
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
"""A connection timeout just below one second, after which TCP would retransmit a lost SYN."""


class Reach(IntEnum):
    """The outcome of a TCP connection attempt, ordered from worst to best."""

    UNREACHABLE = 0
    REFUSED = 1
    ACCEPTED = 2


class Attempt(NamedTuple):
    """The result of a connection attempt. `why` is the error message if it failed."""

    reach: Reach
    why: str = ""


def try_ports(urls: Sequence[str], *, resolves_like_etcd: bool) -> dict[str, Attempt]:
    """Connect to all `urls` concurrently and return the result for each.

    URLs that cannot be tested conclusively are omitted: Unix sockets, and host names that may resolve only for etcd,
    for example inside its container.
    """
    with ThreadPoolExecutor(len(urls) or 1, thread_name_prefix="backstay-ports") as pool:
        attempts = pool.map(lambda url: _try_port(url, resolves_like_etcd=resolves_like_etcd), urls)
        return {url: attempt for url, attempt in zip(urls, attempts, strict=True) if attempt is not None}


def lost_connections(url: str) -> int:
    """Measure packet loss by making `LOSS_ATTEMPTS` connection attempts and counting those that get no response.

    Return 0 if no attempt succeeds, because that suggests a firewall rather than packet loss.
    """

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
