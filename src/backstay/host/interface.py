"""The interface for inspecting a host and performing a few actions on it.

Queries have no side effects. If `/proc` or systemd is unavailable, or permission is denied, they return partial
information instead of raising an error. The actions (`signal`, `UnitControl`, `ContainerControl`) are used mainly by
the `member` package.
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
"""The default number of lines to read from the end of a log file or journal."""


def is_proxy(words: Sequence[str]) -> bool:
    """Check whether a command line starts etcd's gRPC proxy or gateway, neither of which stores data or is a cluster member."""
    return not {("grpc-proxy", "start"), ("gateway", "start")}.isdisjoint(pairwise(words))


@dataclass(frozen=True, slots=True)
class Process:
    """A running process.

    * `arguments`: the full command line, including the command name
    * `is_workload`: whether it runs in a non-static pod other than backstay's or in a `backstay lab` practice cluster
    * `is_stopped`: whether a signal or debugger stopped it
    * `unit`, `static_pod`: its systemd unit and static pod UID according to its cgroup, or empty if not applicable
    * `container_root`: the path to its file system, if that differs from the host's

    `variables`, `working_directory` and `container_root` are read only for control-plane components, and only if the
    current user has permission.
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
    """Whether the process is known to be in a different network namespace from backstay."""

    def runs(self, *programs: str) -> bool:
        """Check whether the process runs one of `programs`. Return False for an etcd proxy, and for a process in a
        user's pod or in a `backstay lab` practice cluster.
        """
        has_name = self.name in programs or PurePath(self.arguments[0]).name in programs
        return has_name and not self.is_workload and not is_proxy(self.arguments)

    def flag(self, name: str) -> str | None:
        """Return the value of `--name=value` or `--name value` on the command line, or None if the flag is absent or
        nothing follows it.
        """
        for position, argument in enumerate(self.arguments):
            bare = argument.lstrip("-")
            if argument.startswith("-") and bare == name and position + 1 < len(self.arguments):
                return self.arguments[position + 1]
            if argument.startswith("-") and bare.startswith(f"{name}="):
                return bare.partition("=")[2]
        return None

    def setting(self, name: str, default: str) -> str:  # used by: programs
        """Return an etcd setting from the command line or the corresponding `ETCD_` environment variable, falling back
        to `default`.
        """
        variable = f"ETCD_{name.upper().replace('-', '_')}"
        return self.flag(name) or self.variables.get(variable) or default


@dataclass(frozen=True, slots=True)
class Listener:
    """A listening TCP socket. `pid` is None if the current user does not have permission to see the owning process."""

    address: str
    port: int
    pid: int | None = None

    @property
    def is_loopback(self) -> bool:
        """Whether the socket is bound to a loopback address."""
        return is_loopback(self.address)


@dataclass(frozen=True, slots=True)
class Connection:
    """An established TCP connection to a local port. `pid` is the client process, if it is local and visible."""

    local_port: int
    remote_address: str
    remote_port: int
    pid: int | None = None


@dataclass(frozen=True, slots=True)
class DiskSpace:
    """The capacity and usage of a file system. Sizes are in bytes. `inodes_total` is 0 if the file system has no fixed
    inode limit.
    """

    mount_point: str
    file_system: str
    total: int
    available: int
    inodes_total: int
    inodes_available: int
    is_read_only: bool
    eviction_limit: int = 0
    """The free space, in bytes, below which the kubelet evicts pods, or 0 if no kubelet monitors this file system."""


@dataclass(frozen=True, slots=True)
class ClockState:
    """The synchronisation status of the system clock, for example by NTP. `is_synchronized` is None if the system does
    not report it.
    """

    is_synchronized: bool | None
    max_error_seconds: float | None = None


class UnitState(Enum):
    """The state of a systemd unit."""

    ACTIVE = "active"
    INACTIVE = "inactive"
    FAILED = "failed"
    CHANGING = "changing"
    ABSENT = "absent"


class UnitControl(Protocol):
    """The interface to the host's service manager (systemd)."""

    def state(self, unit: str) -> Maybe[UnitState]:
        """Return the state of `unit`, or unknown if the service manager does not respond. This method does not raise."""
        ...

    def restarts(self, unit: str) -> int:
        """Return the number of times that the service manager has automatically restarted the unit, or 0 if unknown."""
        ...

    def stop(self, unit: str) -> None:
        """Stop the unit and wait until it has stopped. Raises `HostRefused` on failure."""
        ...

    def start(self, unit: str) -> None:
        """Start the unit and wait until the service manager reports success. Raises `HostRefused` on failure."""
        ...

    def restart(self, unit: str) -> None:
        """Restart the unit as a single job, which the service manager completes even if this process exits. Raises
        `HostRefused` on failure.
        """
        ...

    def reload(self) -> None:
        """Reload all unit files. Raises `HostRefused` on failure."""
        ...


@dataclass(frozen=True, slots=True)
class Container:
    """A container in the node's runtime. `state` is the value that the runtime reports, such as `CONTAINER_RUNNING`."""

    id: str
    name: str
    pod: str
    state: str

    @property
    def is_running(self) -> bool:
        return self.state == "CONTAINER_RUNNING"


class ContainerControl(Protocol):
    """The container runtime operations that a recovery needs."""

    def list(self, name: str) -> tuple[Container, ...]:
        """Return all static pod containers with this Kubernetes container name, including stopped ones."""
        ...

    def stop(self, container: Container, timeout_seconds: int) -> None:
        """Stop `container`. Raises `HostRefused` on failure."""
        ...


class LockHolder(NamedTuple):
    """The process that holds a file lock, and the processes that are waiting for it."""

    pid: int
    waiting: tuple[int, ...] = ()


class Host(Protocol):
    """The interface for inspecting and controlling a machine."""

    root: Path

    @property
    def units(self) -> UnitControl | None:
        """The host's service manager, or None if it has none."""
        ...

    @property
    def containers(self) -> ContainerControl | None:
        """The interface to the host's container runtime, or None if it is unavailable, for example because `crictl` is
        not installed.
        """
        ...

    def path(self, absolute: str | PurePath) -> Path:
        """Translate an absolute host path to the corresponding path under `root`."""
        ...

    def processes(self) -> tuple[Process, ...]:
        """Return the processes visible to the current user. If `root` is not `/`, include only those whose command line
        contains a path under `root`.
        """
        ...

    def listeners(self) -> tuple[Listener, ...]:
        """Return the listening TCP sockets. If `root` is not `/`, include only sockets owned by this host's `processes`."""
        ...

    def connections(self, port: int) -> tuple[Connection, ...]:
        """Return the established TCP connections to the local `port`."""
        ...

    def addresses(self) -> frozenset[str]:
        """Return this machine's IP addresses, or an empty set if they are unavailable."""
        ...

    def lock_holder(self, path: Path) -> LockHolder | None:
        """Return the process that holds a lock on the file at `path`, or None if it is not locked or the system does
        not report locks.
        """
        ...

    def open_files(self, pid: int) -> Mapping[Path, str]:
        """Return a mapping from each of a process's file descriptor links to the name of the open file. The result is
        empty if they cannot be read.
        """
        ...

    def journal(self, unit: str, lines: int = LOG_LINES) -> tuple[str, ...]:
        """Return the latest systemd journal lines for `unit`, oldest first and prefixed with timestamps. The result is
        empty if there is no journal.
        """
        ...

    def kernel_log(self) -> tuple[str, ...]:
        """Return the latest kernel messages, in the same format as `journal`."""
        ...

    def dropping_rule(self, port: int, source: str) -> str:
        """Return the firewall rule that drops new connections to `port` from `source`, or an empty string if none is known."""
        ...

    def disk(self, path: Path) -> DiskSpace | None:
        """Return the disk space of the file system that contains `path` or its nearest existing parent, or None if unknown."""
        ...

    def silent_mounts(self) -> tuple[Mount, ...]:
        """Return the mounts whose file server is not responding. They are checked only once. Accessing a path on one of
        them may block indefinitely.
        """
        ...

    def clock(self) -> ClockState:
        """Return the synchronisation status of the system clock."""
        ...

    def signal(self, pid: int, number: int) -> None:
        """Send a signal to a process, ignoring processes that have already exited. Raises `HostRefused` if permission
        is denied.
        """
        ...

    def is_running(self, pid: int) -> bool:
        """Check whether the process exists and is not a zombie."""
        ...
