"""Set up the standard lab environment: a kubeadm-style control plane whose etcd contains the course's sample cluster."""

import hashlib
import json
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Literal

from backstay.durable import LocalDisk
from backstay.lab.cluster import manifests
from backstay.lab.cluster.certificates import make_certificates, make_judges_key
from backstay.lab.cluster.kubelet import RUNNING
from backstay.lab.cluster.scene import Scene, read_containers
from backstay.lab.course import read_snapshot
from backstay.snapshot import restore as snapshot_restore
from backstay.snapshot.restore import Changes, Target
from backstay.snapshot.restore.members import DEFAULT_PEER_URLS
from backstay.telemetry import SilentProgress

READY_SECONDS = 60.0
PKI = "etc/kubernetes/pki"
DATA = "var/lib/etcd"

State = Literal["before", "after"]


def set_up(scene: Scene, state: State, *etcd_flags: str) -> None:
    """Create the certificates, etcd data and static pod manifests, and wait until the API server is ready."""
    lay_out(scene, state)
    start(scene, *etcd_flags)


def lay_out(scene: Scene, state: State) -> None:
    """Create the certificates and etcd data, but not the manifests, so that the control plane does not start yet."""
    make_certificates(scene.path(PKI))
    make_judges_key(scene.path(PKI), scene.place.behind / "keys")
    packaged = scene.place.behind / "state.db"
    packaged.write_bytes(read_snapshot(state))
    restore(packaged, scene.path(DATA), f"https://127.0.0.1:{scene.settings.ports['peer']}")
    packaged.unlink()


def start(scene: Scene, *etcd_flags: str) -> None:
    """Write the static pod manifests and wait until the API server is ready."""
    write_manifests(scene, *etcd_flags)
    scene.wait_for(lambda: scene.api_server_status() == 200, READY_SECONDS, "the API server did not become ready")


def write_manifests(scene: Scene, *etcd_flags: str) -> None:
    """Write the etcd and API server manifests, each atomically."""
    scene.manifests.mkdir(parents=True, exist_ok=True)
    write_manifest(scene, manifests.ETCD, manifests.etcd_manifest(scene.settings.ports, *etcd_flags))
    write_manifest(scene, manifests.API_SERVER, manifests.api_server_manifest(scene.settings.ports))


def write_manifest(scene: Scene, name: str, text: str) -> None:
    """Write one manifest atomically, because the kubelet may read it at any time."""
    partial = scene.manifests / f".{name}.new"
    partial.write_text(text)
    partial.chmod(0o600)
    partial.replace(scene.manifests / f"{name}.yaml")


def save_state(path: Path, state: State) -> Path:
    """Write the course's sample cluster to a snapshot file that etcd 3.4 and later can restore.

    The bundled snapshot records that it was saved by etcd 3.7, so older servers reject it. Rebuilding the database with
    backstay removes that version.
    """
    path.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=path.parent) as directory:
        packaged, rebuilt = Path(directory) / "packaged.db", Path(directory) / "data"
        packaged.write_bytes(read_snapshot(state))
        restore(packaged, rebuilt, DEFAULT_PEER_URLS)
        content = (rebuilt / "member/snap/db").read_bytes()
    path.write_bytes(content + hashlib.sha256(content).digest())
    path.chmod(0o600)
    return path


def restore(snapshot: Path, target: Path, peer: str) -> None:
    """Restore a snapshot to a data directory for a member with the peer URL `peer`, without bumping the revision."""
    cluster = snapshot_restore.new_cluster(f"{manifests.MEMBER_NAME}={peer}")
    targets = (Target(manifests.MEMBER_NAME, target),)
    target.parent.mkdir(parents=True, exist_ok=True)
    with snapshot_restore.open_source(snapshot, skip_hash_check=False) as store:
        facts = snapshot_restore.examine(store, skip_hash_check=False, progress=SilentProgress())
        plan = snapshot_restore.make_plan(facts, Changes(keep_revision=True), cluster, targets)
        snapshot_restore.restore(store, plan, cluster, targets, disk=LocalDisk(), progress=SilentProgress())


def take_snapshot(scene: Scene, path: Path) -> Path:
    """Save a snapshot of the running etcd, as `etcdctl snapshot save` does."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with scene.client() as client, client.maintenance.snapshot() as chunks, path.open("wb") as file:
        for chunk in chunks:
            file.write(chunk.blob)
    path.chmod(0o600)
    return path


def put_aside(scene: Scene, directory: Path) -> None:
    """Move the static pod manifests to `directory` and wait for the control plane to stop."""
    for name in (manifests.API_SERVER, manifests.ETCD):
        (scene.manifests / f"{name}.yaml").rename(directory / f"{name}.yaml")
    scene.wait_for(lambda: not _runs(scene), READY_SECONDS, "the control plane did not stop")


def _runs(scene: Scene) -> bool:
    return any(container.state == RUNNING for container in read_containers(scene.behind))


def config_map(namespace: str, name: str, data: Mapping[str, str]) -> tuple[bytes, bytes]:
    """Return the etcd key and value for a ConfigMap."""
    body = {
        "kind": "ConfigMap",
        "apiVersion": "v1",
        "metadata": {"name": name, "namespace": namespace},
        "data": dict(data),
    }
    return f"/registry/configmaps/{namespace}/{name}".encode(), (json.dumps(body) + "\n").encode()
