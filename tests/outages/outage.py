"""Breaks the cluster of a case, and tells whether it works again."""

import itertools
import time
from collections.abc import Callable, Collection
from pathlib import Path

from tests.outages.cases import Case, Injected
from tests.outages.cluster import Cluster
from tests.outages.faults import Victim
from tests.outages.hosts import API_SERVER, ETCD, Host
from tests.support.hosts.kubelet import DATA

_BRIEFLY, _PATIENTLY = 6.0, 45.0
"""How many seconds a program gets to serve: if a fault may still prevent that, and otherwise."""


class Outage:
    """`victims` has the host of each fault."""

    def __init__(self, case: Case, cluster: Cluster) -> None:
        self.case, self.cluster = case, cluster
        self.victims = {each: Victim(cluster, cluster.host(each.host)) for each in case.faults}
        self._writes = itertools.count()

    def begin(self) -> None:
        """Start a healthy cluster, and inject the faults."""
        self.cluster.copy_template()
        self._inject("prepare")
        self.cluster.boot()
        self._logs = {host: _identity_of(_log_directory(host)) for host in self.cluster.hosts}
        self._inject("while_healthy")
        stopped = [(each.fault, victim.host) for each, victim in self.victims.items() if each.fault.while_stopped]
        for fault, host in stopped:
            host.stop(fault.program)
        self._inject("while_stopped")
        staying = {(host, fault.program) for fault, host in stopped if fault.stays_stopped}
        for fault, host in stopped:
            if (host, fault.program) not in staying:
                host.start(fault.program)
        self._inject("afterwards")
        self.settle(self.case.faults)

    def settle(self, remaining: Collection[Injected]) -> None:
        """Wait until each program serves or has failed. It gets less time while one of the `remaining` faults concerns it."""
        hosts, broken = self.cluster.hosts, {each.fault.program for each in remaining}
        self._await(ETCD, hosts, self.cluster.served_by, _BRIEFLY if ETCD in broken else _PATIENTLY)
        is_stacked = self.case.layout.installation == "kubeadm"
        supplied = [
            host for host in self.cluster.api_hosts if any(map(self._accepts_writes, [host] if is_stacked else hosts))
        ]
        is_doubtful = API_SERVER in broken or any(each.host == "cp1" for each in remaining)
        self._await(API_SERVER, supplied, self.cluster.is_ready, 2 * _BRIEFLY if is_doubtful else _PATIENTLY)

    def what_fails(self) -> str:
        """Why the outage is not over; "" if every member serves in one cluster, and kubectl can write."""
        cluster = self.cluster
        names, ids = tuple(host.name for host in cluster.hosts), set()
        for host in cluster.hosts:
            if (served := cluster.served_by(host)) is None:
                return f"{host.name} does not serve"
            if served.members != names or served.has_alarm:
                return f"{host.name} has {'an alarm' if served.has_alarm else f'the members {served.members}'}"
            ids.add(served.cluster)
        if len(ids) > 1:
            return "the members serve different clusters"
        for host in cluster.api_hosts:
            if not cluster.is_ready(host):
                return f"the API server of {host.name} is not ready"
            if (screen := cluster.kubectl(host, f"create configmap after-{next(self._writes)}")).status:
                return f"kubectl on {host.name}: {screen.text.strip()}"
        return ""

    def missing(self, wanted: frozenset[str]) -> frozenset[str]:
        """The `wanted` ConfigMaps that a serving member lacks."""
        answers = filter(None, map(self.cluster.served_by, self.cluster.hosts))
        return frozenset().union(*(wanted - served.config_maps for served in answers))

    def with_new_data(self) -> set[str]:
        """The hosts whose data directory no longer has the write-ahead log from before the outage."""
        return {host.name for host in self.cluster.hosts if _identity_of(_log_directory(host)) != self._logs[host]}

    def _inject(self, phase: str) -> None:
        # A manifest is moved after its flags are edited, and a disk is filled or unmounted after its files are changed.
        for each in sorted(self.victims, key=lambda each: ("file" in each.fault.parts, "disk" in each.fault.parts)):
            if (action := getattr(each.fault, phase)) is not None:
                action(self.victims[each])

    def _accepts_writes(self, host: Host) -> bool:
        return (served := self.cluster.served_by(host)) is not None and not served.has_alarm

    def _await(self, program: str, hosts: list[Host], serves: Callable[[Host], object], seconds: float) -> None:
        deadline = time.monotonic() + seconds
        starts = {host: host.starts(program) for host in hosts}
        for host in hosts:
            host.end_pauses()

        def is_settled(host: Host) -> bool:
            if host.process(program) is not None:
                return bool(serves(host))
            return not host.is_supervised(program) or host.starts(program) > starts[host]

        waiting = list(hosts)
        while waiting and time.monotonic() < deadline:
            time.sleep(1)
            waiting = [host for host in waiting if not is_settled(host)]


def _log_directory(host: Host) -> Path:
    return host.machine.path(f"{DATA}/member/wal")


def _identity_of(path: Path) -> tuple[int, int] | None:
    return (path.stat().st_dev, path.stat().st_ino) if path.exists() else None
