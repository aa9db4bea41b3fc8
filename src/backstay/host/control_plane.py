"""The control-plane components on a host, and the supervisors that keep them running.

    static pod    run by the kubelet while its manifest is in the manifests directory
    unit          run by systemd
    container     run by Docker
    pod           part of a StatefulSet
    k0s           run by k0s, which is run by systemd
    person        started manually

`recover` stops the components in `STOP_ORDER`, and later starts etcd before the others. A recovery plan records each
one as a `Component`, and the `member` package inspects and controls it.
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
"""The order in which to stop the control-plane components: etcd's clients first, then etcd."""

KUBELET = "kubelet.service"
"""The systemd unit of the kubelet, which starts static pods."""


class Supervisor(Enum):
    """The mechanism that restarts a control-plane component when it exits."""

    STATIC_POD = "static pod"
    UNIT = "unit"
    CONTAINER = "container"
    STATEFULSET = "pod"
    K0S = "k0s"
    PERSON = "person"

    @property
    def has_files(self) -> bool:
        """Whether the supervisor reads the component's configuration from host files on every start."""
        return self in (Supervisor.STATIC_POD, Supervisor.UNIT)


@dataclass(frozen=True, slots=True)
class Component:
    """A control-plane component on a host.

    `place` identifies the component to its supervisor: the name of a unit, container or pod, or the local path of a
    manifest. For a manually started component, it is the start command.

    `data_directories` is set only for etcd. It contains the paths of the data directory inside the container and on the
    host, either of which may be the value of `--data-dir`.
    """

    name: str
    supervisor: Supervisor
    place: str
    was_running: bool
    data_directories: tuple[str, ...] = ()

    def __str__(self) -> str:
        return f"{self.name} ({self.supervisor.value} {self.place})"


def is_locked(database: Path) -> bool:
    """Check whether any process holds an exclusive lock on etcd's database. Return False if the file cannot be opened
    or the file system does not support locks.
    """
    try:
        descriptor = os.open(database, os.O_RDONLY | os.O_CLOEXEC)
    except OSError:
        return False
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    except OSError:
        return False  # The file system does not support locks.
    finally:
        os.close(descriptor)
    return False
