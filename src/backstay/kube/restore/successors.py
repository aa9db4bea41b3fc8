"""Check whether controllers have recreated the objects that the restore skipped because they are controller-managed.
The new objects may have different names.
"""

from collections import Counter
from collections.abc import Iterator, Sequence

from backstay.kube.export.creators import controller_of
from backstay.kube.export.references import Reference
from backstay.kube.finalizers import is_terminating
from backstay.kube.restore.live_objects import Living
from backstay.kube.restore.steps import Step
from backstay.kube.safe_access import has_condition, is_true, mapping, text
from backstay.kube.values import JsonObject

_FAMILIES = {
    "endpointslices.discovery.k8s.io": ("labels", "kubernetes.io/service-name"),
    "secrets": ("annotations", "kubernetes.io/service-account.name"),
    "resourceclaims.resource.k8s.io": ("annotations", "resource.kubernetes.io/pod-claim-name"),
}
"""For types with generated names, the label or annotation that an object has in common with its replacement."""


def absent(steps: Sequence[Step], living: Living) -> Iterator[Step]:
    """Yield the restore steps whose object is missing from the cluster and has not been replaced by an equivalent object."""
    workloads: dict[Reference, list[Step]] = {}
    families: dict[tuple[str, str], set[str]] = {}
    for step in steps:
        identity = step.identity
        if step.workload is not None:
            workloads.setdefault(step.workload, []).append(step)
        elif name := _family(step, step.stored):
            place = identity.group_resource, identity.namespace
            if place not in families:
                families[place] = {_family(step, obj) for obj in _whole(living.beside(step))}
            if name not in families[place]:
                yield step
        elif (found := living.of(step)) is None or is_terminating(found):
            yield step
    running: dict[str, Counter[str]] = {}
    for reference, pods in workloads.items():
        namespace = pods[0].identity.namespace
        if namespace not in running:
            running[namespace] = Counter(_workload_uid(pod, living) for pod in _whole(living.beside(pods[0])))
        workload = living.referred(reference)
        uid = text(workload, "metadata", "uid")
        lacking = _wanted(workload, len(pods)) - (running[namespace][uid] if uid else 0)
        yield from sorted(pods, key=lambda pod: living.of(pod) is not None)[: max(0, lacking)]


def _family(step: Step, obj: JsonObject) -> str:
    """Return the value by which an object with a generated name can be matched to its replacement, which has a
    different name. Returns an empty string if the replacement keeps the same name.
    """
    if step.identity.group == "scheduling.k8s.io":
        return text(controller_of(obj), "name")
    path = _FAMILIES.get(step.identity.group_resource)
    return text(obj, "metadata", *path) if path is not None else ""


def _whole(objects: Sequence[JsonObject]) -> Iterator[JsonObject]:
    return (obj for obj in objects if not is_terminating(obj))


def _workload_uid(pod: JsonObject, living: Living) -> str:
    """Return the UID of the pod's Deployment or, if it has none, of its direct controller."""
    owner = controller_of(pod)
    if text(owner, "kind") != "ReplicaSet":
        return text(owner, "uid")
    replica_set = living.referred(
        Reference("apps", "ReplicaSet", text(pod, "metadata", "namespace"), text(owner, "name"))
    )
    above = controller_of(replica_set) if text(replica_set, "metadata", "uid") == text(owner, "uid") else {}
    return text(above if text(above, "kind") == "Deployment" else owner, "uid")


def _wanted(workload: JsonObject | None, before: int) -> int:
    """Return the number of pods that a workload should have after the restore: its desired count (at most one for a
    Job), capped at the backup's pod count (`before`).

    The backup may contain more pods than desired, because a rollout was in progress or nodes were removed.
    """
    kind, spec, status = text(workload, "kind"), mapping(workload, "spec"), mapping(workload, "status")
    wanted = spec.get("replicas")
    if kind == "Job":
        wanted = 0 if has_condition(workload or {}, "Complete", "Failed") or is_true(spec, "suspend") else 1
    elif kind == "DaemonSet" and status.get("observedGeneration"):
        wanted = status.get("desiredNumberScheduled", 0)
    return min(before, wanted) if isinstance(wanted, int) else before
