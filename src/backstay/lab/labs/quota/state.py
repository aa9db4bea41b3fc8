"""Sets up the `quota` lab by writing 700 versions of one Event and restarting etcd with a lower quota, so that the next
write raises the NOSPACE alarm.
"""

from concurrent.futures import ThreadPoolExecutor

from backstay.errors import BackstayError
from backstay.lab.cluster import control_plane, manifests
from backstay.lab.cluster.scene import Scene, digests

STORM = "/registry/events/default/storm"
QUOTA_BYTES = 16 << 20
_VERSIONS, _VALUE_BYTES, _AT_ONCE = 700, 30_000, 8


def build(scene: Scene) -> None:
    """Create the control-plane host with etcd's default quota, which is large enough for the data that `harm` writes."""
    control_plane.set_up(scene, "after")


def harm(scene: Scene) -> None:
    """Write 700 versions of one Event, then lower etcd's quota."""
    with scene.client() as client:
        value = b"x" * _VALUE_BYTES
        with ThreadPoolExecutor(_AT_ONCE) as writers:
            list(writers.map(lambda _: client.kv.put(STORM.encode(), value), range(_VERSIONS)))
        scene.remember(values=digests(client), revision=client.kv.range(b"/registry/", limit=1).header.revision)
    flag = f"--quota-backend-bytes={QUOTA_BYTES}"
    control_plane.write_manifest(scene, manifests.ETCD, manifests.etcd_manifest(scene.settings.ports, flag))
    scene.wait_for(lambda: _is_full(scene), control_plane.READY_SECONDS, "the database did not reach its quota")


def _is_full(scene: Scene) -> bool:
    """Attempt a write and return whether etcd rejected it because the quota was exceeded."""
    try:
        with scene.client() as client:
            client.kv.put(STORM.encode(), b"x" * _VALUE_BYTES)
    except BackstayError as problem:
        return "space exceeded" in str(problem)
    return False
