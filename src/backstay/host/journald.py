"""Reads a unit's latest lines from the systemd journal using `journalctl`. Used by `LocalHost`.

2026-12-24T18:30:07+0000 cp1 etcd[222]: {"level":"fatal"}        a line from journalctl
2026-12-24T18:30:07+0000 {"level":"fatal"}                       the same line as returned by `read_journal`
"""

import re
from pathlib import Path

from backstay.host.commands import run_command
from backstay.host.interface import LOG_LINES

COMMAND_SECONDS = 15.0
_DIRECTORY = "var/log/journal"
KLOG = re.compile(r"(?:^|\s)([IWEF])\d{4} \d\d:\d\d:\d\d\.\d+ ")
"""Matches the level and timestamp at the start of a Kubernetes klog line, such as `E1224 18:30:07.123456`."""
_ORIGIN = re.compile(r"^(\d{4}-\d\d-\d\dT\S+) \S+ \S+?(?:\[\d+\])?: ")


def read_journal(journalctl: Path, root: Path, selector: str, lines: int) -> tuple[str, ...]:
    """Return the last `lines` journal lines that match the `selector` option, oldest first. If `root` is not `/`, read
    the journal files under `root`.
    """
    directory_flags = [] if root == Path("/") else ["--directory", str(root / _DIRECTORY)]
    return tuple(map(without_origin, _lines(journalctl, "--output=short-iso", selector, *directory_flags, lines=lines)))


def read_run(journalctl: Path, run: str) -> tuple[str, ...]:
    """Return the output of one invocation of a unit. `run` is the systemd invocation ID."""
    return _lines(journalctl, "--output=cat", f"_SYSTEMD_INVOCATION_ID={run}")


def last_run(journalctl: Path, unit: str) -> str:
    """Return the ID of the last invocation of `unit` that produced output, or an empty string if there is none."""
    ids = _lines(journalctl, "--output=cat", "--output-fields=_SYSTEMD_INVOCATION_ID", f"_SYSTEMD_UNIT={unit}")
    return ids[-1] if ids else ""


def _lines(journalctl: Path, *chosen: str, lines: int = LOG_LINES) -> tuple[str, ...]:
    command = [str(journalctl), "--no-pager", "--quiet", f"--lines={lines}", *chosen]
    done = run_command(command, variables=("DBUS_*", "SYSTEMD_*"), timeout=COMMAND_SECONDS)
    return tuple(done.stdout.splitlines())


def without_origin(line: str) -> str:
    """Strip the hostname and process name from a journal line, keeping the timestamp and message. A message may span
    several lines.
    """
    return _ORIGIN.sub(r"\1 ", line).lstrip()
