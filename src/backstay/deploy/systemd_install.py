"""Installs the units of `systemd_units` on this host, makes the first backup with them, and starts their timers.

The first backup runs in the unit and not in the shell of the user. So it also proves what only the later backups need: the
variables for the storages, the paths that the unit may write to, and the key that signs backups.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

from backstay import errors
from backstay.durable import Disk, write_durable
from backstay.host.systemd import Systemd

UNITS = "etc/systemd/system"
"""The directory for the units of an administrator, below the root of the host."""
_MODE = 0o644
_SHOWN = 12
"""The error shows so many lines of the failed backup."""


def install(units: Mapping[str, str], directory: Path, disk: Disk) -> None:
    """Write the unit files. Raises `TARGET_EXISTS` before it writes the first one if an existing file has another text."""
    others = [directory / name for name, text in units.items() if _differs(directory / name, text)]
    if others:
        raise errors.TARGET_EXISTS.error(
            f"{len(others)} of these units exist, with another text",
            where=", ".join(map(str, others)),
            next_step="to replace them, move these files out of the directory, and run this command again; "
            "the new units do not have the changes that somebody made in them",
        )
    directory.mkdir(parents=True, exist_ok=True)
    for name, text in units.items():
        if not (directory / name).exists():
            write_durable(disk, directory / name, text.encode(), mode=_MODE)


def _differs(path: Path, text: str) -> bool:
    return path.exists() and path.read_text(encoding="utf-8", errors="replace") != text


def start(service: str, enabled: Sequence[str], systemd: Systemd) -> tuple[str, ...]:
    """Run `service` once, and enable the units in `enabled`. Returns what the first backup printed.

    Raises `HOST_REFUSED`, and `FIRST_BACKUP_FAILED` after the units were enabled: their timer tries again.
    """
    systemd.reload()
    failure = None
    try:
        systemd.start(service)
    except errors.BackstayError as problem:
        failure = problem
    printed = systemd.output(service)
    systemd.enable(enabled)
    if failure is not None:
        raise errors.FIRST_BACKUP_FAILED.error(
            "the units are installed, but the first backup failed",
            where=service,
            why="\n".join(printed[-_SHOWN:]) or failure.why,
        ) from failure
    return printed
