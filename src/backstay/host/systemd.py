"""Controls systemd units through `systemctl`.

A large etcd takes minutes to start and stop, so this module waits until systemd itself times out (`TimeoutStartSec=`,
`TimeoutStopSec=`).
"""

import os
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

from backstay import errors
from backstay.errors.suggest import READ_ONLY, arguments, suggest
from backstay.errors.unknown import Maybe, Unknown
from backstay.host.commands import TIMED_OUT, run_command
from backstay.host.interface import UnitState
from backstay.host.journald import last_run, read_run
from backstay.runtime import file_status, machine

COMMAND_SECONDS = 90.0
"""The timeout for one `systemctl` call. A call that starts or stops a unit is repeated after a timeout and waits for
the same systemd job.
"""

_STATES = {
    "active": UnitState.ACTIVE,
    "reloading": UnitState.ACTIVE,
    "refreshing": UnitState.ACTIVE,
    "inactive": UnitState.INACTIVE,
    "failed": UnitState.FAILED,
    "activating": UnitState.CHANGING,
    "deactivating": UnitState.CHANGING,
}


def running_systemd() -> Systemd | None:
    """Return a `Systemd` instance if systemd manages this host, or None. Some hosts have `systemctl` installed but do
    not run systemd.
    """
    found = shutil.which("systemctl")
    return Systemd(Path(found)) if found and file_status.is_dir(machine.root() / "run/systemd/system") else None


class Systemd:
    """An interface to the systemd units on this machine."""

    def __init__(self, systemctl: Path) -> None:
        self._systemctl = str(systemctl)

    def state(self, unit: str) -> Maybe[UnitState]:
        done = self._run("show", "--property=LoadState,ActiveState", unit)
        properties = dict(line.partition("=")[::2] for line in done.stdout.splitlines())
        if properties.get("LoadState") in ("not-found", "masked"):
            return UnitState.ABSENT
        state = _STATES.get(properties.get("ActiveState", ""))
        if done.returncode == 0 and state is not None:
            return state
        return Unknown(
            what=f"the state of {unit}",
            why=done.stderr.strip() or "systemctl did not report a known state",
            inspect_command=suggest(READ_ONLY, "systemctl status {}", unit),
        )

    def restarts(self, unit: str) -> int:
        count = self._run("show", "--property=NRestarts", unit).stdout.strip().removeprefix("NRestarts=")
        return int(count) if count.isdecimal() else 0

    def stop(self, unit: str) -> None:
        self._act("stop", unit)

    def start(self, unit: str) -> None:
        self._act("start", unit)

    def restart(self, unit: str) -> None:
        self._act("restart", unit)

    def reload(self) -> None:
        self._act("daemon-reload")

    def enable(self, units: Sequence[str]) -> None:
        """Enable the units and start them immediately. Raises `HostRefused`."""
        self._act("enable", "--now", *units)

    def disable(self, units: Sequence[str]) -> None:
        """Disable the units and stop them immediately. Raises `HostRefused`."""
        self._act("disable", "--now", *units)

    def output(self, unit: str) -> tuple[str, ...]:
        """Return the output of the last invocation of `unit`, or an empty tuple if this host has no journal."""
        if (found := shutil.which("journalctl")) is None:
            return ()
        # systemd discards the invocation ID after a unit exits successfully, unless another unit references it.
        run = self._run("show", "--property=InvocationID", "--value", unit).stdout.strip() or last_run(
            Path(found), unit
        )
        return read_run(Path(found), run) if run else ()

    def exit_status(self, unit: str) -> int | None:
        """Return the exit status of the last invocation of `unit`, or None if it is unknown or the process was killed
        by a signal.
        """
        done = self._run("show", "--property=ExecMainCode,ExecMainStatus", unit)
        properties = dict(line.partition("=")[::2] for line in done.stdout.splitlines())
        status = properties.get("ExecMainStatus", "")
        return int(status) if properties.get("ExecMainCode") == str(os.CLD_EXITED) and status.isdigit() else None

    def _act(self, *words: str) -> None:
        done = self._run(*words)
        while done.returncode == TIMED_OUT and self.state(words[-1]) in _STATES.values():
            done = self._run(*words)
        if done.returncode != 0:
            raise errors.HostRefused(
                f"`{arguments(['systemctl', *words])}` failed",
                where=words[-1],
                why=done.stderr.strip(),
                next_step=""
                if os.geteuid()
                else f"fix the problem shown by `{suggest(READ_ONLY, 'journalctl -n 50')}`",
            )

    def _run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        command = [self._systemctl, "--no-pager", "--no-ask-password", *arguments]
        return run_command(command, variables=("DBUS_*", "SYSTEMD_*"), timeout=COMMAND_SECONDS)
