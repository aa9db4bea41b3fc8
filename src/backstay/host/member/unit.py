"""Controls an etcd member that is managed by systemd.

A stopped unit normally starts again when the host boots. This is unsafe while the host is waiting for a recovery,
because another host may have recovered the cluster in the meantime. A drop-in file therefore blocks the unit until
backstay starts it.
"""

import contextlib
import os
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from backstay import errors
from backstay.durable import rewrite
from backstay.errors.suggest import READ_ONLY, suggest
from backstay.errors.unknown import Maybe, Unknown
from backstay.host import Process, UnitControl, UnitState
from backstay.host.discovery import HostFiles, Installation, InstallationKind, systemd_unit
from backstay.host.journald import KLOG
from backstay.host.member.interface import HostMember, LogTail, Obstacle, read_tail
from backstay.host.member.processes import unknown_owner
from backstay.host.start_limits import lift_timeout, restore_timeout
from backstay.runtime import file_status

HELD = "held-by-backstay.conf"
_HOLDS = """\
# Written by `backstay recover --stand-by`: this etcd must not start before its host founds or joins the recovered cluster.
# `backstay recover` removes this file; `backstay recover --rollback` starts etcd as it was.
[Unit]
AssertPathExists=!/
"""
_BACKGROUND_START_SECONDS = 10.0

_USUAL_LOGS = {InstallationKind.K3S: "/var/log/k3s.log", InstallationKind.SYSTEMD: "/var/log/etcd.log"}


@dataclass(frozen=True, kw_only=True)
class UnitMember(HostMember):
    """An etcd member that runs as a systemd unit.

    `stop`, `start` and `hold` raise `HostRefused` if systemd is not running or the call to systemd fails.
    """

    unit: str

    def is_running(self) -> Maybe[bool]:
        """Check whether etcd is running. A unit that systemd is about to restart is treated as running."""
        state = self._state()
        if state in (UnitState.ACTIVE, UnitState.CHANGING):
            return True
        has_process = super().is_running()
        if has_process is False and isinstance(state, Unknown):
            return state
        return has_process

    def start_obstacles(self) -> Maybe[tuple[Obstacle, ...]]:
        state = self._state()
        if isinstance(state, Unknown):
            return state
        if state is UnitState.ACTIVE and (program := self._missing_program()):
            return (
                Obstacle(
                    why=f"{self.unit} runs {program}, which is missing or not executable",
                    remedy=f"reinstall {program}",
                ),
            )
        return ()

    def stop(self) -> None:
        """Stop the unit, even if it has failed, because systemd may be about to restart it."""
        if self._systemd.state(self.unit) is not UnitState.INACTIVE:
            self._systemd.stop(self.unit)

    def hold(self) -> None:
        systemd = self._systemd
        if not file_status.exists(self._hold_file):
            rewrite(self.disk, self._hold_file, _HOLDS.encode())
        systemd.reload()

    def release(self) -> None:
        if file_status.exists(self._hold_file):
            self._hold_file.unlink()
            self._systemd.reload()

    def start(self) -> None:
        """Start the unit and wait until systemd reports success."""
        self.release()
        if self._systemd.state(self.unit) is not UnitState.ACTIVE:
            self._systemd.start(self.unit)

    def start_in_background(self) -> None:
        """Start the unit but wait only briefly, because systemctl blocks until etcd has a quorum, which may never happen."""
        systemd = self._systemd

        def start() -> None:
            with contextlib.suppress(errors.BackstayError):  # The caller checks the member's status afterwards.
                systemd.start(self.unit)

        thread = threading.Thread(target=start, daemon=True)
        thread.start()
        thread.join(_BACKGROUND_START_SECONDS)

    def start_learner(self, wait_until_copied: Callable[[], None]) -> None:
        """Start the learner with systemd's start timeout disabled. etcd does not report readiness until it has copied
        the database, so starting the unit blocks until then.
        """
        lift_timeout(self._files, self.unit, self.disk)
        self.reload()
        try:
            self.start()
        finally:
            self.restore_start_limits()

    def restore_start_limits(self) -> None:
        if restore_timeout(self._files, self.unit):
            self.reload()

    def restart(self, *, is_changed: bool = False) -> None:
        """Restart the unit. Do nothing if systemd is not running or the unit does not exist."""
        self.reload()
        if self._state() is UnitState.ABSENT:
            return
        self.require_restartable()
        self.stop()
        self.start_in_background()

    def reload(self) -> None:
        if self.host.units is not None:
            self.host.units.reload()

    def _supervises(self, process: Process) -> Maybe[bool]:
        if process.unit == self.unit:
            return True
        if process.static_pod:
            return False
        return unknown_owner(process, f"it is running outside {self.unit}, which may have started it in a container")

    def _supervisor_logs(self, etcd: Installation, lines: int) -> Iterator[LogTail]:
        command = suggest(READ_ONLY, "journalctl -u {}", self.unit.removesuffix(".service"))
        journal = self.host.journal(self.unit, lines)
        restarts = self.host.units.restarts(self.unit) if self.host.units is not None else 0
        yield LogTail(command, list(filter(self._is_from_etcd, journal)), restarts=restarts)
        if file := _USUAL_LOGS.get(etcd.kind):
            tail = read_tail(self.host.path(file), lines)
            yield LogTail(file, list(filter(self._is_from_etcd, tail.lines)), tail.modified)

    def _is_from_etcd(self, line: str) -> bool:
        """Check whether a log line comes from etcd, because k3s logs several components to the same journal."""
        return not self.unit.startswith("k3s") or KLOG.search(line) is None

    def _state(self) -> Maybe[UnitState]:
        return UnitState.ABSENT if self.host.units is None else self.host.units.state(self.unit)

    def _missing_program(self) -> str:
        """Return the path in `ExecStart=` if that binary is missing or not executable, or "" otherwise."""
        with contextlib.suppress(OSError, ValueError):
            file = systemd_unit.find_unit(self._files, self.unit)
            words = systemd_unit.read_service(self._files, file).words if file else ()
            if words and words[0].startswith("/") and not os.access(self._files.path(words[0]), os.X_OK):
                return words[0]
        return ""

    @property
    def _files(self) -> HostFiles:
        return HostFiles(self.host.root)

    @property
    def _hold_file(self) -> Path:
        return self._files.path(f"{systemd_unit.DIRECTORIES[0]}/{self.unit}.d/{HELD}")

    @property
    def _systemd(self) -> UnitControl:
        if self.host.units is None:
            raise errors.HostRefused(
                f"cannot start or stop {self.unit}",
                why="systemd is not running on this host",
                next_step="run the command on the host itself, not in a container",
            )
        return self.host.units
