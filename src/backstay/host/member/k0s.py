"""A program that a controller of k0s runs: etcd or the API server. They stop and start together, with the controller's unit.

At each start, k0s gives etcd's directory to etcd's user, and issues new certificates. So a recovery exchanges only that directory.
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
    """The pods of a controller that is also a worker keep running while it is stopped."""

    def admin_certificate(self) -> Path | None:
        """The API server of k0s answers no request without credentials."""
        controller = find_controller(self._files)
        return self._files.path(f"{controller.data_dir}/pki/admin.crt") if controller is not None else None

    def terminate(self) -> bool:
        """The unit has KillMode=process, so the children of a k0s that was killed outlive it."""
        self._signal(signal.SIGTERM)
        return True

    def start_learner(self, wait_until_copied: Callable[[], None]) -> None:
        """systemd does not wait for k0s, so it has no time limit to lift."""
        self.start()

    def exchange_data(self, data_directory: Path, exchanges: Sequence[DirectoryExchange]) -> None:
        """A controller that finds no database joins with the token of its installation, which has expired long ago.

        So a joining member gets an empty file, which etcd turns into an empty database.
        """
        for snap in _snapshot_directories(exchanges):
            if not file_status.exists(snap / "db"):
                write_durable(self.disk, snap / "db", b"", mode=0o600)
                with translated(snap):
                    status = snap.stat()
                    os.chown(snap / "db", status.st_uid, status.st_gid)
        super().exchange_data(data_directory, exchanges)

    def _supervises(self, process: Process) -> Maybe[bool]:
        """The program proves nothing about an etcd, because a drill runs the same one."""
        if self.program == ETCD:
            return super()._supervises(process)
        controller = find_controller(self._files)
        is_unpacked = controller is not None and process.arguments[0] == f"{controller.programs}/{self.program}"
        return process.unit == self.unit or (is_unpacked and process.container_root is None)

    def _is_from_etcd(self, line: str) -> bool:
        """k0s writes the logs of all programs into one journal, and its own last message."""
        return "component=etcd" in line or "Error: failed to start " in line

    def _force_stop(self, *, kill: bool) -> None:
        if kill:
            self._signal(signal.SIGKILL)

    def _signal(self, number: int) -> None:
        for process in self.processes():
            self.host.signal(process.pid, number)


def _snapshot_directories(exchanges: Sequence[DirectoryExchange]) -> Iterator[Path]:
    """The new `member/snap`. If the data directory is a mount point, only `member` is exchanged."""
    places = (exchange.restored / name for exchange in exchanges for name in ("member/snap", "snap"))
    return filter(file_status.is_dir, places)
