"""Detects meaningful changes to a Kubernetes object. Used by `kube lost`, `kube restore` and the console.

Two versions of an object are compared after removing the fields that the server populates. A Service's addresses and a
PVC's volume binding are still compared, because clients and data depend on them.
"""

import re
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from backstay.kube.compare import MISSING, FieldChange, compare_objects
from backstay.kube.compare.noise import STANDARD
from backstay.kube.export import ExportContext, applicable, left_out
from backstay.kube.export.creators import Creator, creator_of
from backstay.kube.resources import is_of_kubernetes
from backstay.kube.safe_access import mapping, text
from backstay.kube.values import Identity, JsonObject
from backstay.kube.volume_snapshots import CONTENTS, RESTORED_SUFFIX, SNAPSHOTS, content_name

_RBAC = "rbac.authorization.k8s.io"
_FREE_KEYS = re.compile(r"(?:^|\.)(?:data|stringData|binaryData|labels|annotations|matchLabels|parameters)\b")
_LEAF = re.compile(r"(\w+)$")
_BY_FEATURE_GATES: Mapping[str, Any] = {
    "resizePolicy": [{"resourceName": name, "restartPolicy": "NotRequired"} for name in ("cpu", "memory")],
    "persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Retain", "whenScaled": "Retain"},
    "maxUnavailable": 1, "seLinuxMount": False,
}  # fmt: skip
"""Default values that the API server sets only if a feature gate is enabled. `kube.conversion` applies the other defaults."""


def is_authored(identity: Identity, json: JsonObject | None, context: ExportContext) -> bool:
    """Check whether the object's content is managed by users rather than by Kubernetes.

    Built-in RBAC roles are treated as user-managed, because an incorrect rule in them is not reverted automatically.
    """
    creator = creator_of(identity, json or {}, left_out(identity, json, context), context)
    return creator is Creator.NOBODY or (creator is Creator.STARTING_SERVER and identity.group == _RBAC)


def drift(identity: Identity, before: JsonObject, after: JsonObject, context: ExportContext) -> tuple[FieldChange, ...]:
    """Return the meaningful differences between two versions of an object in the same cluster."""
    return written_fields(identity, before, after, replace(context, keeps_addresses=True, has_volume=lambda *_: True))


def written_fields(
    identity: Identity, before: JsonObject, after: JsonObject, context: ExportContext
) -> tuple[FieldChange, ...]:
    """Return the fields that differ between two versions of an object. Only fields that would appear in an export are
    compared; `context` contains the export settings.
    """
    if text(before, "metadata", "uid") != text(after, "metadata", "uid") and "status" in before:
        before = {**before, "status": status_for(before, after)}
    old, new = (applicable(identity, obj, context) for obj in (before, after))
    new["apiVersion"] = old["apiVersion"]
    found = compare_objects(old, new, STANDARD)
    if identity.group_resource in (SNAPSHOTS, CONTENTS) and _is_same_snapshot(before, after):
        found = tuple(change for change in found if not change.path.startswith("spec.source."))
    return tuple(change for change in found if not (is_of_kubernetes(identity.group) and _is_filled_in(change)))


def status_for(stored: JsonObject, living: JsonObject) -> Any:
    """Return the backed-up status as it must be written to the recreated object `living`.

    A recreated object's `generation` restarts at 1. `observedGeneration` is therefore renumbered in the status and its
    conditions, so that it still shows whether they reflect the current spec.
    """
    before, now = mapping(stored, "metadata").get("generation"), mapping(living, "metadata").get("generation", 1)

    def counted_again(value: Any, *, observes: bool) -> Any:
        if isinstance(value, list):
            return [counted_again(element, observes=observes) for element in value]
        if not isinstance(value, dict):
            return value
        made = {name: counted_again(part, observes=name == "conditions") for name, part in value.items()}
        if observes and isinstance(seen := made.get("observedGeneration"), int) and seen:
            made["observedGeneration"] = now if seen == before else now - 1
        return made

    return counted_again(stored.get("status"), observes=True) if before else stored.get("status")


def _is_same_snapshot(before: JsonObject, after: JsonObject) -> bool:
    """Check whether two versions of a VolumeSnapshot refer to the same snapshot data.

    They do if the UID is unchanged, or if the later version is bound to the VolumeSnapshotContent that a restore
    created for the same data.
    """
    is_rebound = content_name(after) == content_name(before) + RESTORED_SUFFIX
    return is_rebound or text(before, "metadata", "uid") == text(after, "metadata", "uid")


def _is_filled_in(field: FieldChange) -> bool:
    if (field.before, field.after) == ([], MISSING):  # The API server omits empty lists.
        return True
    if field.before is not MISSING or _FREE_KEYS.search(field.path):
        return False
    if field.path == "spec.volumeName":
        return True  # The PVC was bound to a volume after the earlier version was saved.
    if field.path in ("spec.claimRef.apiVersion", "spec.claimRef.kind"):
        return True  # Kubernetes fills in these `claimRef` fields when it binds a reserved volume.
    if field.path == "spec.conversion":
        # CRDs created before Kubernetes 1.13 do not have this default.
        return bool(field.after == {"strategy": "None"})
    leaf = _LEAF.search(field.path)
    return leaf is not None and field.after == _BY_FEATURE_GATES.get(leaf[1], MISSING)
