"""Finds a disk that this host mounts at boot, but that is not mounted now."""

from pathlib import Path

from backstay.durable.mounts import FSTAB, UNITS, is_mounted, points_of_units, read_mount_table
from backstay.host.interface import Host


def absent_disk(host: Host, directory: Path) -> Path | None:
    """A mount point at or above `directory` that /etc/fstab or a unit names, and where nothing is mounted."""
    in_table = (entry.point for entry in read_mount_table(host.path(str(FSTAB))) if "noauto" not in entry.options)
    points = map(host.path, (*in_table, *points_of_units(host.path(str(UNITS)))))
    above = (point for point in points if point != host.root and directory.is_relative_to(point))
    return next((point for point in above if not is_mounted(point)), None)
