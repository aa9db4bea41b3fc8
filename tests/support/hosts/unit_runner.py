"""A mock systemd that runs the services in one directory as real processes, with a minimal environment like systemd's."""

import os
import re
import shlex
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from backstay import errors
from backstay.host.interface import UnitState
from backstay.host.systemd import Systemd
from backstay.runtime.child_processes import python_environment
from backstay.runtime.machine import SANDBOX_VARIABLE

_WITH_UNIT_RUNNER = f"""
import os, pathlib, sys
sys.path.append({str(Path(__file__).parents[3])!r})
from backstay.cli.app import run
from backstay.host import systemd
from backstay.remote import deployment
from tests.support.hosts.unit_runner import UnitRunner
deployment._systemd = lambda root: UnitRunner(root / "etc/systemd/system")
if "deploy" in sys.argv:
    systemd.running_systemd = lambda: deployment._systemd(pathlib.Path(os.environ["BACKSTAY_HOST_ROOT"]))
sys.argv[0] = "__main__.py"
sys.exit(run(sys.argv[1:], os.environ))
"""


def backstay_with_unit_runner() -> str:
    """Return a shell command line that runs backstay with `deploy systemd` patched to use a `UnitRunner`."""
    return f'exec {shlex.join((sys.executable, "-c", _WITH_UNIT_RUNNER))} "$@"'


class UnitRunner(Systemd):
    """A mock systemd that logs every action in `calls`. It supports `ExecStart=`, `EnvironmentFile=` (relative to the
    host root) and `SuccessExitStatus=`.
    """

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._root = directory.parents[2]
        self._active = self._root / "run/active-units"
        self._printed: tuple[str, ...] = ()
        self._status: int | None = None
        self.calls: list[str] = []

    def reload(self) -> None:
        self.calls.append("daemon-reload")

    def start(self, unit: str) -> None:
        self.calls.append(f"start {unit}")
        lines = (self._directory / unit).read_text().replace("\\\n", " ").splitlines()
        settings = dict(line.split("=", 1) for line in lines if "=" in line and not line.startswith("#"))
        given = self.variables(unit)
        python = {name: text for name, text in python_environment().items() if name.startswith("PYTHON")}
        python |= {name: text for name, text in os.environ.items() if name.startswith(("AWS_", SANDBOX_VARIABLE))}
        done = subprocess.run(
            self.command(unit),
            env={"PATH": os.defpath, "BACKSTAY_HOST_ROOT": str(self._root), **python, **given},
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False,
        )  # fmt: skip
        self._printed, self._status = tuple(done.stdout.splitlines()), done.returncode
        if str(done.returncode) not in ("0", settings["SuccessExitStatus"]):
            raise errors.HostRefused(f"`systemctl start {unit}` failed", why="the control process exited")

    def variables(self, unit: str) -> dict[str, str]:
        """Return the environment variables defined in the `EnvironmentFile=` files of `unit`."""
        names = re.findall(r"^EnvironmentFile=-?/(.*)$", (self._directory / unit).read_text(), re.MULTILINE)
        texts = (file.read_text() for name in names if (file := self._root / name).exists())
        return dict(line.split("=", 1) for text in texts for line in shlex.split(text))

    def command(self, unit: str) -> list[str]:
        """Return the `ExecStart=` command of `unit`."""
        text = (self._directory / unit).read_text().replace("\\\n", " ")
        return shlex.split(re.findall(r"^ExecStart=(.*)$", text, re.MULTILINE)[0])

    def enable(self, units: Sequence[str]) -> None:
        self.calls.append(f"enable {' '.join(units)}")
        self._active.mkdir(parents=True, exist_ok=True)
        for unit in units:
            (self._active / unit).touch()

    def state(self, unit: str) -> UnitState:
        return UnitState.ACTIVE if (self._active / unit).exists() else UnitState.INACTIVE

    def disable(self, units: Sequence[str]) -> None:
        self.calls.append(f"disable {' '.join(units)}")
        for unit in units:
            (self._active / unit).unlink(missing_ok=True)

    def restart(self, unit: str) -> None:
        self.calls.append(f"restart {unit}")

    def exit_status(self, unit: str) -> int | None:
        return self._status

    def output(self, unit: str) -> tuple[str, ...]:
        return self._printed
