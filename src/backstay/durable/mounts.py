"""Look up the mount that contains a file, and detect a disk or network share that is configured but not mounted.

Without this check, a new repository would be created on the system disk, under the empty mount point.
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
    """A mounted file system. `source_path` is the directory or file within that file system that is mounted."""

    device: int
    file_system: str
    source_path: str


class MountEntry(NamedTuple):
    """An entry in /etc/fstab or in the kernel's mount table, which has the same format."""

    source: str
    point: str
    file_system: str
    options: str

    @property
    def is_share(self) -> bool:
        return self.file_system.startswith(_SHARES)


def read_mount_table(table: Path) -> list[MountEntry]:
    """Parse a mount table, or return an empty list if it is unreadable. Mount points are normalised, so `/mnt/nas/`
    becomes `/mnt/nas`.
    """
    return [
        MountEntry(_plain(row[0]), os.path.normpath(_plain(row[1])), row[2], "".join(row[3:4])) for row in _rows(table)
    ]


def mount_of(target: Path | int) -> Mount | None:
    """Return the mount that contains a path or file descriptor, or `None` if unknown. Unlike `stat`, this reports the
    same device for all btrfs subvolumes.
    """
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
    """Return the mounts keyed by mount ID. The result is cached for a second because a node can have thousands of mounts."""
    return {
        row[0]: Mount(
            device=os.makedev(*map(int, row[2].split(":"))),
            file_system=row[row.index("-") + 1],
            source_path=_plain(row[3]),
        )
        for row in _rows(_MOUNTED)
    }


def mounted_devices() -> dict[str, int]:
    """Return the device number of each mount point, or an empty dict if unknown. The mounts themselves are not accessed."""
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
    """Return the mount point at or above `path` if it is configured in `table` or a systemd unit but is not mounted.
    Otherwise, return an empty string.
    """
    points = {*(entry.point for entry in read_mount_table(table)), *points_of_units(units)}
    absolute = Path(os.path.abspath(path))
    above = next((str(ancestor) for ancestor in (absolute, *absolute.parents) if str(ancestor) in points), "/")
    return "" if above == "/" or is_mounted(above) else above


def require_mounted(path: str | Path, consequence: str = "the backup would be stored") -> None:
    """Raise `StorageAbsent` if `path` is on a disk or network share that is configured in /etc/fstab or a systemd unit
    but is not mounted.
    """
    if point := unmounted(path) or unmounted(os.path.realpath(path)):
        why, step = not_mounted(point)
        raise errors.StorageAbsent(
            f"`{point}` is not mounted, so {consequence} on the system disk", where=str(path), why=why, next_step=step
        )


def not_mounted(point: str) -> tuple[str, str]:
    """Return the explanation and the remedy for a mount point that is not mounted."""
    if point in points_of_units(UNITS):
        start = suggest(ROUTINE, "systemctl start {}", point)
        return f"a systemd unit defines a mount at `{point}`, but it is not mounted", f"mount it first: `{start}`"
    why = f"`{point}` is listed in /etc/fstab but is not mounted"
    return why, f"mount it first: `{suggest(ROUTINE, 'mount {}', point)}`"


def share_mount_points(table: Path = FSTAB) -> frozenset[str]:
    """Return the current and /etc/fstab mount points of network shares and automounts. The shares are not accessed,
    because an unreachable one would hang.
    """
    entries = (*read_mount_table(table), *read_mount_table(_MOUNTS))
    return frozenset(entry.point for entry in entries if entry.is_share or "automount" in entry.options)


def share_server(path: str | Path, table: Path = _MOUNTS) -> str:
    """Return the server of the network share that contains `path`, or an empty string for a local disk. The share is
    not accessed.
    """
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
    """Check whether `point` is a mount point. Unlike `os.path.ismount`, this handles symlinks and bind mounts from the
    same device.
    """
    try:
        rows = _MOUNTED.read_text("utf-8", "replace").splitlines()
    except OSError:
        return os.path.ismount(point)
    return os.path.realpath(point) in {_plain(row.split()[4]) for row in rows}


def _plain(field: str) -> str:
    r"""Decode the octal escapes in a mount table field, such as `\040` for a space."""
    return re.sub(r"\\([0-7]{3})", lambda found: chr(int(found[1], 8)), field)
