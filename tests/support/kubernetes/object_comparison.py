"""Compares a cluster's objects before an incident and after a restore, without using backstay code."""

import copy
from collections import Counter
from typing import Any

from tests.support.kubernetes.operator_cluster import Json, Name
from tests.support.samples.kubernetes_cases import differences

State = dict[Name, Json]


def family(name: Name, each: Json) -> Name | None:
    """Return an identifier that stays the same when a controller replaces a pod or EndpointSlice. Return None for all
    other objects.
    """
    labels, owners = each["metadata"].get("labels", {}), each["metadata"].get("ownerReferences")
    # An EndpointSlice without endpoints stays attached to its Service even after it has lost its owner reference.
    if labels.get("endpointslice.kubernetes.io/managed-by", "").endswith("controller.k8s.io"):
        return name[0], name[1], labels["kubernetes.io/service-name"]
    return (name[0], name[1], owners[0]["name"]) if name[0] == "pods" and owners else None


def compare(before: State, after: State) -> dict[Name, object]:
    """Return the differences between two states, except those documented in docs/reference/kubernetes-sources.md.
    Objects that exist only in `after` are ignored.
    """
    uids = {each["metadata"]["uid"] for each in after.values()}
    wrong: dict[Name, object] = {}
    families = [Counter(family(name, each) for name, each in state.items()) for state in (before, after)]
    for name, each in before.items():
        if (group := family(name, each)) is not None:
            if families[1][group] < (families[0][group] if name[0] == "pods" else 1):
                wrong[group] = "too few"
        elif name not in after:
            wrong[name] = "missing"
        elif each != after[name] and (paths := list(differences(lasting(name, each), lasting(name, after[name])))):
            wrong[name] = paths
        elif any(owner["uid"] not in uids for owner in after[name]["metadata"].get("ownerReferences", ())):
            wrong[name] = "its owner does not exist"
        elif name[0].endswith("example.test") and not managers(each) <= managers(after[name]):
            wrong[name] = "it has lost a field manager"
    return wrong


def managers(each: Json) -> set[tuple[str, str]]:
    entries = each["metadata"].get("managedFields", ())
    return {(entry["manager"], entry.get("subresource", "")) for entry in entries if entry["manager"] != "backstay"}


def lasting(name: Name, each: Json) -> Json:
    """Return a copy of the object without the fields that change in a restore: UIDs, timestamps, counters, tokens and
    computed status.
    """
    each = copy.deepcopy(each)
    metadata, status = each["metadata"], each.pop("status", {})
    generation = metadata.get("generation")
    for field in ("uid", "resourceVersion", "creationTimestamp", "generation", "managedFields", "generateName"):
        metadata.pop(field, None)
    # Ignore this annotation because it depends on timing. The Deployment controller only adds it if it assigns a
    # revision to a ReplicaSet before it has seen the older ReplicaSets. The final revision number is still compared.
    metadata.get("annotations", {}).pop("deployment.kubernetes.io/revision-history", None)
    if name[0].startswith("persistentvolume"):
        each["status"] = status["phase"]
    elif name[0].endswith("example.test"):
        for part in (status, *status.get("conditions", ())):
            part["observedGeneration"] = part.get("observedGeneration") == generation
        each["status"] = status
    elif name[0] == "secrets" and "token" in each.get("data", {}):
        each["data"]["token"] = "new"
    stripped: Json = without_uids(each)
    return stripped


def without_uids(value: Any) -> Any:
    new = ("uid", "resourceVersion", "last-change-trigger-time")
    if isinstance(value, dict):
        parts = {name: without_uids(part) for name, part in value.items() if not name.endswith(new)}
        return {name: part for name, part in parts.items() if part != {}}
    if isinstance(value, str) and value.startswith("kube-api-access-"):
        return "the volume with the token"
    return [without_uids(element) for element in value] if isinstance(value, list) else value
