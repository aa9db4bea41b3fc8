"""Makes the objects to send to the API server: the fields that a person would write, and the parts that only a restore can keep.

annotations    the copy that `kubectl apply` compares with, the revisions of a workload, how a claim and its volume were bound
finalizers     all of them, because a controller that does not run cannot add its own again
owners         the same owners under their new uids, so that deleting an owner still deletes its children
managers       who manages which field, so that the next `apply` of a delivery tool has no conflict
"""

import json
from collections.abc import Mapping
from typing import Any

from backstay.kube.export import ExportContext, applicable
from backstay.kube.export.drift import status_for
from backstay.kube.export.strip_by_kind import LAST_APPLIED
from backstay.kube.finalizers import is_terminating
from backstay.kube.resources import is_of_kubernetes
from backstay.kube.restore.conflicts import UNFINISHED
from backstay.kube.safe_access import mapping, mappings, text
from backstay.kube.values import Identity, JsonObject
from backstay.kube.volume_snapshots import CONTENTS, SNAPSHOTS, handle_of

MANAGER = "backstay"
STRICT = "&fieldValidation=Strict"
_ROLLOUT = ("deployment.kubernetes.io/", "deprecated.daemonset.template.generation")
_BINDING = ("pv.kubernetes.io/bound-by-controller", "volume.kubernetes.io/", "volume.beta.kubernetes.io/")
"""Without `bind-completed`: Kubernetes calls a new claim with that annotation Lost."""
_FIXED: Mapping[str, tuple[str, ...]] = {
    "services": ("clusterIP", "clusterIPs"),
    "persistentvolumeclaims": (
        "volumeName", "storageClassName", "accessModes", "volumeMode", "selector", "dataSource", "dataSourceRef",
    ),
    "jobs.batch": ("selector", "template", "completionMode"),
    SNAPSHOTS: ("source",),
    CONTENTS: ("source", "volumeSnapshotRef"),
}  # fmt: skip
"""Fields of a specification that no update can change, and that often differ. An overwrite leaves them, and changes the rest."""


def body(identity: Identity, stored: JsonObject, context: ExportContext) -> JsonObject:
    """The object to create, without owners."""
    made = applicable(identity, stored, context)
    resource, spec = identity.group_resource, mapping(made, "spec")
    has_volume = resource == "persistentvolumes" or (resource == "persistentvolumeclaims" and "volumeName" in spec)
    names = (LAST_APPLIED, *_ROLLOUT, *(_BINDING if has_volume else ()))
    annotations = mapping(stored, "metadata", "annotations")
    if kept := {name: value for name, value in annotations.items() if name.startswith(names)}:
        made["metadata"] = {**made["metadata"], "annotations": {**mapping(made, "metadata", "annotations"), **kept}}
    if "status" in made:
        made["status"] = status_for(stored, {})
    if resource == "clusterroles.rbac.authorization.k8s.io" and stored.get("rules"):
        made["rules"] = stored["rules"]  # of an aggregated role too: its controller may have lost its own rights
    is_retained = text(stored, "spec", "persistentVolumeReclaimPolicy") == "Retain"
    if is_retained and text(stored, "status", "phase") == "Released" and "claimRef" in spec:
        made["spec"] = {**spec, "claimRef": stored["spec"]["claimRef"]}  # with its uid, so no new claim gets the data
    return _for_same_cluster(resource, stored, made) if context.keeps_addresses else made


def restored_status(identity: Identity, stored: JsonObject, living: JsonObject) -> Any:
    """The status that a new object gets back; None if its controller must find it out, as that of a snapshot must."""
    if identity.group_resource == CONTENTS:
        return {"snapshotHandle": handle_of(stored)}
    is_computed = is_of_kubernetes(identity.group) or identity.group_resource == SNAPSHOTS
    return None if is_computed else status_for(stored, living)


def _for_same_cluster(resource: str, stored: JsonObject, made: JsonObject) -> JsonObject:
    """Add the parts that refer to the controllers and nodes of the cluster that the object is from."""
    finalizers = mapping(stored, "metadata").get("finalizers")
    if finalizers and resource != "pods" and not is_terminating(stored):
        made["metadata"] = {**made["metadata"], "finalizers": finalizers}
    written = [mapping(entry, "fieldsV1", "f:spec") for entry in mappings(stored, "metadata", "managedFields")]
    field = ""
    if resource == "namespaces":
        field = "finalizers"
    elif resource == "pods" and any("f:nodeName" in fields for fields in written):
        field = "nodeName"  # somebody chose the node; the scheduler's choice has no manager
    if field in mapping(stored, "spec"):
        made["spec"] = {**mapping(made, "spec"), field: stored["spec"][field]}
    return made


def replacement(identity: Identity, made: JsonObject, living: JsonObject) -> JsonObject:
    """`made` as an update of `living`. The update fails if somebody has changed the object meanwhile."""
    there = mapping(living, "metadata")
    kept: JsonObject = {name: there[name] for name in ("uid", "resourceVersion", "ownerReferences") if name in there}
    if finalizers := [*there.get("finalizers", ()), *made["metadata"].get("finalizers", ())]:
        kept["finalizers"] = list(dict.fromkeys(finalizers))  # none is removed, because its cleanup would be skipped
    changed = {**made, "metadata": {**made["metadata"], **kept}}
    spec = mapping(living, "spec")
    if identity.group_resource == "pods":
        changed["spec"] = _with_images(spec, mapping(made, "spec"))
    elif identity.group_resource == "persistentvolumes" and text(living, "status", "phase") == "Bound":
        changed["spec"] = {**mapping(made, "spec"), "claimRef": spec.get("claimRef")}  # or its claim would be Lost
    elif fixed := {name: spec[name] for name in _FIXED.get(identity.group_resource, ()) if name in spec}:
        changed["spec"] = {**mapping(made, "spec"), **fixed}
    return changed


def _with_images(living: JsonObject, wanted: JsonObject) -> JsonObject:
    """The specification of a running Pod with the images of `wanted`. An update can take back nothing else."""
    spec = dict(living)
    for field in living.keys() & {"containers", "initContainers"}:
        images = {text(container, "name"): text(container, "image") for container in mappings(wanted, field)}
        spec[field] = [
            {**container, "image": images.get(text(container, "name"), text(container, "image"))}
            for container in mappings(living, field)
        ]
    return spec


def missing_parts(wanted: JsonObject, found: JsonObject) -> JsonObject:
    """The parts of `wanted` that `found` does not have, as a merge patch."""
    patch = {}
    for name, value in wanted.items():
        there = found.get(name)
        if there is None:
            patch[name] = value
        elif isinstance(value, dict) and isinstance(there, dict) and (inner := missing_parts(value, there)):
            patch[name] = inner
    return patch


def managers(
    stored: JsonObject, living: JsonObject, uids: Mapping[str, str], *, with_status: bool = False
) -> list[JsonObject]:
    """The `managedFields` of `stored`, with the new uids of its owners, and the entries that other managers added to `living`.

    The managers of the status are included only `with_status`, if the status was restored.
    """
    entries = mappings(stored, "metadata", "managedFields")
    own = [entry for entry in entries if with_status or text(entry, "subresource") != "status"]
    fields = json.dumps(own)
    for old, new in uids.items():
        fields = fields.replace(_owner_key(old), _owner_key(new))
    former: list[JsonObject] = json.loads(fields) or [
        # Objects of old servers have no managers. One entry is still needed, to replace the entry of `backstay-unfinished`.
        {
            "manager": MANAGER, "operation": "Update", "apiVersion": living["apiVersion"], "fieldsType": "FieldsV1",
            "fieldsV1": {"f:metadata": {}},
        }
    ]  # fmt: skip
    known = {_writer(entry) for entry in former}
    there = mappings(living, "metadata", "managedFields")
    return former + [
        entry for entry in there if text(entry, "manager") not in (MANAGER, UNFINISHED) and _writer(entry) not in known
    ]


def _owner_key(uid: str) -> str:
    """The key of an owner in `fieldsV1`, as JSON."""
    return json.dumps(f'k:{{"uid":"{uid}"}}')


def _writer(entry: JsonObject) -> tuple[str, ...]:
    return tuple(text(entry, name) for name in ("manager", "operation", "apiVersion", "subresource"))
