"""Sets up a cluster with two Secrets that are stored unencrypted in etcd, which is the Kubernetes default."""

from backstay.lab.cluster import control_plane
from backstay.lab.cluster.scene import Scene

KEYS = ("/registry/secrets/default/db-password", "/registry/secrets/production/db-credentials")
PASSWORDS = (b"password123", b"s3cret-of-the-shop")


def build(scene: Scene) -> None:
    """Create the control-plane host and record the revisions of the Secrets, so that grading can check whether they
    have been compacted.
    """
    control_plane.set_up(scene, "before")
    with scene.client() as client:
        found = [client.kv.get(key.encode()) for key in KEYS]
    scene.remember(revisions=[stored.mod_revision for stored in found if stored is not None])
