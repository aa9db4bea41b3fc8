"""Sets up the `rotten` lab by deleting etcd's data and leaving four backups: one is truncated, one has a modified
character, one has no SHA-256 trailer and one is out of date.
"""

import hashlib
import os
import time

from backstay.lab.cluster import control_plane
from backstay.lab.cluster.control_plane import config_map
from backstay.lab.cluster.scene import Scene
from backstay.lab.state.directories import remove
from backstay.lab.store_files import values_of
from backstay.runtime import file_status

MONDAY, HALF, CHANGED, WHOLE = "backup/monday.db", "backup/18.db", "backup/12.db", "backup/06.db"
FILES = {MONDAY: 72.0, WHOLE: 12.0, CHANGED: 6.0, HALF: 0.5}
"""The age of each backup file, in hours."""
NAME, WRONG_NAME = b"postgres.production.svc", b"postgres.Production.svc"
_TRAILER_BYTES = 32


def build(scene: Scene) -> None:
    """Create the backup files, corrupt two of them, stop the control plane and delete etcd's data."""
    control_plane.set_up(scene, "before")
    control_plane.take_snapshot(scene, scene.path(MONDAY))
    with scene.client() as client:
        client.kv.put(*config_map("production", "orders-tuesday", {"count": "118"}))
    saved = control_plane.take_snapshot(scene, scene.path(WHOLE))
    truth = values_of(saved)
    whole = saved.read_bytes()
    saved.write_bytes(whole[:-_TRAILER_BYTES])
    scene.path(CHANGED).write_bytes(whole.replace(NAME, WRONG_NAME))
    scene.path(HALF).write_bytes(whole[: len(whole) // 2])
    for name, hours in FILES.items():
        at = time.time() - 3600 * hours
        os.utime(scene.path(name), (at, at))
    control_plane.put_aside(scene, scene.host)
    remove(scene.path(control_plane.DATA))
    scene.remember(values=truth, files={name: digest(scene, name) for name in FILES})


def digest(scene: Scene, name: str) -> str:
    """Return the SHA-256 of a file, or an empty string if the file does not exist."""
    path = scene.path(name)
    return hashlib.sha256(path.read_bytes()).hexdigest() if file_status.is_file(path) else ""
