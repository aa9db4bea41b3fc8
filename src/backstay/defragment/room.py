"""Disk space checks for defragmentation. etcd writes a temporary copy of its database and may exit if that fills the disk."""

import socket
from pathlib import Path

from backstay import errors
from backstay.defragment.plan import Turn
from backstay.defragment.rules import DiskSpace
from backstay.durable import require_room
from backstay.etcd.client import Client
from backstay.etcd.connection_options import Endpoint
from backstay.host import procfs
from backstay.host.discovery import discover

_PROC = Path("/proc")
_DATABASE = "/member/snap/db"
_EVERY_ADDRESS = ("0.0.0.0", "::")


def require_room_for_copy(member: Client, root: Path) -> None:
    """Raise `TargetFull` if `member` runs on this host and does not have enough disk space for a copy of its database.

    The check is skipped for remote members, whose disks cannot be inspected, and while a NOSPACE alarm is active.
    """
    (endpoint,) = member.options.endpoints
    if (directory := local_directory(endpoint, root)) is None:
        return
    status = member.maintenance.status()
    if any("NOSPACE" in alarm for alarm in status.errors):
        return  # Writes are already failing, and defragmentation is the remedy.
    what = f"the temporary database copy of the member at {endpoint}"
    require_room(directory, status.database_in_use_bytes, what, next_step="free up space on this disk first")


def disk_space(turn: Turn, root: Path) -> DiskSpace:
    """Check whether a member's disk has enough space for a copy of its database. This can be determined only for
    members on this host.
    """
    if (directory := local_directory(turn.endpoint, root)) is None:
        return DiskSpace.UNKNOWN
    try:
        free = require_room(directory, turn.in_use, f"the temporary database copy of {turn.name}")
    except errors.TargetFull:
        return DiskSpace.LACKING
    except OSError:
        return DiskSpace.UNKNOWN
    return DiskSpace.UNKNOWN if free is None else DiskSpace.ENOUGH


def local_directory(endpoint: Endpoint, root: Path) -> Path | None:
    """Return a directory on the disk of the member at `endpoint`, or None if none is found on this host."""
    return _directory_of_listener(endpoint) or _configured_directory(endpoint, root)


def _configured_directory(endpoint: Endpoint, root: Path) -> Path | None:
    host = discover(root, endpoints=(str(endpoint),))
    return host.chosen.data_dir if host.is_selected and host.chosen is not None else None


def _directory_of_listener(endpoint: Endpoint) -> Path | None:
    """Find the directory of the database that is held open by the process listening on `endpoint`. This also works for
    an etcd that was started manually.
    """
    try:
        named = {str(found[4][0]) for found in socket.getaddrinfo(endpoint.host, endpoint.port)}
        if not named.isdisjoint(procfs.addresses(_PROC)):
            named.update(_EVERY_ADDRESS)
        listeners = [
            row
            for row in procfs.sockets(_PROC)
            if row.state == procfs.LISTEN and row.local_port == endpoint.port and row.local_address in named
        ]
        owner = procfs.socket_owners(_PROC).get(listeners[0].inode) if listeners else None
        if owner is None:
            return None
        for link, name in procfs.descriptors(_PROC, owner):
            # A path inside a container may refer to a different file on the host.
            if name.endswith(_DATABASE) and Path(name).samefile(link):
                return Path(name).parent
    except OSError:
        return None
    return None
