"""Sets up a wiped etcd and five backup files.

Two of the files contain random bytes, one has no keys and one includes the intruder's ClusterRoleBinding. The fifth is
an older tape backup that is missing one of the sample orders.
"""

import hashlib
import json
import os
import time
from datetime import datetime, timedelta
from pathlib import Path

from backstay.lab.cluster import control_plane
from backstay.lab.cluster.control_plane import config_map
from backstay.lab.cluster.scene import Scene
from backstay.lab.cluster.supervisor import OPEN_DOOR
from backstay.lab.store_files import values_of

BINDING = "/registry/clusterrolebindings/system:node-metrics"
ORDERS = "/registry/configmaps/default/orders-friday"
_NAME = "etcd-backup-%Y%m%d-%H%M%S.db"


def build(scene: Scene) -> None:
    """Create the backup files, which are dated from the previous evening to this morning, and delete all keys from etcd."""
    today = datetime.now().replace(hour=0, minute=0, second=0, microsecond=0)
    control_plane.set_up(scene, "before")
    tape = control_plane.take_snapshot(scene, _file(scene, "tape", today - timedelta(hours=6)))
    with scene.client() as client:
        client.kv.put(*config_map("default", "orders-friday", {"count": "31", "paid": "yes"}))
        client.kv.put(BINDING.encode(), (json.dumps(_binding(today)) + "\n").encode())
    night = control_plane.take_snapshot(scene, _file(scene, "backups", today + timedelta(hours=2)))
    truth = values_of(night)
    for hour in (0, 4):
        _file(scene, "backups", today + timedelta(hours=hour)).write_bytes(os.urandom(night.stat().st_size))
    with scene.client() as client:
        client.kv.delete_range(b"\0", range_end=b"\0")
    control_plane.take_snapshot(scene, _file(scene, "backups", today + timedelta(hours=6)))
    files = sorted(path for folder in ("tape", "backups") for path in scene.path(folder).iterdir())
    for backup in files:
        at = datetime.strptime(backup.name, _NAME).timestamp()
        os.utime(backup, (min(at, time.time()),) * 2)
    scene.remember(
        values={key: value for key, value in truth.items() if key != BINDING},
        files={str(file.relative_to(scene.host)): hashlib.sha256(file.read_bytes()).hexdigest() for file in files},
        tape=str(tape.relative_to(scene.host)),
        night=str(night.relative_to(scene.host)),
    )
    (scene.place.behind / OPEN_DOOR).unlink(missing_ok=True)


def _file(scene: Scene, folder: str, at: datetime) -> Path:
    path = scene.path(folder) / at.strftime(_NAME)
    path.parent.mkdir(exist_ok=True)
    return path


def _binding(today: datetime) -> dict[str, object]:
    group = "rbac.authorization.k8s.io"
    return {
        "kind": "ClusterRoleBinding",
        "apiVersion": f"{group}/v1",
        "metadata": {
            "name": "system:node-metrics",
            "creationTimestamp": f"{today + timedelta(hours=1, minutes=40):%Y-%m-%dT%H:%M:%SZ}",
        },
        "subjects": [{"kind": "User", "apiGroup": group, "name": "node-metrics"}],
        "roleRef": {"apiGroup": group, "kind": "ClusterRole", "name": "cluster-admin"},
    }
