"""Decides whether an object has changed in a way that matters. `kube lost`, `kube restore` and the console all ask here.

Two versions are compared as a person would have written them. The addresses of a Service and the volume of a claim count too:
nobody writes them, but clients and data depend on them.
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
"""Defaults that a server fills in only if a feature gate is on. `kube.conversion` has filled in all others."""


def is_authored(identity: Identity, json: JsonObject | None, context: ExportContext) -> bool:
    """Whether people decide the content of the object. That includes built-in roles: a wrong rule in them stays."""
    creator = creator_of(identity, json or {}, left_out(identity, json, context), context)
    return creator is Creator.NOBODY or (creator is Creator.STARTING_SERVER and identity.group == _RBAC)


def drift(identity: Identity, before: JsonObject, after: JsonObject, context: ExportContext) -> tuple[FieldChange, ...]:
    """The differences that matter between two versions of an object in one cluster."""
    return written_fields(identity, before, after, replace(context, keeps_addresses=True, has_volume=lambda *_: True))


def written_fields(
    identity: Identity, before: JsonObject, after: JsonObject, context: ExportContext
) -> tuple[FieldChange, ...]:
    """The differences in the fields that an export for `context` has."""
    if text(before, "metadata", "uid") != text(after, "metadata", "uid") and "status" in before:
        before = {**before, "status": status_for(before, after)}
    old, new = (applicable(identity, obj, context) for obj in (before, after))
    new["apiVersion"] = old["apiVersion"]
    found = compare_objects(old, new, STANDARD)
    if identity.group_resource in (SNAPSHOTS, CONTENTS) and _is_same_snapshot(before, after):
        found = tuple(change for change in found if not change.path.startswith("spec.source."))
    return tuple(change for change in found if not (is_of_kubernetes(identity.group) and _is_filled_in(change)))


def status_for(stored: JsonObject, living: JsonObject) -> Any:
    """The status of `stored` for the new object `living`, whose `generation` starts again at 1.

    An `observedGeneration` says whether the status describes the present specification. It keeps this meaning.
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
    """Whether the snapshot was taken between the two versions, or a restore has bound it through a second content."""
    is_rebound = content_name(after) == content_name(before) + RESTORED_SUFFIX
    return is_rebound or text(before, "metadata", "uid") == text(after, "metadata", "uid")


def _is_filled_in(field: FieldChange) -> bool:
    if (field.before, field.after) == ([], MISSING):  # the server omits empty lists
        return True
    if field.before is not MISSING or _FREE_KEYS.search(field.path):
        return False
    if field.path == "spec.volumeName":
        return True  # the claim was bound later
    if field.path in ("spec.claimRef.apiVersion", "spec.claimRef.kind"):
        return True  # Kubernetes completes the reference when it binds a reserved volume
    if field.path == "spec.conversion":
        return bool(field.after == {"strategy": "None"})  # definitions from before Kubernetes 1.13 lack this default
    leaf = _LEAF.search(field.path)
    return leaf is not None and field.after == _BY_FEATURE_GATES.get(leaf[1], MISSING)
