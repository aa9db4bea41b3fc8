"""The `Host` implementation for this machine, or for a directory that simulates a host's root in tests and rehearsals."""

import ctypes
import os
import shutil
import sys
from collections.abc import Mapping
from pathlib import Path, PurePath

from backstay import errors
from backstay.durable.eviction import eviction_limit
from backstay.host import procfs
from backstay.host.discovery.host_files import HostFiles
from backstay.host.discovery.kubelet import flags_in_unit
from backstay.host.systemd import running_systemd
from backstay.runtime import file_status
lazy from backstay.host.containers import Crictl
lazy from backstay.host.firewall import read_dropping_rule
lazy from backstay.host.interface import (
    LOG_LINES,
    ClockState,
    Connection,
    ContainerControl,
    DiskSpace,
    Listener,
    LockHolder,
    Process,
    UnitControl,
)
lazy from backstay.host.journald import read_journal
lazy from backstay.host.silent_mounts import Mount
lazy from backstay.host.silent_mounts import find as find_silent_mounts

_UNSYNCHRONIZED = 0x40


class LocalHost:
    """A host whose file system is at `root`.

    If `root` is not `/`, only processes whose command line contains a path under `root` are visible, and there is no
    service manager or container runtime unless `units` and `containers` are passed.
    """

    def __init__(
        self,
        root: Path = Path("/"),
        *,
        units: UnitControl | None = None,
        containers: ContainerControl | None = None,
        proc_directory: Path = Path("/proc"),
    ) -> None:
        self.root = root
        self._proc = proc_directory
        self._is_whole = root == Path("/")
        self._units = units or (running_systemd() if self._is_whole else None)
        self._containers = containers or (_crictl() if self._is_whole else None)
        self._silent_mounts: tuple[Mount, ...] | None = None

    @property
    def units(self) -> UnitControl | None:
        return self._units

    @property
    def containers(self) -> ContainerControl | None:
        return self._containers

    def path(self, absolute: str | PurePath) -> Path:
        text = os.path.normpath(f"/{absolute}")
        return self.root / text.lstrip("/")

    def processes(self) -> tuple[Process, ...]:
        if not file_status.is_dir(self._proc):
            return ()
        return tuple(procfs.processes(self._proc, "" if self._is_whole else f"{self.root}/"))

    def listeners(self) -> tuple[Listener, ...]:
        owners = self._owners()
        own = {process.pid for process in self.processes()}
        return tuple(
            Listener(socket.local_address, socket.local_port, owners.get(socket.inode))
            for socket in self._sockets()
            if socket.state == procfs.LISTEN and (self._is_whole or owners.get(socket.inode) in own)
        )

    def connections(self, port: int) -> tuple[Connection, ...]:
        established = [socket for socket in self._sockets() if socket.state == procfs.ESTABLISHED]
        owners = self._owners()
        far_ends = {
            (socket.local_address, socket.local_port, socket.remote_address, socket.remote_port): owners.get(
                socket.inode
            )
            for socket in established
        }
        return tuple(
            Connection(
                port,
                socket.remote_address,
                socket.remote_port,
                far_ends.get((socket.remote_address, socket.remote_port, socket.local_address, socket.local_port)),
            )
            for socket in established
            if socket.local_port == port
        )

    def addresses(self) -> frozenset[str]:
        return procfs.addresses(self._proc)

    def lock_holder(self, path: Path) -> LockHolder | None:
        try:
            status = path.stat()
        except OSError:
            return None
        return procfs.lock_holder(self._proc, status)

    def open_files(self, pid: int) -> Mapping[Path, str]:
        return {Path(link): name for link, name in procfs.descriptors(self._proc, pid)}

    def journal(self, unit: str, lines: int = LOG_LINES) -> tuple[str, ...]:
        return self._journal(f"--unit={unit}", lines)

    def kernel_log(self) -> tuple[str, ...]:
        return self._journal("--dmesg", LOG_LINES)

    def dropping_rule(self, port: int, source: str) -> str:
        return read_dropping_rule(port, source) if self._is_whole else ""

    def _journal(self, selector: str, lines: int) -> tuple[str, ...]:
        journalctl = shutil.which("journalctl")
        has_one = self._is_whole or file_status.is_dir(self.path("/var/log/journal"))
        return read_journal(Path(journalctl), self.root, selector, lines) if journalctl and has_one else ()

    def disk(self, path: Path) -> DiskSpace | None:
        existing = path
        while not os.path.exists(existing) and existing != existing.parent:
            existing = existing.parent
        try:
            found = os.statvfs(existing)
        except OSError:
            return None
        mount_point, file_system = self._mount_of(existing)
        return DiskSpace(
            mount_point=mount_point,
            file_system=file_system,
            total=found.f_blocks * found.f_frsize,
            available=found.f_bavail * found.f_frsize,
            inodes_total=found.f_files,
            inodes_available=found.f_favail,
            is_read_only=bool(found.f_flag & os.ST_RDONLY),
            eviction_limit=eviction_limit(
                existing, found.f_blocks * found.f_frsize, self.root, flags_in_unit(HostFiles(self.root))
            ),
        )

    def silent_mounts(self) -> tuple[Mount, ...]:
        if self._silent_mounts is None:
            self._silent_mounts = find_silent_mounts(self.path("/proc/mounts"))
        return self._silent_mounts

    def clock(self) -> ClockState:
        if not sys.platform.startswith("linux"):
            return ClockState(None)
        try:
            adjtimex = ctypes.CDLL(None, use_errno=True).adjtimex
        except OSError, AttributeError:
            return ClockState(None)
        buffer = ctypes.create_string_buffer(512)  # A zeroed buffer sets modes = 0, which makes the call read-only.
        if adjtimex(buffer) < 0:
            return ClockState(None)
        _, _, _, max_error, _, status = procfs.ADJTIMEX_BUFFER.unpack_from(buffer.raw)
        return ClockState(not status & _UNSYNCHRONIZED, max_error / 1e6)

    def signal(self, pid: int, number: int) -> None:
        try:
            os.kill(pid, number)
        except ProcessLookupError:
            return
        except PermissionError as problem:
            raise errors.HostRefused(
                f"cannot send a signal to process {pid}",
                why=str(problem.strerror),
                next_step="run the command with sudo",
            ) from problem

    def is_running(self, pid: int) -> bool:
        return procfs.is_running(self._proc, pid)

    def _sockets(self) -> tuple[procfs.Socket, ...]:
        return procfs.sockets(self._proc) if file_status.is_dir(self._proc) else ()

    def _owners(self) -> dict[str, int]:
        return procfs.socket_owners(self._proc) if file_status.is_dir(self._proc) else {}

    def _mount_of(self, path: Path) -> tuple[str, str]:
        """Return the mount point and file system type for `path`, using the longest mount point that contains it."""
        resolved = str(path.resolve())
        best = ("/", "")
        try:
            rows = (self._proc / "mounts").read_text(errors="replace").splitlines()
        except OSError:
            return best
        for row in rows:
            columns = row.split(" ")
            point = columns[1].replace("\\040", " ")
            inside = resolved == point or resolved.startswith(point.rstrip("/") + "/")
            if inside and len(point) >= len(best[0]):
                best = (point, columns[2])
        return best


def _crictl() -> ContainerControl | None:
    found = shutil.which("crictl")
    return Crictl(Path(found)) if found else None
