"""Compares an object of the source with the object of the same name in the running cluster, and decides what to do.

Both are compared as a person would have written them, without the fields that the server, controllers and the allocators of
addresses fill in. So an object counts as unchanged if it was restored, or if somebody applied its manifest again.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, NamedTuple

from backstay.kube.compare import MISSING, FieldChange, compare_objects
from backstay.kube.compare.noise import STANDARD
from backstay.kube.export import ExportContext, applicable
from backstay.kube.resources import is_of_kubernetes
from backstay.kube.restore.steps import Action
from backstay.kube.safe_access import mapping, mappings, text
from backstay.kube.values import Identity, JsonObject

UNFINISHED = "backstay-unfinished"
"""The field manager of an object that does not have its status and its former field managers back yet."""

_AGGREGATION_CONTROLLER = "clusterrole-aggregation-controller"
_FREE_KEYS = re.compile(r"(?:^|\.)(?:data|stringData|binaryData|labels|annotations|matchLabels|parameters)\b")
_LEAF = re.compile(r"(\w+)$")
_BY_FEATURE_GATES: Mapping[str, Any] = {
    "resizePolicy": [{"resourceName": name, "restartPolicy": "NotRequired"} for name in ("cpu", "memory")],
    "persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Retain", "whenScaled": "Retain"},
    "maxUnavailable": 1, "seLinuxMount": False,
}  # fmt: skip
"""Defaults that a server fills in only if a feature gate is on. `kube.conversion` has filled in all others."""


class Verdict(NamedTuple):
    """What to do about an object, and the fields that differ."""

    action: Action
    why: str = ""
    fields: tuple[FieldChange, ...] = ()


def judge(identity: Identity, stored: JsonObject, living: JsonObject | None, context: ExportContext) -> Verdict:
    """What to do about `stored`. `living` is the cluster's object of this name. `context.keeps_addresses` must be False."""
    if living is None:
        return Verdict(Action.CREATE)
    metadata = mapping(living, "metadata")
    if text(metadata, "deletionTimestamp"):
        return Verdict(Action.CREATE, "the old one is still being deleted")
    if is_unfinished(living):
        return Verdict(Action.FINISH, "an earlier run was interrupted")
    is_same = text(metadata, "uid") == text(stored, "metadata", "uid")
    if is_same and text(metadata, "resourceVersion") == text(stored, "metadata", "resourceVersion"):
        return Verdict(Action.KEEP)
    fields = differences(identity, stored, living, context)
    if not fields:
        return Verdict(Action.KEEP)
    if not is_same and (_is_made_by_others(identity) or has_lost_aggregation(stored, living)):
        lacks = tuple(field for field in fields if field.before is not MISSING)
        if not lacks:
            return Verdict(Action.KEEP)
        if all(change.after is MISSING for change in lacks):
            return Verdict(Action.FINISH, "it was created again without these parts", lacks)
    why = "the object has changed since the backup" if is_same else "somebody created another object with this name"
    return Verdict(Action.CONFLICT, why, fields)


def differences(
    identity: Identity, stored: JsonObject, living: JsonObject, context: ExportContext
) -> tuple[FieldChange, ...]:
    """The fields that differ, without those that the server fills in."""
    if text(stored, "metadata", "uid") != text(living, "metadata", "uid") and "status" in stored:
        stored = {**stored, "status": status_for(stored, living)}
    before, after = (applicable(identity, obj, context) for obj in (stored, living))
    after["apiVersion"] = before["apiVersion"]
    found = compare_objects(before, after, STANDARD)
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


def is_unfinished(living: JsonObject) -> bool:
    """Whether an earlier run created the object and did not finish it."""
    return any(text(entry, "manager") == UNFINISHED for entry in mappings(living, "metadata", "managedFields"))


def has_lost_aggregation(stored: JsonObject, living: JsonObject) -> bool:
    """Whether an aggregated ClusterRole was created again without its `aggregationRule`.

    The aggregation controller writes with server-side apply. If the role has just been deleted, that creates it, with rules only.
    A role that anybody else has written does not count: with the `aggregationRule`, the controller would replace its rules.
    """
    writers = {text(entry, "manager") for entry in mappings(living, "metadata", "managedFields")}
    is_same = text(living, "metadata", "uid") == text(stored, "metadata", "uid")
    return writers == {_AGGREGATION_CONTROLLER} and not is_same and "aggregationRule" in stored


def _is_made_by_others(identity: Identity) -> bool:
    """Whether the object is a namespace, which users often create again before a restore, or the ServiceAccount `default` in it."""
    return identity.group_resource == "namespaces" or (identity.group_resource, identity.name) == (
        "serviceaccounts",
        "default",
    )


def _is_filled_in(field: FieldChange) -> bool:
    if field.before is not MISSING or _FREE_KEYS.search(field.path):
        return False
    if field.path == "spec.volumeName":
        return True  # the claim got a new volume, because the old one is gone
    leaf = _LEAF.search(field.path)
    return leaf is not None and field.after == _BY_FEATURE_GATES.get(leaf[1], MISSING)
