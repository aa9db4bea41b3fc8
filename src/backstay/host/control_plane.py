"""The programs of a control plane on one host, and the supervisor that keeps each of them running.

    static pod    the kubelet runs it as long as its manifest is in the manifests directory
    unit          systemd runs it
    container     docker runs it
    pod           it belongs to a StatefulSet
    k0s           k0s runs it, and systemd runs k0s
    person        somebody starts it by hand

recover stops them in `STOP_ORDER` and starts them in reverse order. A `Component` is what a plan records of a program;
`member/` inspects and controls it.
"""

import fcntl
import os
from dataclasses import dataclass
from enum import Enum
from pathlib import Path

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
    CONTAINER = "container"
    STATEFULSET = "pod"
    K0S = "k0s"
    PERSON = "person"

    @property
    def has_files(self) -> bool:
        """Whether it reads the settings of a component from files of the host at each start."""
        return self in (Supervisor.STATIC_POD, Supervisor.UNIT)


@dataclass(frozen=True, slots=True)
class Component:
    """One program. `place` is the name of its unit, container or pod, or the path at which this process can open its manifest.
    If a person starts the program, `place` is the command for that.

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
