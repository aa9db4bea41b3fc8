"""Build the request bodies for a restore.

A body contains the fields that a user would write in a manifest. Unlike an exported manifest, it also contains:

* The annotations for the last-applied configuration, workload revisions, and PVC and volume binding.
* Built-in finalizers, because a controller that is not running cannot add its finalizer again. These are restored only
  in the original cluster, and not for pods or for objects that were terminating.
* Owner references with the owners' new UIDs, so that cascading deletion still works.
* `managedFields`, so that a deployment tool's next apply does not conflict.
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
"""Prefixes of the volume binding annotations to restore. `bind-completed` is omitted because Kubernetes would mark a
new PVC that has it as Lost.
"""
_FIXED: Mapping[str, tuple[str, ...]] = {
    "services": ("clusterIP", "clusterIPs"),
    "persistentvolumeclaims": (
        "volumeName", "storageClassName", "accessModes", "volumeMode", "selector", "dataSource", "dataSourceRef",
    ),
    "jobs.batch": ("selector", "template", "completionMode"),
    SNAPSHOTS: ("source",),
    CONTENTS: ("source", "volumeSnapshotRef"),
}  # fmt: skip
"""Immutable spec fields that often differ from the backup. An overwrite keeps their live values and updates the other fields."""


def body(identity: Identity, stored: JsonObject, context: ExportContext) -> JsonObject:
    """Return the request body for creating the object, without owner references."""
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
        # Restore the rules of aggregated roles too, because the aggregation controller may have lost its own
        # permissions.
        made["rules"] = stored["rules"]
    is_retained = text(stored, "spec", "persistentVolumeReclaimPolicy") == "Retain"
    if is_retained and text(stored, "status", "phase") == "Released" and "claimRef" in spec:
        # Keep the UID in `claimRef` so that a new PVC cannot bind to the volume's data.
        made["spec"] = {**spec, "claimRef": stored["spec"]["claimRef"]}
    return _for_same_cluster(resource, stored, made) if context.keeps_addresses else made


def restored_status(identity: Identity, stored: JsonObject, living: JsonObject) -> Any:
    """Return the status to restore on a recreated object, or None if a controller must compute it. Controllers compute
    the status of built-in kinds and VolumeSnapshots.
    """
    if identity.group_resource == CONTENTS:
        return {"snapshotHandle": handle_of(stored)}
    is_computed = is_of_kubernetes(identity.group) or identity.group_resource == SNAPSHOTS
    return None if is_computed else status_for(stored, living)


def _for_same_cluster(resource: str, stored: JsonObject, made: JsonObject) -> JsonObject:
    """Add the fields that are valid only in the object's original cluster: built-in finalizers and a pod's explicitly
    set `nodeName`. Pods and terminating objects get no extra `metadata.finalizers`.
    """
    finalizers = mapping(stored, "metadata").get("finalizers")
    if finalizers and resource != "pods" and not is_terminating(stored):
        made["metadata"] = {**made["metadata"], "finalizers": finalizers}
    written = [mapping(entry, "fieldsV1", "f:spec") for entry in mappings(stored, "metadata", "managedFields")]
    field = ""
    if resource == "namespaces":
        field = "finalizers"
    elif resource == "pods" and any("f:nodeName" in fields for fields in written):
        # A `nodeName` with a field manager was set explicitly. The scheduler's assignment has no field manager.
        field = "nodeName"
    if field in mapping(stored, "spec"):
        made["spec"] = {**mapping(made, "spec"), field: stored["spec"][field]}
    return made


def replacement(identity: Identity, made: JsonObject, living: JsonObject) -> JsonObject:
    """Convert the request body that would create an object (`made`) into a body that updates the live object
    (`living`). The update fails if another client modifies the object in the meantime.
    """
    there = mapping(living, "metadata")
    kept: JsonObject = {name: there[name] for name in ("uid", "resourceVersion", "ownerReferences") if name in there}
    if finalizers := [*there.get("finalizers", ()), *made["metadata"].get("finalizers", ())]:
        # Keep all existing finalizers, because removing one would skip its cleanup.
        kept["finalizers"] = list(dict.fromkeys(finalizers))
    changed = {**made, "metadata": {**made["metadata"], **kept}}
    spec = mapping(living, "spec")
    if identity.group_resource == "pods":
        changed["spec"] = _with_images(spec, mapping(made, "spec"))
    elif identity.group_resource == "persistentvolumes" and text(living, "status", "phase") == "Bound":
        # Keep the live `claimRef`, or the bound PVC would become Lost.
        changed["spec"] = {**mapping(made, "spec"), "claimRef": spec.get("claimRef")}
    elif fixed := {name: spec[name] for name in _FIXED.get(identity.group_resource, ()) if name in spec}:
        changed["spec"] = {**mapping(made, "spec"), **fixed}
    return changed


def _with_images(living: JsonObject, wanted: JsonObject) -> JsonObject:
    """Return a running pod's spec with the container images from `wanted`. The images are the only part of a pod spec
    that an overwrite can revert.
    """
    spec = dict(living)
    for field in living.keys() & {"containers", "initContainers"}:
        images = {text(container, "name"): text(container, "image") for container in mappings(wanted, field)}
        spec[field] = [
            {**container, "image": images.get(text(container, "name"), text(container, "image"))}
            for container in mappings(living, field)
        ]
    return spec


def missing_parts(wanted: JsonObject, found: JsonObject) -> JsonObject:
    """Return a merge patch that adds the fields of `wanted` that are missing from `found`."""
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
    """Return the `managedFields` for a restored object. They consist of the backed-up entries, with owner UIDs updated,
    plus any entries that other field managers have added to the live object.

    Entries for the status subresource are restored only if `with_status` is set.
    """
    entries = mappings(stored, "metadata", "managedFields")
    own = [entry for entry in entries if with_status or text(entry, "subresource") != "status"]
    fields = json.dumps(own)
    for old, new in uids.items():
        fields = fields.replace(_owner_key(old), _owner_key(new))
    former: list[JsonObject] = json.loads(fields) or [
        # Objects from old API servers have no `managedFields`, so add a placeholder entry. It is needed because the
        # restore's temporary `backstay-unfinished` entry can be removed only by replacing it with another entry.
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
    """Return the JSON-encoded `fieldsV1` key of the owner reference with the given UID."""
    return json.dumps(f'k:{{"uid":"{uid}"}}')


def _writer(entry: JsonObject) -> tuple[str, ...]:
    return tuple(text(entry, name) for name in ("manager", "operation", "apiVersion", "subresource"))
