"""Controls etcd or the API server when run by a k0s controller. Both stop and start with the controller's systemd unit.

On every start, k0s sets the owner of etcd's data directory and issues new certificates, so a recovery only has to
replace that directory.
"""

import os
import signal
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from backstay.durable import translated, write_durable
from backstay.errors.unknown import Maybe
from backstay.host import Process
from backstay.host.control_plane import ETCD
from backstay.host.discovery.k0s_snap import find_controller
from backstay.host.member.data_dir_swap import DirectoryExchange
from backstay.host.member.unit import UnitMember
from backstay.runtime import file_status


@dataclass(frozen=True, kw_only=True)
class K0sMember(UnitMember):
    """A component run by a k0s controller. If the controller is also a worker, its pods keep running while it is stopped."""

    def admin_certificate(self) -> Path | None:
        """Return the k0s admin certificate, because the k0s API server rejects all anonymous requests."""
        controller = find_controller(self._files)
        return self._files.path(f"{controller.data_dir}/pki/admin.crt") if controller is not None else None

    def terminate(self) -> bool:
        """Send SIGTERM to the remaining processes. The unit uses `KillMode=process`, so the children of a killed k0s
        keep running.
        """
        self._signal(signal.SIGTERM)
        return True

    def start_learner(self, wait_until_copied: Callable[[], None]) -> None:
        """Start the member normally. There is no start timeout to suspend, because systemd does not wait for k0s to
        become ready.
        """
        self.start()

    def exchange_data(self, data_directory: Path, exchanges: Sequence[DirectoryExchange]) -> None:
        """Replace the data directories. If the new data has no database because the member is joining a cluster, create
        an empty database file, which etcd initialises on startup.

        Without that file, the k0s controller would try to join with its original token, which has long expired.
        """
        for snap in _snapshot_directories(exchanges):
            if not file_status.exists(snap / "db"):
                write_durable(self.disk, snap / "db", b"", mode=0o600)
                with translated(snap):
                    status = snap.stat()
                    os.chown(snap / "db", status.st_uid, status.st_gid)
        super().exchange_data(data_directory, exchanges)

    def _supervises(self, process: Process) -> Maybe[bool]:
        """Check whether `process` belongs to the k0s controller. The binary path cannot identify etcd, because a
        restore drill runs the same binary.
        """
        if self.program == ETCD:
            return super()._supervises(process)
        controller = find_controller(self._files)
        is_unpacked = controller is not None and process.arguments[0] == f"{controller.programs}/{self.program}"
        return process.unit == self.unit or (is_unpacked and process.container_root is None)

    def _is_from_etcd(self, line: str) -> bool:
        """Check whether a journal line is etcd output or k0s's own fatal error. k0s writes the output of all components
        to one journal.
        """
        return "component=etcd" in line or "Error: failed to start " in line

    def _force_stop(self, *, kill: bool) -> None:
        if kill:
            self._signal(signal.SIGKILL)

    def _signal(self, number: int) -> None:
        for process in self.processes():
            self.host.signal(process.pid, number)


def _snapshot_directories(exchanges: Sequence[DirectoryExchange]) -> Iterator[Path]:
    """Return the `snap` directories of the restored data. The path is normally `member/snap`. It is just `snap` if the
    data directory is a mount point, because only `member` is then swapped.
    """
    places = (exchange.restored / name for exchange in exchanges for name in ("member/snap", "snap"))
    return filter(file_status.is_dir, places)
