"""The interface of a host: information about it, and a few actions.

Requests for information never change anything. If the host has no `/proc` or no systemd, or if this user lacks a permission, they
return less information instead of raising an error. Only `member/` uses the actions (`signal`, `UnitControl`, `ContainerControl`).
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum
from itertools import pairwise
from pathlib import Path, PurePath
from typing import NamedTuple, Protocol

from backstay.errors.unknown import Maybe
lazy from backstay.host.silent_mounts import Mount
lazy from backstay.https.loopback import is_loopback

LOG_LINES = 2000
"""How many lines are usually read from the end of a log."""


def is_proxy(words: Sequence[str]) -> bool:
    """Whether a command line starts one of etcd's proxies, which have no data, and are no members."""
    return not {("grpc-proxy", "start"), ("gateway", "start")}.isdisjoint(pairwise(words))


@dataclass(frozen=True, slots=True)
class Process:
    """A running process. `arguments` is the whole command line, with the program's name in `arguments[0]`.

    `is_workload`: it runs in a pod created through the API server, or in a lab, so it is not one of the host's own programs.
    `is_stopped`: a signal has halted it, and it does nothing until it is continued. `unit` and `static_pod` (a uid) come from its
    control group, and are empty if that names none.

    `variables`, `working_directory` and `container_root` are read only for the programs of a control plane, and only if this user
    may. `container_root` leads to the files of the process if they are not those of the host.
    """

    pid: int
    name: str
    arguments: tuple[str, ...]
    uid: int
    started_seconds_ago: float | None = None
    is_workload: bool = False
    is_stopped: bool = False
    variables: Mapping[str, str] = field(default=frozendict(), repr=False, hash=False)
    unit: str = ""
    static_pod: str = ""
    working_directory: str = ""
    container_root: Path | None = None
    has_other_network: bool = False
    """Whether it is known to be in another network namespace than this process."""

    def runs(self, *programs: str) -> bool:
        """Whether it runs one of the `programs` for this host: not in a user's pod or in a lab, and not as a proxy."""
        has_name = self.name in programs or PurePath(self.arguments[0]).name in programs
        return has_name and not self.is_workload and not is_proxy(self.arguments)

    def flag(self, name: str) -> str | None:
        """The value of `--name=value` or `--name value` on the command line; None if it is not given."""
        for position, argument in enumerate(self.arguments):
            bare = argument.lstrip("-")
            if argument.startswith("-") and bare == name and position + 1 < len(self.arguments):
                return self.arguments[position + 1]
            if argument.startswith("-") and bare.startswith(f"{name}="):
                return bare.partition("=")[2]
        return None

    def setting(self, name: str, default: str) -> str:  # used by: programs
        """The value of one of etcd's settings, from the command line or from its `ETCD_` variable."""
        variable = f"ETCD_{name.upper().replace('-', '_')}"
        return self.flag(name) or self.variables.get(variable) or default


@dataclass(frozen=True, slots=True)
class Listener:
    """A listening TCP socket. `pid` is None if this user has no permission to see its process."""

    address: str
    port: int
    pid: int | None = None

    @property
    def is_loopback(self) -> bool:
        """Whether only this machine can connect to the socket."""
        return is_loopback(self.address)


@dataclass(frozen=True, slots=True)
class Connection:
    """An established TCP connection to a local port; `pid` is the process at the other end if it is on this machine."""

    local_port: int
    remote_address: str
    remote_port: int
    pid: int | None = None


@dataclass(frozen=True, slots=True)
class DiskSpace:
    """The file system of a path; sizes are in bytes. `inodes_total` is 0 if the file system has no fixed number."""

    mount_point: str
    file_system: str
    total: int
    available: int
    inodes_total: int
    inodes_available: int
    is_read_only: bool
    eviction_limit: int = 0
    """With less free space, the kubelet evicts pods. 0 if no kubelet watches this file system."""


@dataclass(frozen=True, slots=True)
class ClockState:
    """Whether a service such as NTP synchronizes the kernel's clock; None if the system does not report it."""

    is_synchronized: bool | None
    max_error_seconds: float | None = None


class UnitState(Enum):
    """The state of a unit in the service manager."""

    ACTIVE = "active"
    INACTIVE = "inactive"
    FAILED = "failed"
    CHANGING = "changing"
    ABSENT = "absent"


class UnitControl(Protocol):
    """The service manager."""

    def state(self, unit: str) -> Maybe[UnitState]:
        """The state of `unit`; unknown if the manager does not answer. It never raises."""
        ...

    def restarts(self, unit: str) -> int:
        """How often the manager has restarted the unit by itself; 0 if that is unknown."""
        ...

    def stop(self, unit: str) -> None:
        """Stop the unit, and wait until it has stopped. Raises `HostRefused`."""
        ...

    def start(self, unit: str) -> None:
        """Start the unit and wait until the manager reports success. Raises `HostRefused`."""
        ...

    def restart(self, unit: str) -> None:
        """Stop and start the unit in one job, which the manager finishes even if this process ends. Raises `HostRefused`."""
        ...

    def reload(self) -> None:
        """Reload all unit files. Raises `HostRefused`."""
        ...


@dataclass(frozen=True, slots=True)
class Container:
    """A container of the node's runtime; `state` is the runtime's own word, such as `CONTAINER_RUNNING`."""

    id: str
    name: str
    pod: str
    state: str

    @property
    def is_running(self) -> bool:
        return self.state == "CONTAINER_RUNNING"


class ContainerControl(Protocol):
    """The functions of a container runtime that a recovery needs."""

    def list(self, name: str) -> tuple[Container, ...]:
        """All containers of static pods with this Kubernetes container name, including stopped ones."""
        ...

    def stop(self, container: Container, timeout_seconds: int) -> None:
        """Stop `container`. Raises `HostRefused`."""
        ...


class LockHolder(NamedTuple):
    """A process that has locked a file, and the processes that wait for the lock."""

    pid: int
    waiting: tuple[int, ...] = ()


class Host(Protocol):
    """One machine."""

    root: Path

    @property
    def units(self) -> UnitControl | None:
        """The service manager; None if there is none."""
        ...

    @property
    def containers(self) -> ContainerControl | None:
        """The container runtime; None if there is none."""
        ...

    def path(self, absolute: str | PurePath) -> Path:
        """The path below `root` for an absolute path of the host."""
        ...

    def processes(self) -> tuple[Process, ...]:
        """All processes that this user can see; if `root` is not `/`, only those with a path below `root` in their command line."""
        ...

    def listeners(self) -> tuple[Listener, ...]:
        """All listening TCP sockets; if `root` is not `/`, only those of `processes`."""
        ...

    def connections(self, port: int) -> tuple[Connection, ...]:
        """The connections to local `port`."""
        ...

    def addresses(self) -> frozenset[str]:
        """The IP addresses of this machine; empty if the system does not provide them."""
        ...

    def lock_holder(self, path: Path) -> LockHolder | None:
        """The process that has locked the file at `path`; None if there is no lock, or if the system does not report locks."""
        ...

    def open_files(self, pid: int) -> Mapping[Path, str]:
        """For each descriptor of a process, the link that leads to its file, and the file's name. Empty if they cannot be read."""
        ...

    def journal(self, unit: str, lines: int = LOG_LINES) -> tuple[str, ...]:
        """The newest lines of `unit` in systemd's journal, oldest first, each after its time; empty if there is no journal."""
        ...

    def kernel_log(self) -> tuple[str, ...]:
        """Like `journal`, for the messages of the kernel."""
        ...

    def dropping_rule(self, port: int, source: str) -> str:
        """The rule of the firewall that drops new connections from the address `source`; empty if none is known."""
        ...

    def disk(self, path: Path) -> DiskSpace | None:
        """The file system of `path` or of its nearest existing parent; None if unknown."""
        ...

    def silent_mounts(self) -> tuple[Mount, ...]:
        """The file systems whose server does not answer. They are examined once. A call on one of their paths may never return."""
        ...

    def clock(self) -> ClockState:
        """Whether the clock is synchronized."""
        ...

    def signal(self, pid: int, number: int) -> None:
        """Send a signal; it is not an error if the process has already ended. Raises `HostRefused` without permission."""
        ...

    def is_running(self, pid: int) -> bool:
        """Whether the process exists and is not a zombie."""
        ...
