"""The programs of a control plane on one host, and the supervisor that keeps each of them running.

    static pod    the kubelet runs it as long as its manifest is in the manifests directory (`static_pods`)
    unit          systemd runs it (`services`)

recover stops them in `STOP_ORDER` and starts them in reverse order. This module changes nothing.
"""

from __future__ import annotations

import fcntl
import os
from dataclasses import dataclass
from enum import Enum
from pathlib import Path, PurePosixPath

from backstay.host import Host, Process, UnitState
from backstay.host.discovery import EtcdHost, Installation

ETCD = "etcd"
API_SERVER = "kube-apiserver"
CONTROLLERS = ("kube-controller-manager", "kube-scheduler")
STOP_ORDER = (API_SERVER, *CONTROLLERS, ETCD)
"""Clients of etcd stop first, etcd last."""

KUBELET = "kubelet.service"
"""Static pods run only while this unit runs."""


class Supervisor(Enum):
    """What restarts a component when it ends."""

    STATIC_POD = "static pod"
    UNIT = "unit"


@dataclass(frozen=True, slots=True)
class Component:
    """One program. `place` is the name of its unit, or the path at which this process can open its manifest.

    `data_directories` are the possible values of the process's --data-dir: the path in its container, and the path on the host.
    `data_directories` is empty for all programs except etcd.
    """

    name: str
    supervisor: Supervisor
    place: str
    was_running: bool
    data_directories: tuple[str, ...] = ()

    def __str__(self) -> str:
        return f"{self.name} ({self.supervisor.value} {self.place})"


def components_of(host: Host, found: EtcdHost, etcd: Installation) -> tuple[Component, ...]:
    """The components that exist on this host, in the order of `STOP_ORDER`."""
    spelled = tuple(dict.fromkeys(filter(None, (etcd.flags.get("data-dir"), str(etcd.data_dir or "")))))
    components = []
    for name in STOP_ORDER:
        manifest = etcd.manifest if name == ETCD else next((pod.path for pod in found.pods_running(name)), None)
        unit = etcd.unit if name == ETCD and etcd.unit else f"{name}.service"
        if manifest is not None:
            component = Component(name, Supervisor.STATIC_POD, str(manifest), False, spelled if name == ETCD else ())
        elif host.units is not None and host.units.state(unit) is not UnitState.ABSENT:
            component = Component(name, Supervisor.UNIT, unit, False, spelled if name == ETCD else ())
        else:
            continue
        components.append(_as_it_runs(host, component))
    return tuple(components)


def _as_it_runs(host: Host, component: Component) -> Component:
    running = bool(processes_of(host, component))
    if component.supervisor is Supervisor.UNIT and host.units is not None:
        running = running or host.units.state(component.place) in (UnitState.ACTIVE, UnitState.CHANGING)
    return Component(component.name, component.supervisor, component.place, running, component.data_directories)


def processes_of(host: Host, component: Component) -> tuple[Process, ...]:
    """The processes of `component`, without processes in users' pods, and without an etcd that has another data directory."""
    named = [
        process
        for process in host.processes()
        if process.arguments and _program(process) == component.name and not process.is_workload
    ]
    if not component.data_directories:
        return tuple(named)
    return tuple(process for process in named if process.flag("data-dir") in (None, *component.data_directories))


def is_locked(database: Path) -> bool:
    """Whether a process holds etcd's lock on its database."""
    try:
        descriptor = os.open(database, os.O_RDONLY | os.O_CLOEXEC)
    except OSError:
        return False
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    except OSError:
        return False  # a file system without locks
    finally:
        os.close(descriptor)
    return False


def _program(process: Process) -> str:
    return PurePosixPath(process.arguments[0]).name
