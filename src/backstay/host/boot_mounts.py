"""Finds a disk that this host mounts at boot, but that is not mounted now."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from backstay.durable.mounts import FSTAB, is_mounted, read_mount_table
from backstay.host.interface import Host
from backstay.runtime import file_status


def absent_disk(host: Host, directory: Path) -> Path | None:
    """A mount point at or above `directory` that /etc/fstab or a unit names, and where nothing is mounted."""
    in_table = (entry.point for entry in read_mount_table(host.path(str(FSTAB))) if "noauto" not in entry.options)
    points = map(host.path, (*in_table, *_of_units(host.path("/etc/systemd/system"))))
    above = (point for point in points if point != host.root and directory.is_relative_to(point))
    return next((point for point in above if not is_mounted(point)), None)


def _of_units(units: Path) -> Iterator[str]:
    enabled = {path.name for path in file_status.glob(units, "*.*/*.mount")}
    for unit in sorted(file_status.glob(units, "*.mount")):
        with suppress(OSError):
            text = unit.read_text("utf-8", "replace")
            if unit.name in enabled or "[Install]" not in text:
                yield from re.findall(r"^Where=(.*\S)", text, re.MULTILINE)
