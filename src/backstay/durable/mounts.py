"""Finds the mount of a file, and a disk or share that should be mounted above a path, but is not.

Without the second check, a new repository would be created on the system disk, below the empty mount point.
"""

import functools
import os
import re
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.errors.suggest import ROUTINE, suggest
from backstay.runtime import file_status

FSTAB = Path("/etc/fstab")
UNITS = Path("/etc/systemd/system")
_SHARES = ("nfs", "cifs", "smb", "ceph", "glusterfs", "fuse", "sshfs", "autofs")
_MOUNTED = Path("/proc/self/mountinfo")
_MOUNTS = Path("/proc/self/mounts")
_SERVER = re.compile(r"//(?P<smb>[^/]+)|(?:[^@/]+@)?(?P<nfs>[^/]+):")


class Mount(NamedTuple):
    """A mounted file system. `source_path` is the directory or file of it that is mounted."""

    device: int
    file_system: str
    source_path: str


class MountEntry(NamedTuple):
    """A line of /etc/fstab, or of the kernel's table in the same format."""

    source: str
    point: str
    file_system: str
    options: str

    @property
    def is_share(self) -> bool:
        return self.file_system.startswith(_SHARES)


def read_mount_table(table: Path) -> list[MountEntry]:
    """The entries, with mount points as the kernel writes them: `/mnt/nas/` is `/mnt/nas`. Empty if `table` is unreadable."""
    return [
        MountEntry(_plain(row[0]), os.path.normpath(_plain(row[1])), row[2], "".join(row[3:4])) for row in _rows(table)
    ]


def mount_of(target: Path | int) -> Mount | None:
    """The mount of a path or a file descriptor; None if unknown. Unlike `stat`, it gives all subvolumes of btrfs one device."""
    if not hasattr(os, "O_PATH"):
        return None
    try:
        descriptor = os.open(target if isinstance(target, Path) else f"/proc/self/fd/{target}", os.O_PATH)
    except OSError:
        return None
    try:
        words = Path(f"/proc/self/fdinfo/{descriptor}").read_text("ascii").split()
        return _mounts(int(time.monotonic())).get(words[words.index("mnt_id:") + 1])
    except OSError, ValueError:
        return None
    finally:
        os.close(descriptor)


@functools.lru_cache(maxsize=1)
def _mounts(_second: int) -> dict[str, Mount]:
    """The mounts by their ids. A node has thousands, so they are read at most once a second."""
    return {
        row[0]: Mount(
            device=os.makedev(*map(int, row[2].split(":"))),
            file_system=row[row.index("-") + 1],
            source_path=_plain(row[3]),
        )
        for row in _rows(_MOUNTED)
    }


def mounted_devices() -> dict[str, int]:
    """The device of each mount point; empty if unknown. No mount is touched."""
    return {_plain(row[4]): os.makedev(*map(int, row[2].split(":"))) for row in _rows(_MOUNTED)}


def points_of_units(units: Path) -> Iterator[str]:
    """Yield the mount points of the systemd mount units in the directory `units`, except the disabled ones."""
    enabled = {path.stem for kind in ("mount", "automount") for path in file_status.glob(units, f"*.*/*.{kind}")}
    for unit in sorted(file_status.glob(units, "*.mount")):
        with suppress(OSError):
            text = unit.read_text("utf-8", "replace")
            if unit.stem in enabled or "[Install]" not in text:
                yield from map(os.path.normpath, re.findall(r"^Where=(.*\S)", text, re.MULTILINE))


def unmounted(path: str | Path, table: Path = FSTAB, units: Path = UNITS) -> str:
    """Return the mount point at or above `path` that `table` or a unit configures, if nothing is mounted there; otherwise empty."""
    points = {*(entry.point for entry in read_mount_table(table)), *points_of_units(units)}
    absolute = Path(os.path.abspath(path))
    above = next((str(ancestor) for ancestor in (absolute, *absolute.parents) if str(ancestor) in points), "/")
    return "" if above == "/" or is_mounted(above) else above


def require_mounted(path: str | Path, consequence: str = "the backup would be stored") -> None:
    """Raise `StorageAbsent` if /etc/fstab or a unit has a disk or share for `path` that is not mounted."""
    if point := unmounted(path) or unmounted(os.path.realpath(path)):
        why, step = not_mounted(point)
        raise errors.StorageAbsent(
            f"`{point}` is not mounted, so {consequence} on the system disk", where=str(path), why=why, next_step=step
        )


def not_mounted(point: str) -> tuple[str, str]:
    """The reason and the next step for a mount point at which nothing is mounted."""
    if point in points_of_units(UNITS):
        start = suggest(ROUTINE, "systemctl start {}", point)
        return f"a systemd unit defines a mount at `{point}`, but it is not mounted", f"mount it first: `{start}`"
    why = f"`{point}` is listed in /etc/fstab but is not mounted"
    return why, f"mount it first: `{suggest(ROUTINE, 'mount {}', point)}`"


def share_mount_points(table: Path = FSTAB) -> frozenset[str]:
    """Where network shares are or should be mounted. None of them is touched, because a dead one would not answer."""
    entries = (*read_mount_table(table), *read_mount_table(_MOUNTS))
    return frozenset(entry.point for entry in entries if entry.is_share or "automount" in entry.options)


def share_server(path: str | Path, table: Path = _MOUNTS) -> str:
    """The server of the network share that has `path`; empty for a disk of this host. The share is not touched."""
    sources = {Path(entry.point): entry.source if entry.is_share else "" for entry in read_mount_table(table)}
    absolute = Path(os.path.abspath(path))
    source = next((sources[ancestor] for ancestor in (absolute, *absolute.parents) if ancestor in sources), "")
    found = _SERVER.match(source)
    return (found["smb"] or found["nfs"]) if found else ""


def _rows(table: Path) -> list[list[str]]:
    try:
        lines = os.fsdecode(table.read_bytes()).splitlines()
    except OSError:
        return []
    rows = [line.split() for line in lines if not line.lstrip().startswith("#")]
    return [row for row in rows if len(row) > 2]


def is_mounted(point: str | Path) -> bool:
    """Whether something is mounted at `point`. `os.path.ismount` misses links, and directories bound from the same disk."""
    try:
        rows = _MOUNTED.read_text("utf-8", "replace").splitlines()
    except OSError:
        return os.path.ismount(point)
    return os.path.realpath(point) in {_plain(row.split()[4]) for row in rows}


def _plain(field: str) -> str:
    """A path from a table of mounts, in which blanks are written as `\\040`."""
    return re.sub(r"\\([0-7]{3})", lambda found: chr(int(found[1], 8)), field)
