"""Reads the newest lines of a unit from systemd's journal with `journalctl`. `LocalHost` uses it.

2026-12-24T18:30:07+0000 cp1 etcd[222]: {"level":"fatal"}        a line of journalctl
2026-12-24T18:30:07+0000 {"level":"fatal"}                       the same line as `read_journal` returns it
"""

import re
from pathlib import Path

from backstay.host.commands import run_command
from backstay.host.interface import LOG_LINES

COMMAND_SECONDS = 15.0
_DIRECTORY = "var/log/journal"
KLOG = re.compile(r"(?:^|\s)([IWEF])\d{4} \d\d:\d\d:\d\d\.\d+ ")
"""Programs of Kubernetes begin a line with its level and time: `E1224 18:30:07.123456`."""
_ORIGIN = re.compile(r"^(\d{4}-\d\d-\d\dT\S+) \S+ \S+?(?:\[\d+\])?: ")


def read_journal(journalctl: Path, root: Path, selector: str, lines: int) -> tuple[str, ...]:
    """The newest `lines` that an option selects, oldest first. If `root` is not `/`, they come from the files below `root`."""
    directory_flags = [] if root == Path("/") else ["--directory", str(root / _DIRECTORY)]
    return tuple(map(without_origin, _lines(journalctl, "--output=short-iso", selector, *directory_flags, lines=lines)))


def read_run(journalctl: Path, run: str) -> tuple[str, ...]:
    """The output of one run of a unit. `run` is systemd's invocation id."""
    return _lines(journalctl, "--output=cat", f"_SYSTEMD_INVOCATION_ID={run}")


def last_run(journalctl: Path, unit: str) -> str:
    """The invocation id of the last run of `unit` that has printed something; "" if there is none."""
    ids = _lines(journalctl, "--output=cat", "--output-fields=_SYSTEMD_INVOCATION_ID", f"_SYSTEMD_UNIT={unit}")
    return ids[-1] if ids else ""


def _lines(journalctl: Path, *chosen: str, lines: int = LOG_LINES) -> tuple[str, ...]:
    command = [str(journalctl), "--no-pager", "--quiet", f"--lines={lines}", *chosen]
    done = run_command(command, variables=("DBUS_*", "SYSTEMD_*"), timeout=COMMAND_SECONDS)
    return tuple(done.stdout.splitlines())


def without_origin(line: str) -> str:
    """The time and the message of a line, without the names of the host and the program. A message may have several lines."""
    return _ORIGIN.sub(r"\1 ", line).lstrip()
