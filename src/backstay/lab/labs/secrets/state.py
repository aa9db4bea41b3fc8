"""The default of every cluster: two Secrets, as plain in etcd as every other object."""

from backstay.lab.cluster import control_plane
from backstay.lab.cluster.scene import Scene

KEYS = ("/registry/secrets/default/db-password", "/registry/secrets/production/db-credentials")
PASSWORDS = (b"password123", b"s3cret-of-the-shop")


def build(scene: Scene) -> None:
    """Create the server, and record the revisions, to check later whether the history is gone."""
    control_plane.set_up(scene, "before")
    with scene.client() as client:
        found = [client.kv.get(key.encode()) for key in KEYS]
    scene.remember(revisions=[stored.mod_revision for stored in found if stored is not None])
