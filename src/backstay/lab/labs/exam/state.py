"""Sets up a healthy cluster that is missing the `production` namespace, and a backup from yesterday that contains it."""

import json
import secrets
import time

from backstay.lab.cluster import control_plane
from backstay.lab.cluster.scene import Scene
from backstay.lab.store_files import values_of

MARKER = "/registry/configmaps/default/exam-marker"


def build(scene: Scene) -> None:
    """Create the control-plane host, take a backup and then delete the `production` namespace."""
    control_plane.set_up(scene, "before")
    previous = control_plane.take_snapshot(scene, scene.path("opt/previous.db"))
    with scene.client() as client:
        for key in values_of(previous):
            if "/production" in key:
                client.kv.delete_range(key.encode())


def harm(scene: Scene) -> None:
    """Write a random marker to etcd so that grading can tell whether a snapshot was saved after the lab started."""
    marker = secrets.token_hex(8)
    body = {
        "kind": "ConfigMap",
        "apiVersion": "v1",
        "metadata": {"name": "exam-marker", "namespace": "default"},
        "data": {"is": marker},
    }
    with scene.client() as client:
        client.kv.put(MARKER.encode(), (json.dumps(body) + "\n").encode())
    scene.remember(
        previous=values_of(scene.path("opt/previous.db")),
        marker=marker,
        begun=time.time(),
        port=scene.settings.ports["client"],
    )
