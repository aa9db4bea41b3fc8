"""Describe terminating objects: which finalizers block their deletion, and what the finalizers' controllers will do.

A deletion cannot be cancelled, so a terminating object is treated as lost. `kube lost`, `kube restore` and the console
share these descriptions.
"""

from typing import NamedTuple

from backstay.kube.compare.sets import Change, ObjectChange
from backstay.kube.safe_access import mapping, text
from backstay.kube.values import JsonObject

OWN_FINALIZERS = frozenset(
    (
        "orphan", "foregroundDeletion", "kubernetes.io/pvc-protection", "kubernetes.io/pv-protection",
        "kubernetes.io/vac-protection", "batch.kubernetes.io/job-tracking", "service.kubernetes.io/load-balancer-cleanup",
        "scheduling.k8s.io/podgroup-protection", "networking.k8s.io/service-cidr-finalizer",
        "resource.kubernetes.io/delete-protection", "customresourcecleanup.apiextensions.k8s.io", "kubernetes",
        "external-provisioner.volume.kubernetes.io/finalizer", "kubernetes.io/pv-controller",
        "snapshot.storage.kubernetes.io/volumesnapshot-as-source-protection",
        "snapshot.storage.kubernetes.io/volumesnapshot-bound-protection",
        "snapshot.storage.kubernetes.io/volumesnapshotcontent-bound-protection",
    )
)  # fmt: skip
"""The finalizers that Kubernetes and its storage controllers add and remove automatically."""
_CONSEQUENCES = {
    "kubernetes": "Kubernetes deletes every object in the namespace",
    "foregroundDeletion": "Kubernetes deletes the objects that it owns",
    "orphan": "the objects that it owns are orphaned",
    "customresourcecleanup.apiextensions.k8s.io": "Kubernetes deletes every object of this type",
    "kubernetes.io/pvc-protection": "the PVC will be deleted once no pod uses it; reclaim policy Delete also deletes the data",
    "kubernetes.io/pv-protection": "the volume will be deleted with its PVC; reclaim policy Delete also deletes the data",
    "external-provisioner.volume.kubernetes.io/finalizer": "if the reclaim policy is Delete, the storage driver deletes the data",
    "service.kubernetes.io/load-balancer-cleanup": "the cloud provider deletes the load balancer and releases its address",
    "batch.kubernetes.io/job-tracking": "the pod is deleted once the Job has recorded the pod's status",
    "external-attacher": "the object is deleted once the storage driver has detached the disk from the node",
    "resources-finalizer.argocd.argoproj.io": "if Argo CD is running, it deletes everything that the application deployed",
}
_UNKNOWN = (
    "if the finalizer's controller is running, it will delete the resources that this object manages, which may be "
    "outside the cluster"
)


class PendingDeletion(NamedTuple):
    """A deletion that has started but not yet completed."""

    since: str
    finalizers: tuple[str, ...]

    @property
    def consequence(self) -> str:
        """A description of what will happen when the deletion proceeds."""
        known = (_CONSEQUENCES.get(name) or _CONSEQUENCES.get(name.partition("/")[0]) for name in self.finalizers)
        return (
            "; ".join(dict.fromkeys(words or _UNKNOWN for words in known))
            or "it is deleted when its grace period expires"
        )

    def __str__(self) -> str:
        return f"blocked by {', '.join(self.finalizers)}: {self.consequence}" if self.finalizers else self.consequence


def is_terminating(json: JsonObject | None) -> bool:
    """Check whether the object has a deletion timestamp."""
    return bool(text(json, "metadata", "deletionTimestamp"))


def is_gone(json: JsonObject | None) -> bool:
    """Check whether the object is missing or terminating."""
    return json is None or is_terminating(json)


def is_same_and_whole(before: JsonObject | None, now: JsonObject | None) -> bool:
    """Check whether the live object `now` exists, is not terminating and has the same UID as its earlier version
    `before`. If the earlier version cannot be read, pass None to skip the UID comparison.
    """
    return (
        now is not None
        and not is_terminating(now)
        and text(before, "metadata", "uid") in ("", text(now, "metadata", "uid"))
    )


def pending_deletion(json: JsonObject | None) -> PendingDeletion | None:
    """Return the object's pending deletion, or None if the object is not terminating."""
    if not is_terminating(json):
        return None
    parts = ("metadata", "spec") if text(json, "kind") == "Namespace" else ("metadata",)
    lists = (mapping(json, part).get("finalizers") for part in parts)
    names = tuple(str(name) for found in lists if isinstance(found, list) for name in found)
    return PendingDeletion(text(json, "metadata", "deletionTimestamp"), names)


def finalizers_of(json: JsonObject | None) -> tuple[str, ...]:
    """Return the `metadata.finalizers` of an object received from the API server."""
    return tuple(mapping(json, "metadata").get("finalizers") or ())


def foreign_finalizers(json: JsonObject | None) -> tuple[str, ...]:
    """Return the object's third-party finalizers, which Kubernetes itself does not remove."""
    return tuple(name for name in finalizers_of(json) if name not in OWN_FINALIZERS)


def cleanup_finalizers(json: JsonObject | None) -> tuple[str, ...]:
    """Return the third-party finalizers whose controllers may delete resources.

    CSI attacher finalizers are omitted because they only wait for a volume to be detached.
    """
    return tuple(name for name in foreign_finalizers(json) if not name.startswith("external-attacher/"))


def without_deletion(json: JsonObject) -> JsonObject:
    """Return a copy of the object without its deletion metadata."""
    marks = ("deletionTimestamp", "deletionGracePeriodSeconds")
    metadata = {name: value for name, value in mapping(json, "metadata").items() if name not in marks}
    if "finalizers" in metadata:
        metadata["finalizers"] = [name for name in finalizers_of(json) if name not in ("orphan", "foregroundDeletion")]
    return {**json, "metadata": metadata}


def unfinished_deletion(change: ObjectChange) -> PendingDeletion | None:
    """If `change` is the deletion of an object that is still Terminating, return the details of the pending deletion.
    Otherwise, return None.
    """
    return pending_deletion(change.after.json) if change.change is Change.DELETED and change.after is not None else None
