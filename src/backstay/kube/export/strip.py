"""Strip the fields that the API server and controllers add to an object, leaving the manifest that a user would write.

These fields are normally removed:

* Metadata: UID, `resourceVersion`, `generation`, timestamps, `managedFields` and the finalizers that Kubernetes itself
  adds. An owner reference is kept only if the target contains the owner with the same UID.
* The status, except in custom resources without a status subresource.
* Kind-specific fields (see `strip_by_kind`): Service addresses, pod node assignments, PVC bindings, tokens and Job
  selectors.
"""

from typing import Any

from backstay.kube.conversion.versions import in_served_version
from backstay.kube.export.api_upgrades import as_accepted
from backstay.kube.export.object_context import ExportContext
from backstay.kube.export.strip_by_kind import LAST_APPLIED, RULES
from backstay.kube.finalizers import OWN_FINALIZERS
from backstay.kube.safe_access import group_of, mapping, mappings, text
from backstay.kube.values import Identity, JsonObject

_SERVERS = frozenset(
    (
        "uid", "resourceVersion", "generation", "creationTimestamp", "selfLink", "managedFields", "deletionTimestamp",
        "deletionGracePeriodSeconds", "clusterName",
    )
)  # fmt: skip
_ANNOTATIONS = frozenset(
    (
        LAST_APPLIED, "deployment.kubernetes.io/revision",
        "deprecated.daemonset.template.generation", "endpoints.kubernetes.io/last-change-trigger-time",
        "control-plane.alpha.kubernetes.io/leader", "autoscaling.alpha.kubernetes.io/conditions",
        "autoscaling.alpha.kubernetes.io/current-metrics",
    )
)  # fmt: skip


def applicable(identity: Identity, json: JsonObject, surroundings: ExportContext) -> JsonObject:
    """Return the manifest that recreates the object when applied. `json` is not modified."""
    if surroundings.release is not None:
        json = in_served_version(json, surroundings.release, prefers_stable=True)
    json = as_accepted(json)
    made: JsonObject = {"apiVersion": json.get("apiVersion"), "kind": json.get("kind")}
    made["metadata"] = _metadata(mapping(json, "metadata"), surroundings)
    keeps_status = identity.group_resource in surroundings.status_is_data
    for name, value in json.items():
        if name not in made and (name != "status" or keeps_status):
            made[name] = value
    rule = RULES.get((identity.group, identity.resource))
    if rule is not None:
        rule(made, json, surroundings)
    if identity.group_resource == "controllerrevisions.apps":
        # Leave `data` unchanged, because the controller compares it byte for byte and treats any difference as a new
        # revision.
        return made
    return {name: _without_empty_times(value) for name, value in made.items()}


def _metadata(metadata: JsonObject, context: ExportContext) -> JsonObject:
    made = {name: value for name, value in metadata.items() if name not in _SERVERS}
    if text(made, "name"):
        made.pop("generateName", None)
    _keep(made, "annotations", lambda name: name not in _ANNOTATIONS)
    finalizers = metadata.get("finalizers")
    if isinstance(finalizers, list):
        kept = [
            finalizer for finalizer in finalizers if not (isinstance(finalizer, str) and finalizer in OWN_FINALIZERS)
        ]
        _set(made, "finalizers", kept)
    if "ownerReferences" in made:
        namespace = text(metadata, "namespace")
        owners = mappings(metadata, "ownerReferences")
        _set(made, "ownerReferences", [owner for owner in owners if _lives(owner, namespace, context)])
    return made


def _lives(owner: JsonObject, namespace: str, context: ExportContext) -> bool:
    """Check whether the owner exists in the target with the same UID. The garbage collector treats an owner with a
    different UID as missing.
    """
    group, kind, name, uid = (
        group_of(text(owner, "apiVersion")), text(owner, "kind"), text(owner, "name"), text(owner, "uid"),
    )  # fmt: skip
    return any(context.lives_in_target(group, kind, scope, name, uid) for scope in {namespace, ""})


def _keep(holder: JsonObject, name: str, wanted: Any) -> None:
    found = holder.get(name)
    if isinstance(found, dict):
        _set(holder, name, {key: value for key, value in found.items() if wanted(key)})


def _set(holder: JsonObject, name: str, value: Any) -> None:
    if value:
        holder[name] = value
    else:
        holder.pop(name, None)


def _without_empty_times(value: Any) -> Any:
    """Remove `creationTimestamp: null` from templates, because users do not write this field and it is dropped on apply."""
    if isinstance(value, dict):
        return {
            name: _without_empty_times(element)
            for name, element in value.items()
            if element is not None or name != "creationTimestamp"
        }
    return [_without_empty_times(element) for element in value] if isinstance(value, list) else value
