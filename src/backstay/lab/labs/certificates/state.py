"""Sets up the `certificates` lab, in which etcd's server certificate and the API server's client certificate expired
three days ago. The cluster has no other faults.
"""

from datetime import UTC, datetime, timedelta

from backstay.cluster.certificates.layout import API_SERVER, AUTHORITY, SERVER
from backstay.lab.cluster import control_plane
from backstay.lab.cluster.certificates import YEAR, renew
from backstay.lab.cluster.control_plane import PKI
from backstay.lab.cluster.scene import Scene
from backstay.lab.store_files import values_of

EXPIRED = (SERVER, API_SERVER)


def build(scene: Scene) -> None:
    """Create a control-plane host on which etcd and the API server reject each other's expired certificates."""
    control_plane.lay_out(scene, "before")
    ended = datetime.now(UTC) - timedelta(days=3, hours=1)
    for kind in EXPIRED:
        renew(kind, scene.path(PKI), begin=ended - YEAR, end=ended)
    scene.remember(
        values=values_of(scene.path(control_plane.DATA)),
        authority=AUTHORITY.certificate_in(scene.path(PKI)).read_text(),
    )
    control_plane.write_manifests(scene)
    scene.wait_for(
        lambda: scene.api_server_status() == 500, control_plane.READY_SECONDS, "the API server did not start"
    )
