"""Finds out whether the objects that were left to controllers are back, under their own names or under new ones."""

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
"""For types with generated names: the part of the metadata that an object shares with its successor."""


def absent(steps: Sequence[Step], living: Living) -> Iterator[Step]:
    """Those of `steps` for which the cluster has neither the object nor a successor."""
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
    """What an object of the step's type shares with its successor; empty if the successor has the same name."""
    if step.identity.group == "scheduling.k8s.io":
        return text(controller_of(obj), "name")
    path = _FAMILIES.get(step.identity.group_resource)
    return text(obj, "metadata", *path) if path is not None else ""


def _whole(objects: Sequence[JsonObject]) -> Iterator[JsonObject]:
    return (obj for obj in objects if not is_terminating(obj))


def _workload_uid(pod: JsonObject, living: Living) -> str:
    """The uid of the Pod's controller; for a Pod of a Deployment, that of the Deployment."""
    owner = controller_of(pod)
    if text(owner, "kind") != "ReplicaSet":
        return text(owner, "uid")
    replica_set = living.referred(
        Reference("apps", "ReplicaSet", text(pod, "metadata", "namespace"), text(owner, "name"))
    )
    above = controller_of(replica_set) if text(replica_set, "metadata", "uid") == text(owner, "uid") else {}
    return text(above if text(above, "kind") == "Deployment" else owner, "uid")


def _wanted(workload: JsonObject | None, before: int) -> int:
    """How many of its former Pods a workload needs now. A rollout has more for a while, and nodes come and go."""
    kind, spec, status = text(workload, "kind"), mapping(workload, "spec"), mapping(workload, "status")
    wanted = spec.get("replicas")
    if kind == "Job":
        wanted = 0 if has_condition(workload or {}, "Complete", "Failed") or is_true(spec, "suspend") else 1
    elif kind == "DaemonSet" and status.get("observedGeneration"):
        wanted = status.get("desiredNumberScheduled", 0)
    return min(before, wanted) if isinstance(wanted, int) else before
