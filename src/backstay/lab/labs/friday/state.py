"""Sets up a cluster in which a crash dump has filled the disk and etcd has crashed, leaving a corrupt database.

The disk is a small tmpfs. If the kernel does not allow an unprivileged user to mount it, etcd is given a low storage
quota instead.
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
    """Create the control-plane host, write the sample orders and take the 18:00 backup."""
    flags = () if has_disk(scene) else (_QUOTA_FLAG,)
    control_plane.set_up(scene, "before", *flags)
    with scene.client() as client:
        for number in range(ORDERS):
            client.kv.put(*config_map("production", f"order-{number:02}", {"paid": "yes", "sum": str(100 + number)}))
    control_plane.take_snapshot(scene, scene.path(BACKUP))


def harm(scene: Scene) -> None:
    """Fill the disk, kill etcd and corrupt its database."""
    disk = scene.path(DISK)
    if has_disk(scene):
        # Wait for etcd to preallocate its next WAL segment, which it does in the background.
        if scene.settings.engine == ETCD:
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
    with database.open("r+b") as file:  # Overwrite existing pages, because the full disk has no space for new ones.
        for page in range(2, 12):
            file.seek(page * _PAGE)
            file.write(b"\xde\xad" * 100)
    scene.remember(damaged=head_of(database))


def has_disk(scene: Scene) -> bool:
    """Check whether the lab has a dedicated disk mounted."""
    return os.path.ismount(scene.path(DISK))


def head_of(database: Path) -> str:
    """Return the SHA-256 of the database's first 12 pages, which identifies the corrupt file."""
    with database.open("rb") as file:
        return hashlib.sha256(file.read(12 * _PAGE)).hexdigest()


def free_share(disk: Path) -> float:
    """Return the fraction of a file system that is free."""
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
