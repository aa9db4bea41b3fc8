"""Detect deletions that are stuck because Kubernetes protects storage that is in use, so that the restore does not wait
for them.
"""

from contextlib import suppress

from backstay import errors
from backstay.kube.api_server.client import TypeUnavailable
from backstay.kube.export.references import Reference, owners
from backstay.kube.finalizers import is_terminating, pending_deletion
from backstay.kube.restore.conflicts import STILL_THERE
from backstay.kube.restore.live_objects import Living
from backstay.kube.restore.steps import Cause, Step
from backstay.kube.safe_access import mapping, mappings, text
from backstay.kube.values import JsonObject
from backstay.kube.volume_snapshots import GROUP

_BOUND_TO = {
    "kubernetes.io/pv-protection": ("claimRef", "", "PersistentVolumeClaim"),
    "snapshot.storage.kubernetes.io/volumesnapshotcontent-bound-protection": (
        "volumeSnapshotRef",
        GROUP,
        "VolumeSnapshot",
    ),
}
"""A mapping from each protection finalizer to the bound object whose deletion it waits for. That object is described by
the spec field that refers to it, its API group and its kind.
"""
_DEEPEST_OWNER = 5


def report_if_stuck(step: Step, living: Living) -> None:
    """Mark `step` as failed if its live object will stay Terminating until an operator intervenes."""
    deletion = pending_deletion(step.living)
    for finalizer in deletion.finalizers if deletion is not None else ():
        if finalizer in _BOUND_TO:
            user = _bound_object(step, living, *_BOUND_TO[finalizer])
        elif finalizer == "kubernetes.io/pvc-protection":
            user = _pod_of_claim(step.reference, step, living)
        else:
            continue
        if user is not None:
            step.problem = f"{STILL_THERE}, and {finalizer} blocks the deletion as long as {user} exists"
            step.cause = Cause.IN_USE


def _bound_object(step: Step, living: Living, field: str, group: str, kind: str) -> Reference | None:
    named = mapping(step.living, "spec", field)
    reference = Reference(group, kind, text(named, "namespace"), text(named, "name"))
    found = living.referred(reference)
    if not found or text(found, "metadata", "uid") != text(named, "uid"):
        return None
    is_in_use = kind == "PersistentVolumeClaim" and _pod_of_claim(reference, step, living) is not None
    return reference if is_in_use or _stays(found, step, living) else None


def runs_on(pod: JsonObject, claim: str) -> bool:
    """Check whether a pod blocks the deletion of the given PVC in its namespace. An unscheduled pod does not."""
    claims = (text(volume, "persistentVolumeClaim", "claimName") for volume in mappings(pod, "spec", "volumes"))
    return claim in claims and bool(text(pod, "spec", "nodeName"))


def _pod_of_claim(claim: Reference, step: Step, living: Living) -> Reference | None:
    with suppress(errors.ApiForbidden, TypeUnavailable):
        for pod in living.of_kind("Pod", claim.namespace):
            if runs_on(pod, claim.name) and _stays(pod, step, living):
                return Reference("", "Pod", claim.namespace, text(pod, "metadata", "name"))
    return None


def _stays(obj: JsonObject | None, step: Step, living: Living, depth: int = _DEEPEST_OWNER) -> bool:
    """Check whether an object is known to exist and is not about to be deleted along with its namespace or owners."""
    if not obj or is_terminating(obj) or not depth:
        return False
    namespace = text(obj, "metadata", "namespace")
    if namespace and is_terminating(living.referred(Reference("", "Namespace", "", namespace))):
        return False
    above = [each for _, references in owners(step.identity._replace(namespace=namespace), obj) for each in references]
    return not above or any(_stays(living.referred(owner), step, living, depth - 1) for owner in above)
