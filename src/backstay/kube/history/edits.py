"""Use `metadata.managedFields` to distinguish edits by users and deployment tools from edits by controllers."""

import re

from backstay.kube import gitops
from backstay.kube.compare import MISSING
from backstay.kube.export import ExportContext
from backstay.kube.export.drift import drift
from backstay.kube.safe_access import mapping, mappings, text
from backstay.kube.values import Identity, JsonObject

_CONTROLLER = re.compile(r"kube(let|-apiserver|-scheduler)|k3s|keda|cert-manager.*|(.*-)?(controller|operator|manager)")
_DELIVERY_TOOLS = (*gitops.MANAGERS, "helm-controller")
_BOUND_BY_CONTROLLER = ("persistentvolumeclaims", "persistentvolumes")


def is_edit(identity: Identity, before: JsonObject, after: JsonObject, context: ExportContext) -> bool:
    """Check whether the object was changed by a user rather than by a controller. An unknown writer is treated as a user."""
    fields = drift(identity, before, after, context)
    if not fields:
        return _was_changed_back(before, after)
    # A removed field has no field manager, so the writer is unknown.
    if any(field.after is MISSING for field in fields):
        return True
    writes = _writes(after) - _writes(before)
    if not writes and [field.path for field in fields] == ["spec.replicas"]:
        # Entries for the `scale` subresource have no timestamp.
        writes = {write for write in _writes(after) if write[1] == "scale"}
    return not writes or not all(_is_controller(manager) for manager, _, _ in writes)


def changes_content(identity: Identity, before: JsonObject, after: JsonObject, context: ExportContext) -> bool:
    """Check whether a write changed the content of an object, ignoring its status and replica count. It does not matter
    who made the write.

    Fields added to a PVC or PersistentVolume are also ignored, because binding adds fields to complete the creation of
    both objects, leaving nothing to undo.
    """
    fields = [field for field in drift(identity, before, after, context) if field.path != "spec.replicas"]
    if identity.group_resource in _BOUND_BY_CONTROLLER:
        return any(field.before is not MISSING for field in fields)
    return bool(fields)


def may_be_restore(before: JsonObject | None, after: JsonObject | None) -> bool:
    """Check whether the change from `before` to `after` may have been made by `kube restore`.

    A restore can leave no new timestamp, because it also restores the old `managedFields`. The result is therefore true
    unless there is a newer write and none of the new writes was made by backstay.
    """
    old, new = map(last_write, (before, after))
    return new <= old or any(manager.startswith("backstay") for manager, _, _ in _writes(after) - _writes(before))


def is_edited_since_creation(obj: JsonObject) -> bool:
    """Check whether the object has been edited since it was created. Writes by controllers, and writes in the same
    second as the creation, are ignored.
    """
    created = text(obj, "metadata", "creationTimestamp")
    return any(time > created and not _is_controller(manager) for manager, _, time in _writes(obj))


def last_write(obj: JsonObject | None) -> str:
    """Return the RFC 3339 time of the last non-status write recorded in `managedFields`, or an empty string if there is none."""
    return max((time for _, _, time in _writes(obj)), default="")


def _was_changed_back(before: JsonObject, after: JsonObject) -> bool:
    """Check whether the object seems to have been changed and then reverted, including its `managedFields`."""
    old, new = mapping(before, "metadata"), mapping(after, "metadata")
    if _writes(before) != _writes(after) or any(subresource == "scale" for _, subresource, _ in _writes(after)):
        return False
    if "generation" in old:
        return bool(old["generation"] != new.get("generation"))
    return old.get("resourceVersion") != new.get("resourceVersion") and before.get("status") == after.get("status")


def _writes(obj: JsonObject | None) -> set[tuple[str, str, str]]:
    """Return the manager, subresource and time of each field manager's last write, excluding status updates."""
    entries = mappings(obj, "metadata", "managedFields")
    writes = {(text(entry, "manager"), text(entry, "subresource"), text(entry, "time")) for entry in entries}
    return {write for write in writes if write[1] != "status"}


def _is_controller(manager: str) -> bool:
    return manager not in _DELIVERY_TOOLS and _CONTROLLER.fullmatch(manager) is not None
