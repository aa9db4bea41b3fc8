"""etcd's quota in the flags of its Pod, as kubeadm and OpenShift store it."""

import json
from pathlib import Path

import pytest

from backstay.kube.objects import open_objects
from backstay.resolve.quota import quota_of
from backstay.sources import open_direct
from tests.support.backups.sample_repository import Cluster


@pytest.mark.parametrize(
    ("namespace", "container", "quota"),
    [
        ("kube-system", {"command": ["etcd", "--quota-backend-bytes=8589934592"]}, 8 << 30),
        ("kube-system", {"command": ["etcd", "--name=cp1"]}, 2 << 30),
        ("kube-system", {"command": ["etcd", "--quota-backend-bytes=-1"]}, 0),
        ("kube-system", {"command": ["etcd", "--quota-backend-bytes=much"]}, None),
        (
            "openshift-etcd",
            {
                "command": ["/bin/sh", "-c", "exec etcd --name=cp1"],
                "env": [{"name": "ETCD_QUOTA_BACKEND_BYTES", "value": "17179869184"}],
            },
            16 << 30,
        ),
        ("default", {"command": ["etcd", "--quota-backend-bytes=5"]}, None),
    ],
)
def test_the_quota_is_in_the_pod_of_etcd(
    tmp_path: Path, namespace: str, container: dict[str, object], quota: int | None
) -> None:
    pod = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "etcd-cp1", "namespace": namespace},
        "spec": {"containers": [{"name": "etcd", "image": "etcd:3.5.21-0", **container}]},
    }
    cluster = Cluster()
    cluster.put(f"/registry/pods/{namespace}/etcd-cp1".encode(), json.dumps(pod).encode())
    path = str(cluster.file(tmp_path / "backup.db"))
    with open_direct(path) as source, open_objects(source) as objects:
        assert quota_of(objects, path, {}) == quota
