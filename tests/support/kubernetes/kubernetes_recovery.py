"""Helpers that create Kubernetes objects before and after a backup and check them after a recovery."""

import base64
import os

from tests.support.harness import peers
from tests.support.kubernetes.kubernetes_api import KubernetesApi

VERSIONS = [version for version in peers.VERSIONS if not version.startswith("3.4.") and version != "3.5.1"]
SHOP = "/api/v1/namespaces/shop"
CONFIGMAPS = f"{SHOP}/configmaps"
DEPLOYMENTS = "/apis/apps/v1/namespaces/shop/deployments"
LARGE_BYTES = 128 << 10  # 800 such objects total 100 MiB.


def fill(api: KubernetesApi, large_objects: int) -> None:
    """Create a namespace with a ConfigMap, a Secret, a Deployment and `large_objects` large ConfigMaps."""
    api.create("/api/v1/namespaces", {"metadata": {"name": "shop"}})
    api.create(CONFIGMAPS, {"metadata": {"name": "prices"}, "data": {"tea": "3"}})
    api.create(f"{SHOP}/secrets", {"metadata": {"name": "till"}, "data": {"code": base64.b64encode(b"1234").decode()}})
    labels = {"app": "web"}
    container = {"name": "web", "image": "registry.invalid/web:1"}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
    spec = {"replicas": 3, "selector": {"matchLabels": labels}, "template": template}
    api.create(DEPLOYMENTS, {"metadata": {"name": "web"}, "spec": spec})
    for number in range(large_objects):
        text = base64.b64encode(os.urandom(LARGE_BYTES * 3 // 4)).decode()
        api.create(CONFIGMAPS, {"metadata": {"name": f"large-{number:04}"}, "data": {"text": text}})


def change_after_backup(api: KubernetesApi) -> None:
    """Create one object and delete another. A recovery from the earlier backup reverts both changes."""
    api.create(CONFIGMAPS, {"metadata": {"name": "late"}})
    api.delete(f"{SHOP}/secrets/till")


def check_objects(api: KubernetesApi, large_objects: int) -> None:
    """Assert that the backed-up objects exist with their original content and that later changes are absent."""
    assert api.read(f"{CONFIGMAPS}/prices")["data"] == {"tea": "3"}
    assert base64.b64decode(api.read(f"{SHOP}/secrets/till")["data"]["code"]) == b"1234"
    assert api.read(f"{DEPLOYMENTS}/web")["spec"]["replicas"] == 3
    assert api.status_of(f"{CONFIGMAPS}/late") == 404
    names = [each["metadata"]["name"] for each in api.read(CONFIGMAPS)["items"]]
    assert sum(name.startswith("large-") for name in names) == large_objects
