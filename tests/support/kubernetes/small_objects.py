"""Sample volumes, PVCs and workloads for the `kube restore` tests that use `small_cluster`."""

import json
from typing import Any

import pytest

from tests.support.kubernetes.small_cluster import SNAPSHOT_GROUP, Json, made

RBAC = "rbac.authorization.k8s.io/v1"
OTHER_ROOT = made("Namespace", "kube-system", metadata={"uid": "of-another-cluster"})
HOLDER = {"namespace": "shop", "name": "data"}


def volume(name: str = "disk", handle: str = "old", policy: str = "Retain", **spec: Any) -> Json:
    spec = {
        "csi": {"volumeHandle": handle},
        "persistentVolumeReclaimPolicy": policy,
        "storageClassName": "slow",
        **spec,
    }
    return made("PersistentVolume", name, spec=spec, metadata={"uid": f"{name}-{handle}"})


def claim(**spec: Any) -> Json:
    return made("PersistentVolumeClaim", "data", spec={"volumeName": "disk", "storageClassName": "slow", **spec})


def workload(kind: str, pod: Json, **spec: Any) -> Json:
    template = {"spec": {"containers": [{"name": "main"}], **pod}}
    return made(kind, "db", "apps/v1", spec={"template": template, **spec}, metadata={"labels": {"release": "orders"}})


def content(policy: str = "Retain", **source: str) -> Json:
    holder = {"namespace": "shop", "name": "nightly", "uid": "old-VolumeSnapshot-nightly"}
    spec = {"deletionPolicy": policy, "source": source or {"volumeHandle": "old"}, "volumeSnapshotRef": holder}
    return made(
        "VolumeSnapshotContent", "content", f"{SNAPSHOT_GROUP}/v1", spec=spec, status={"snapshotHandle": "monday"}
    )


def entry(capsys: pytest.CaptureFixture[str], name: str) -> Json:
    return next(each for each in json.loads(capsys.readouterr().out)["objects"] if each["name"] == name)
