"""Creates a cluster whose etcd has died: a crash dump filled the disk, and etcd left a damaged database.

The disk is a small file system in memory. If the kernel does not let an ordinary user mount it, etcd gets a low quota instead.
"""

import hashlib
import os
import signal
from pathlib import Path

from backstay.errors import BackstayError
from backstay.lab.cluster import control_plane
from backstay.lab.cluster.control_plane import DATA, config_map
from backstay.lab.cluster.launcher import wait_for
from backstay.lab.cluster.scene import Scene
from backstay.lab.cluster.settings import ETCD
from backstay.lab.isolation import process_marks
from backstay.runtime import file_status

DISK_MEBIBYTES = 512
DISK, DUMP = "var/lib", "var/lib/crash-dump.core"
BACKUP = "backup/etcd-backup-1800.db"
ORDERS = 60
_LEFT_BYTES = 6 << 20
_QUOTA_FLAG = "--quota-backend-bytes=8388608"
_VALUE = b"x" * 100_000
_PAGE = 4096
_RESERVED_SECONDS = 10.0


def build(scene: Scene) -> None:
    """Create the server and its orders, and save them at 18:00."""
    flags = () if has_disk(scene) else (_QUOTA_FLAG,)
    control_plane.set_up(scene, "before", *flags)
    with scene.client() as client:
        for number in range(ORDERS):
            client.kv.put(*config_map("production", f"order-{number:02}", {"paid": "yes", "sum": str(100 + number)}))
    control_plane.take_snapshot(scene, scene.path(BACKUP))


def harm(scene: Scene) -> None:
    """Fill the disk until etcd dies."""
    disk = scene.path(DISK)
    if has_disk(scene):
        if scene.settings.engine == ETCD:  # etcd reserves its next log segment in the background
            wait_for(lambda: any(file_status.glob(scene.path(DATA), "member/wal/*.tmp")), _RESERVED_SECONDS)
        with scene.path(DUMP).open("wb") as dump:
            os.posix_fallocate(dump.fileno(), 0, _free(disk) - _LEFT_BYTES)
    else:
        scene.path(DUMP).write_bytes(b"\0" * _LEFT_BYTES)
    _write_until_refused(scene)
    container = scene.running("etcd")
    if container is not None:
        process_marks.signal_marked(container.pid, scene.settings.mark, signal.SIGKILL)
    database = scene.path(DATA) / "member/snap/db"
    with database.open("r+b") as file:  # pages that exist already, because a full disk has no space for new ones
        for page in range(2, 12):
            file.seek(page * _PAGE)
            file.write(b"\xde\xad" * 100)
    scene.remember(damaged=head_of(database))


def has_disk(scene: Scene) -> bool:
    """Whether the lab has a disk of its own."""
    return os.path.ismount(scene.path(DISK))


def head_of(database: Path) -> str:
    """A hash that identifies the damaged database."""
    with database.open("rb") as file:
        return hashlib.sha256(file.read(12 * _PAGE)).hexdigest()


def free_share(disk: Path) -> float:
    """The free share of a file system."""
    status = os.statvfs(disk)
    return status.f_bavail / status.f_blocks


def _free(disk: Path) -> int:
    status = os.statvfs(disk)
    return status.f_bavail * status.f_frsize


def _write_until_refused(scene: Scene) -> None:
    with scene.client() as client:
        for number in range(1000):
            try:
                client.kv.put(f"/registry/events/default/{number:05}".encode(), _VALUE)
            except BackstayError:
                return
