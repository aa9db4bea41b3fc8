"""Checks that an object works as it did in the backup, as far as the API shows that."""

from backstay.kube.export.references import content_reference
from backstay.kube.restore.links import LookUp, claim_of
from backstay.kube.restore.snapshots import why_unbound
from backstay.kube.restore.steps import Step
from backstay.kube.safe_access import has_condition, mapping, mappings, text
from backstay.kube.values import JsonObject
from backstay.kube.volume_snapshots import SNAPSHOTS, content_name

_CONDITIONS = {
    "customresourcedefinitions.apiextensions.k8s.io": "Established",
    "apiservices.apiregistration.k8s.io": "Available",
}


def defect(step: Step, found: JsonObject, look_up: LookUp, *, is_other_cluster: bool = False) -> str:
    """Why `found`, the cluster's object of `step`, does not work yet; empty if it works, or if it did not work in the backup."""
    resource, stored = step.identity.group_resource, step.stored
    if (condition := _CONDITIONS.get(resource)) is not None:
        return (
            f"it is not {condition}" if has_condition(stored, condition) and not has_condition(found, condition) else ""
        )
    if resource == "persistentvolumeclaims":
        if step.volume not in ("", text(found, "spec", "volumeName")):
            return f"the claim is not bound to the volume {step.volume}"
        return _unbound(stored, found, "the claim")
    if resource == SNAPSHOTS and step.is_created:
        return why_unbound(found, look_up(content_reference(content_name(found))))
    if resource == "persistentvolumes":
        return _unbound(stored, claim_of(found, look_up), f"its claim {text(found, 'spec', 'claimRef', 'name')}")
    if resource == "services":
        if text(stored, "spec", "clusterIP") and not text(found, "spec", "clusterIP") and not is_other_cluster:
            return "the Service has no cluster address"
        had, has = (mappings(service, "status", "loadBalancer", "ingress") for service in (stored, found))
        return "its load balancer has no address" if had and not has and not is_other_cluster else ""
    if resource == "secrets" and text(stored, "type") == "kubernetes.io/service-account-token":
        return "it has no token" if "token" in mapping(stored, "data") and "token" not in mapping(found, "data") else ""
    return ""


def _unbound(stored: JsonObject, claim: JsonObject | None, subject: str) -> str:
    """A claim that does not name a volume gets a new one, and may stay unbound until a Pod uses it."""
    phase = text(claim, "status", "phase")
    if text(stored, "status", "phase") != "Bound" or not text(claim, "spec", "volumeName") or phase == "Bound":
        return ""
    return f"{subject} is {phase or 'not bound'}, but was bound"
