"""Finds a disk that this host should mount at etcd's data, but has not mounted. Called by `start`.

/etc/fstab                               most hosts
/etc/systemd/system/var-lib-etcd.mount   Flatcar and others, whose disks have units
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

from backstay.host import Host

_UNITS = "/etc/systemd/system"


def unmounted(host: Host, data_dir: Path) -> Path | None:
    """A mount point at or above the data directory where nothing is mounted; None if there is none."""
    wanted = (host.path(mount_point) for mount_point in (*_in_fstab(host.root), *_in_units(host.root)))
    above = (mount_point for mount_point in wanted if mount_point != host.root and data_dir.is_relative_to(mount_point))
    return next((mount_point for mount_point in above if not os.path.ismount(mount_point)), None)


def has_unit(root: Path, mount_point: Path) -> bool:
    """Whether a unit mounts the disk at `mount_point`, and not /etc/fstab."""
    mount_points = (root / entry.lstrip("/") for entry in _in_fstab(root))
    return mount_point not in mount_points


def _in_fstab(root: Path) -> Iterator[str]:
    rows = (line.split() for line in _lines(root / "etc/fstab"))
    return (row[1] for row in rows if len(row) > 3 and row[0][0] != "#" and "noauto" not in row[3])


def _in_units(root: Path) -> Iterator[str]:
    folder = root / _UNITS.lstrip("/")
    enabled = {path.name for path in folder.glob("*.*/*.mount")}  # in *.wants and *.requires
    for unit in sorted(folder.glob("*.mount")):
        lines = _lines(unit) if unit.is_file() else []  # a masked unit is a link to /dev/null
        if unit.name in enabled or "[Install]" not in lines:  # if not, somebody has disabled it
            yield from (line.partition("=")[2].strip() for line in lines if line.startswith("Where="))


def _lines(path: Path) -> list[str]:
    try:
        return path.read_text(encoding="utf-8").splitlines()
    except (OSError, ValueError):
        return []
