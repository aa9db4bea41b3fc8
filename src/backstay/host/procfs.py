"""Reads processes, TCP sockets and socket owners from `/proc`.

    /proc/net/tcp:  sl  local_address rem_address   st ... inode
                     0: 0100007F:094B 00000000:0000 0A ... 31337

Addresses are hex-encoded 32-bit words in host byte order. State 0A is LISTEN and 01 is ESTABLISHED. A socket's owner is
the process that has `socket:[INODE]` among its file descriptors; other users' descriptors are not visible.

The cgroup path of a process in a pod contains the pod UID. A static pod's UID has 32 hex digits and no dashes. Other
pods have a UUID assigned by the API server, in which systemd replaces dashes with underscores.

The kernel returns the socket table in chunks, so a row may appear twice if a socket is opened or closed during the
read.
"""

import contextlib
import functools
import ipaddress
import os
import re
import struct
import sys
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from backstay.runtime import file_status
lazy from backstay.host.discovery.command_lines import serve_arguments
lazy from backstay.host.discovery.default_route import addresses_in
lazy from backstay.host.interface import LockHolder, Process
lazy from backstay.runtime.child_processes import LAB_VARIABLE

LISTEN = 0x0A
ESTABLISHED = 0x01

_POD = re.compile(r"pod([0-9a-f]{32}|[0-9a-f]{8}(?:[-_][0-9a-f]{4}){3}[-_][0-9a-f]{12})")
_UNIT = re.compile(r"/([^/\n]+\.service)$", re.MULTILINE)
_STATIC_UID_LENGTH = 32


class Socket(NamedTuple):
    """A row of `/proc/net/tcp` or `/proc/net/tcp6`."""

    local_address: str
    local_port: int
    remote_address: str
    remote_port: int
    state: int
    inode: str

    @property
    def identity(self) -> tuple[object, ...]:
        """The socket's local and remote endpoints. A listener's inode is included too, because several sockets can
        listen on one address.
        """
        return (*self[:4], self.inode if self.state == LISTEN else None)


def processes(proc: Path, containing: str = "") -> Iterator[Process]:
    """Yield the processes whose command line contains the string `containing`. Kernel threads are skipped because they
    have no command line.
    """
    uptime, own_pod, wanted = _uptime_seconds(proc), _pod_of(proc / "self"), os.fsencode(containing)
    for pid in _pids(proc):
        try:
            with open(f"{proc}/{pid}/cmdline", "rb", buffering=0) as file:
                command_line = file.read()
            if not command_line or wanted not in command_line:
                continue
            entry = proc / str(pid)
            uid = entry.stat().st_uid
            name, state, started = _name_state_and_start(entry)
            pod = _pod_of(entry)
        except OSError:
            continue  # The process has exited in the meantime.
        arguments = tuple(part.decode(errors="surrogateescape") for part in command_line.rstrip(b"\0").split(b"\0"))
        if serve_arguments(arguments) is not None:
            name = "etcd"
        process = Process(
            pid=pid,
            name=name,
            arguments=arguments,
            uid=uid,
            started_seconds_ago=uptime - started if uptime is not None else None,
            # Exclude this process's own pod, because the entire host may be running inside a pod.
            is_workload=len(pod) > _STATIC_UID_LENGTH and pod != own_pod,
            is_stopped=_is_stopped(entry, state),
            unit=_last_in_cgroup(entry, _UNIT),
            static_pod=pod if len(pod) == _STATIC_UID_LENGTH else "",
        )
        if name == "etcd" or os.path.basename(arguments[0]).startswith(("etcd", "kube-")):
            process = _with_environment(process, entry)
        if not containing and process.variables.get(LAB_VARIABLE) not in (None, os.environ.get(LAB_VARIABLE)):
            process = replace(process, is_workload=True)
        yield process


def _with_environment(process: Process, entry: Path) -> Process:
    process = replace(process, variables=_variables(entry))
    try:
        is_contained = os.readlink(entry / "ns/mnt") != os.readlink(entry.parent / "self/ns/mnt")
        has_other_network = os.readlink(entry / "ns/net") != os.readlink(entry.parent / "self/ns/net")
        working_directory = os.readlink(entry / "cwd").removesuffix(" (deleted)")
    except OSError:
        return process
    return replace(
        process,
        working_directory=working_directory,
        container_root=entry / "root" if is_contained else None,
        has_other_network=has_other_network,
    )


def sockets(proc: Path) -> tuple[Socket, ...]:
    """Return the listening and established TCP sockets in this network namespace, without duplicates.

    Closed sockets are skipped because a busy node has thousands of them.
    """
    return tuple({row.identity: row for row in _rows(proc)}.values())


def _rows(proc: Path) -> Iterator[Socket]:
    for table in ("tcp", "tcp6"):
        try:
            rows = (proc / "net" / table).read_text(encoding="ascii").splitlines()[1:]
        except OSError:
            continue
        for row in rows:
            columns = row.split()
            if int(columns[3], 16) not in (LISTEN, ESTABLISHED):
                continue
            local, local_port = columns[1].split(":")
            remote, remote_port = columns[2].split(":")
            yield Socket(
                _address(local),
                int(local_port, 16),
                _address(remote),
                int(remote_port, 16),
                int(columns[3], 16),
                columns[9],
            )


def descriptors(proc: Path, pid: int) -> Iterator[tuple[str, str]]:
    """Yield the symlink path and target of each file descriptor of a process. The target of a deleted file ends with "
    (deleted)".
    """
    directory = f"{proc}/{pid}/fd"
    try:
        numbers = os.listdir(directory)
    except OSError:
        return  # The process belongs to another user or has exited.
    for number in numbers:
        # Skip descriptors that have been closed since the listing. This always happens for the current process, because
        # listing the directory uses a temporary descriptor.
        with contextlib.suppress(OSError):
            yield f"{directory}/{number}", os.readlink(f"{directory}/{number}")


def socket_owners(proc: Path) -> dict[str, int]:
    """Map socket inodes to the PIDs of their owners. Processes that the current user cannot inspect are omitted."""
    return {name[8:-1]: pid for pid in _pids(proc) for _, name in descriptors(proc, pid) if name.startswith("socket:[")}


def addresses(proc: Path) -> frozenset[str]:
    """Return this machine's IP addresses: IPv4 from the routing table and IPv6 from `net/if_inet6`."""
    found: set[str] = set()
    with contextlib.suppress(OSError):
        found.update(addresses_in((proc / "net/fib_trie").read_text(encoding="ascii")))
    with contextlib.suppress(OSError):
        rows = (proc / "net/if_inet6").read_text(encoding="ascii").splitlines()
        found.update(str(ipaddress.ip_address(bytes.fromhex(row.split()[0]))) for row in rows)
    return frozenset(found)


def lock_holder(proc: Path, file: os.stat_result) -> LockHolder | None:
    """Return the process that holds a whole-file lock and the processes waiting for it, as listed in `/proc/locks`.

        1: FLOCK  ADVISORY  WRITE 2011 fe:00:5327139 0 EOF
        1: -> FLOCK  ADVISORY  WRITE 2044 fe:00:5327139 0 EOF

    On btrfs, this table shows the file system's device, whereas `stat` returns the subvolume's device. The holder's
    open files must then be checked, because a copy of the file in another subvolume has the same inode number.
    """
    mark = f"{os.major(file.st_dev):02x}:{os.minor(file.st_dev):02x}:{file.st_ino}"
    try:
        rows = [row.split() for row in (proc / "locks").read_text(encoding="ascii").splitlines()]
    except OSError:
        return None
    held = [(int(row[4]), row[5]) for row in rows if row[1] != "->" and row[5].endswith(f":{file.st_ino}")]
    for pid, locked in held:
        if locked == mark or _has_locked(proc, pid, locked, file):
            return LockHolder(pid, tuple(int(row[5]) for row in rows if row[1] == "->" and locked in row))
    return None


def _has_locked(proc: Path, holder: int, mark: str, file: os.stat_result) -> bool:
    """Check whether the process with the PID `holder` has `file` open and locked. If the PID is -1 (unknown), check all
    processes. `mark` identifies the lock by device and inode, in the format of `/proc/locks`.
    """
    for pid in [holder] if holder > 0 else _pids(proc):
        for link, _ in descriptors(proc, pid):
            with contextlib.suppress(OSError):
                details = (proc / str(pid) / "fdinfo" / os.path.basename(link)).read_bytes()
                if mark.encode() in details.split() and os.path.samestat(os.stat(link), file):
                    return True
    return False


def _is_stopped(entry: Path, state: str) -> bool:
    """Check whether the process is stopped by a signal or a debugger.

    A debugger stops all threads, whereas a tracer such as strace only pauses individual threads briefly while the
    process keeps running.
    """
    with contextlib.suppress(OSError):
        return state == "T" or (
            state == "t" and all(_stat_fields(task)[0] == "t" for task in file_status.glob(entry, "task/*"))
        )
    return False


def is_running(proc: Path, pid: int) -> bool:
    """Check whether the process exists and is not a zombie."""
    try:
        return _stat_fields(proc / str(pid))[0] not in ("Z", "X")
    except OSError:
        return False


def user_ids(entry: Path) -> set[int]:
    """Return the real, effective, saved and file system UIDs of the process with the `/proc` directory `entry`. Raises
    `OSError`.
    """
    rows = (entry / "status").read_text(errors="replace").split("\n")
    return {int(word) for row in rows if row.startswith("Uid:") for word in row.split()[1:]}


def is_in_static_pod(entry: Path) -> bool:
    """Check whether the process with the `/proc` directory `entry` runs in a static pod."""
    return len(_pod_of(entry)) == _STATIC_UID_LENGTH


def start_ticks(proc: Path, pid: int) -> int | None:
    """Return the process start time in clock ticks since boot. Together with the PID, it uniquely identifies the
    process until the next reboot.
    """
    try:
        return int(_stat_fields(proc / str(pid))[19])
    except OSError, ValueError, IndexError:
        return None


@functools.lru_cache(1024)
def _address(word: str) -> str:
    raw = bytes.fromhex(word)
    if sys.byteorder == "little":
        raw = b"".join(raw[at : at + 4][::-1] for at in range(0, len(raw), 4))
    address = ipaddress.ip_address(raw)
    mapped = address.ipv4_mapped if isinstance(address, ipaddress.IPv6Address) else None
    return str(mapped or address)


def _uptime_seconds(proc: Path) -> float | None:
    try:
        return float((proc / "uptime").read_text(encoding="ascii").split()[0])
    except OSError, ValueError, IndexError:
        return None


def _pids(proc: Path) -> list[int]:
    return sorted(int(name) for name in os.listdir(proc) if name.isdigit())


def _name_state_and_start(entry: Path) -> tuple[str, str, float]:
    """Return the process name, state code and start time in seconds since boot."""
    name = (entry / "comm").read_text(errors="replace").rstrip("\n")
    fields = _stat_fields(entry)
    return name, fields[0], int(fields[19]) / os.sysconf("SC_CLK_TCK")


def _variables(entry: Path) -> dict[str, str]:
    """Return the environment variables of a process, or an empty dict if they cannot be read."""
    try:
        rows = (entry / "environ").read_bytes().decode(errors="replace").split("\0")
    except OSError:
        return {}
    return dict(row.partition("=")[::2] for row in rows if "=" in row)


def _pod_of(entry: Path) -> str:
    """Return the UID of the innermost pod that contains the process, or "" if there is none or it is not visible."""
    return _last_in_cgroup(entry, _POD)


def _last_in_cgroup(entry: Path, pattern: re.Pattern[str]) -> str:
    try:
        found = pattern.findall((entry / "cgroup").read_text(errors="replace"))
    except OSError:
        return ""
    return found[-1] if found else ""


def _stat_fields(entry: Path) -> list[str]:
    """Return the fields of `/proc/PID/stat` that follow the process name, which may itself contain spaces and parentheses."""
    text = (entry / "stat").read_text(errors="replace")
    return text.rpartition(")")[2].split()


ADJTIMEX_BUFFER = struct.Struct("@i4xqqqqi")
"""The leading fields of `struct timex` on 64-bit machines: modes, offset, frequency, maximum and estimated error
(microseconds), status.
"""
