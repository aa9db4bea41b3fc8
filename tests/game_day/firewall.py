"""A firewall between the members of a case, for which the test needs no privileges.

Each etcd listens for its peers on a hidden port, and a proxy has the port that it advertises. The client ports stay open.
"""

import contextlib
from collections.abc import Sequence

from tests.support.faults.faulty_proxy import Behaviour, FaultyProxy
from tests.support.hosts.supervised_hosts import Host
from tests.support.hosts.three_hosts import lasting_ports


class Firewall:
    """It must be created before etcd starts on the `hosts`."""

    def __init__(self, hosts: Sequence[Host], opened: contextlib.ExitStack) -> None:
        (hidden,) = lasting_ports(1)
        self._hosts, self._running = hosts, opened.enter_context(contextlib.ExitStack())
        proxies = (FaultyProxy(hidden, host.plane.address, host.plane.ports.peer) for host in hosts)
        self._proxies = list(map(self._running.enter_context, proxies))
        for host in hosts:
            host.set("listen-peer-urls", f"https://{host.plane.address}:{hidden}")

    def behave(self, behaviour: Behaviour) -> None:
        """Treat all connections between the members in this way."""
        for proxy in self._proxies:
            proxy.behave(behaviour)

    def remove(self) -> None:
        """Restart the members without the proxies, which would accept connections for a member that has ended."""
        for host in self._hosts:
            host.end_etcd()
        self._running.close()
        for host in self._hosts:
            host.set("listen-peer-urls", host.plane.peer_url)
            host.start()
