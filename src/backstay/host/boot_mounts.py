"""Detects file systems that should be mounted at boot but are not currently mounted."""

from pathlib import Path

from backstay.durable.mounts import FSTAB, UNITS, is_mounted, points_of_units, read_mount_table
from backstay.host.interface import Host


def absent_disk(host: Host, directory: Path) -> Path | None:
    """Return a mount point at or above `directory` that should be mounted but is not, or None if there is none. The
    expected mounts are read from systemd units and `/etc/fstab`, ignoring `noauto` entries.
    """
    in_table = (entry.point for entry in read_mount_table(host.path(str(FSTAB))) if "noauto" not in entry.options)
    points = map(host.path, (*in_table, *points_of_units(host.path(str(UNITS)))))
    above = (point for point in points if point != host.root and directory.is_relative_to(point))
    return next((point for point in above if not is_mounted(point)), None)
