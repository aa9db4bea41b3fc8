"""Finds a disk or share that should be mounted above a path, but is not.

Without this check, a new repository would be created on the system disk, below the empty mount point.
"""

from __future__ import annotations

import os
import re
from pathlib import Path

FSTAB = Path("/etc/fstab")
_SHARES = ("nfs", "cifs", "smb", "ceph", "glusterfs", "fuse", "sshfs", "autofs")
_MOUNTED = Path("/proc/self/mountinfo")
_MOUNTS = Path("/proc/self/mounts")
_SERVER = re.compile(r"//(?P<smb>[^/]+)|(?:[^@/]+@)?(?P<nfs>[^/]+):")


def unmounted(path: str | Path, table: Path = FSTAB) -> str:
    """The mount point above `path`, or `path` itself, that `table` lists and at which nothing is mounted; otherwise empty."""
    points = {_plain(row[1]) for row in _rows(table)}
    absolute = Path(os.path.abspath(path))
    above = next((str(ancestor) for ancestor in (absolute, *absolute.parents) if str(ancestor) in points), "/")
    return "" if above == "/" or _is_mounted(above) else above


def share_mount_points(table: Path = FSTAB) -> frozenset[str]:
    """Where network shares are or should be mounted. None of them is touched, because a dead one would not answer."""
    rows = (*_rows(table), *_rows(_MOUNTS))
    return frozenset(_plain(row[1]) for row in rows if row[2].startswith(_SHARES) or "automount" in " ".join(row[3:]))


def share_server(path: str | Path, table: Path = _MOUNTS) -> str:
    """The server of the network share that has `path`; empty for a disk of this host. The share is not touched."""
    sources = {Path(_plain(row[1])): row[0] if row[2].startswith(_SHARES) else "" for row in _rows(table)}
    absolute = Path(os.path.abspath(path))
    source = next((sources[ancestor] for ancestor in (absolute, *absolute.parents) if ancestor in sources), "")
    found = _SERVER.match(source)
    return (found["smb"] or found["nfs"]) if found else ""


def _rows(table: Path) -> list[list[str]]:
    try:
        lines = table.read_text("utf-8", "replace").splitlines()
    except OSError:
        return []
    rows = [line.split() for line in lines if not line.lstrip().startswith("#")]
    return [row for row in rows if len(row) > 2]


def _is_mounted(point: str) -> bool:
    """Whether something is mounted at `point`. `os.path.ismount` misses links, and directories bound from the same disk."""
    try:
        rows = _MOUNTED.read_text("utf-8", "replace").splitlines()
    except OSError:
        return os.path.ismount(point)
    return os.path.realpath(point) in {_plain(row.split()[4]) for row in rows}


def _plain(field: str) -> str:
    """A path from a table of mounts, in which blanks are written as `\\040`."""
    return re.sub(r"\\([0-7]{3})", lambda found: chr(int(found[1], 8)), field)
