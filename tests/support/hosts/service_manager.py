"""A mock systemd that runs a single etcd unit under a temporary root and can enforce systemd's start timeout."""

import os
import re
import socket
import subprocess
from pathlib import Path

from backstay import errors
from backstay.host import UnitState
from backstay.host.discovery import HostFiles, systemd_unit
from tests.support.hosts.kubelet import DATA

UNIT = "/etc/systemd/system/etcd.service"


class Units:
    """A mock service manager with the single unit `etcd.service`. It runs a real process using the unit file as of the
    last reload.
    """

    def __init__(self, root: Path, program: Path) -> None:
        self._files, self._program = HostFiles(root), program
        self._process: subprocess.Popen[bytes] | None = None
        self._words: list[str] = []
        self.calls: list[str] = []
        self.reload()

    def restarts(self, unit: str) -> int:
        return 0

    def state(self, unit: str) -> UnitState:
        if unit != "etcd.service":
            return UnitState.ABSENT
        return UnitState.ACTIVE if self._process is not None and self._process.poll() is None else UnitState.FAILED

    def reload(self) -> None:
        self.calls.append("reload")
        service = systemd_unit.read_service(self._files, UNIT)
        data = f"--data-dir={self._files.path(DATA)}"
        self._words = [*(service.arguments_of("etcd") or ()), data]
        self._variables = dict(service.variables)
        added = self._files.path(f"{UNIT}.d").glob("*.conf")
        self._is_held = any("AssertPathExists=!/" in each.read_text() for each in added)

    def stop(self, unit: str) -> None:
        self.calls.append(f"stop {unit}")
        self.close()

    def start(self, unit: str) -> None:
        self.calls.append(f"start {unit}")
        if self._is_held:
            raise errors.HostRefused("`systemctl start` failed", why="Assertion failed on job for etcd.service.")
        with (self._files.root / "etcd.log").open("ab") as log:
            self._process = subprocess.Popen(
                [str(self._program), *self._words],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                env={**os.environ, **self._variables, "ETCD_UNSUPPORTED_ARCH": os.uname().machine},
                start_new_session=True,
            )

    def close(self) -> None:
        if self._process is not None:
            self._process.terminate()
            self._process.wait(20)


class ImpatientUnits(Units):
    """A mock service manager that waits for `READY=1`, as for a `Type=notify` unit, and stops the service if it is not
    ready within `limit` seconds.

    The limit does not apply if the unit or a drop-in had `TimeoutStartSec=infinity` at the last reload.
    """

    def __init__(self, root: Path, program: Path, limit: float) -> None:
        self._root, self._limit, self._is_patient = root, limit, False
        super().__init__(root, program)

    def reload(self) -> None:
        super().reload()
        files = [self._root / UNIT.lstrip("/"), *(self._root / f"{UNIT}.d".lstrip("/")).glob("*.conf")]
        self._is_patient = any(re.search("^TimeoutStartSec=infinity$", each.read_text(), re.M) for each in files)

    def start(self, unit: str) -> None:
        place = str(self._root / "notify")
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as ready:
            ready.bind(place)
            ready.settimeout(None if self._is_patient else self._limit)
            os.environ["NOTIFY_SOCKET"] = place
            try:
                super().start(unit)
                while b"READY=1" not in ready.recv(4096):
                    pass
            except TimeoutError as problem:
                self.close()
                raise errors.HostRefused("`systemctl start` failed", why="start operation timed out") from problem
            finally:
                del os.environ["NOTIFY_SOCKET"]
                os.unlink(place)
