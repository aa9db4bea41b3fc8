"""A control plane whose disk was wiped. A real etcd has bootstrapped a new cluster on it, and a real backup of the old
cluster still exists.

The API server uses the CA stored in the backup, so the backup is recognised as belonging to this installation.
"""

import lzma
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from backstay.doctor.probes.backups import PUBLISHED
from backstay.sources.open import open_direct
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import PKI, ControlPlane
from tests.support.samples.kubernetes_cases import ROOT

_END = b"-----END CERTIFICATE-----\n"


def kubernetes_backup(path: Path) -> Path:
    """Write a snapshot of a real Kubernetes cluster to `path`."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(lzma.decompress((ROOT / "k1.37.2/snapshot.db.xz").read_bytes()))
    return path


def authority_of(backup: Path) -> bytes:
    """Extract the API server's CA certificate from `backup`, in PEM format."""
    with open_direct(str(backup)) as source:
        published = source.get(PUBLISHED)
    assert published is not None
    _, head, rest = published.value.partition(b"-----BEGIN CERTIFICATE-----")
    return head + rest.partition(_END)[0] + _END


@contextmanager
def emptied_control_plane(root: Path, peer: Peer, backup: Path) -> Iterator[ControlPlane]:
    """Yield a running control plane under `root` whose /var/lib/etcd disk has been replaced with an empty one."""
    with ControlPlane(root, peer, starts=False) as plane:
        (plane.path(PKI) / "ca.crt").write_bytes(authority_of(kubernetes_backup(backup)))
        manifest = plane.manifests / "kube-apiserver.yaml"
        manifest.write_text(
            manifest.read_text().replace(
                "- kube-apiserver\n", f"- kube-apiserver\n    - --client-ca-file={PKI}/ca.crt\n", 1
            )
        )
        plane.kubelet.go_on()
        plane.wait_ready()
        yield plane
