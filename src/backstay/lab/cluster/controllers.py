"""Simulated Kubernetes controllers for the lab API server. They create an object's dependents once, when the object is created."""

import uuid
from collections.abc import Iterator

from backstay.kube.objects import Choice
from backstay.kube.safe_access import mapping, text
from backstay.kube.values import JsonObject
from backstay.lab.cluster.object_store import ObjectStore


def create_children(store: ObjectStore, parent: JsonObject) -> None:
    """Create the dependents of a new object. If a dependent with the same name already exists, it is updated instead."""
    is_namespace = parent["kind"] == "Namespace"
    for child in _children(store, parent):
        store.apply(child, text(parent, "metadata", "name" if is_namespace else "namespace"))


def _children(store: ObjectStore, parent: JsonObject) -> Iterator[JsonObject]:
    kind, name, spec = parent["kind"], text(parent, "metadata", "name"), mapping(parent, "spec")
    if kind == "Namespace":
        yield {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "default"}}
        yield {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "kube-root-ca.crt"}}
    elif kind == "Service" and spec.get("selector"):
        yield {"apiVersion": "v1", "kind": "Endpoints", "metadata": {"name": name}}
        labels = {
            "kubernetes.io/service-name": name,
            "endpointslice.kubernetes.io/managed-by": "endpointslice-controller.k8s.io",
        }
        metadata = {**_child_of(parent), "labels": labels}
        yield {
            "apiVersion": "discovery.k8s.io/v1",
            "kind": "EndpointSlice",
            "metadata": metadata,
            "addressType": "IPv4",
        }
    elif kind in ("Deployment", "StatefulSet", "DaemonSet", "Job"):
        owner = _newest_replica_set(store, parent) if kind == "Deployment" else parent
        for number in range(spec.get("replicas", 1)) if owner is not None else ():
            metadata = _child_of(owner or {}) | ({"name": f"{name}-{number}"} if kind == "StatefulSet" else {})
            yield {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": mapping(spec, "template", "spec")}


def _newest_replica_set(store: ObjectStore, deployment: JsonObject) -> JsonObject | None:
    """Return the ReplicaSet for the Deployment's current revision, if there is one."""
    name, namespace = (text(deployment, "metadata", part) for part in ("name", "namespace"))
    revision = "metadata", "annotations", "deployment.kubernetes.io/revision"
    found = store.objects.objects(Choice(store.objects.find("replicasets.apps"), namespace))
    own = [obj.json for obj in found if obj.identity.name.rpartition("-")[0] == name]
    return next((json for json in own if text(json, *revision) == text(deployment, *revision)), None)


def _child_of(owner: JsonObject) -> JsonObject:
    name, uid = (text(owner, "metadata", part) for part in ("name", "uid"))
    reference = {"apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": name, "uid": uid, "controller": True}
    return {"name": f"{name}-{uuid.uuid4().hex[:5]}", "ownerReferences": [reference]}
