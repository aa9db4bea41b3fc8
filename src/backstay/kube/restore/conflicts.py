"""Compares an object of the source with the object of the same name in the running cluster, and decides what to do."""

import re
from typing import NamedTuple

from backstay.kube.compare import MISSING, FieldChange, compare_objects
from backstay.kube.compare.noise import STANDARD
from backstay.kube.export import ExportContext
from backstay.kube.export.creators import controller_of
from backstay.kube.export.drift import drift, written_fields
from backstay.kube.resources import is_of_kubernetes
from backstay.kube.restore.steps import Action
from backstay.kube.safe_access import mapping, mappings, text
from backstay.kube.values import Identity, JsonObject, KubernetesObject

UNFINISHED = "backstay-unfinished"
"""The field manager of an object that does not have its status and its former field managers back yet."""

CHANGED_SINCE_PLAN = "the object was modified after the restore was planned"
STILL_THERE = "the old object is still being deleted"

_ASSIGNED = re.compile(r"^spec\..*(clusterIPs?|[nN]odePort|ipFamilies|ipFamilyPolicy)$")
_AGGREGATION_CONTROLLER = "clusterrole-aggregation-controller"


class Verdict(NamedTuple):
    """What to do about an object, and the fields that differ."""

    action: Action
    why: str = ""
    fields: tuple[FieldChange, ...] = ()


def judge(
    identity: Identity,
    stored: JsonObject,
    living: JsonObject | None,
    context: ExportContext,
    *,
    is_patched: bool = False,
) -> Verdict:
    """What to do about `stored`. `living` is the cluster's object of this name."""
    if living is None:
        return Verdict(Action.CREATE)
    metadata = mapping(living, "metadata")
    if text(metadata, "deletionTimestamp"):
        return Verdict(Action.CREATE, STILL_THERE)
    if is_unfinished(living):
        return Verdict(Action.FINISH, "an earlier run was interrupted")
    is_same = text(metadata, "uid") == text(stored, "metadata", "uid")
    is_unchanged = is_same and text(metadata, "resourceVersion") == text(stored, "metadata", "resourceVersion")
    if is_unchanged and not is_patched:
        return Verdict(Action.KEEP)
    fields = differences(identity, stored, living, context, is_patched=is_patched)
    if not fields:
        return Verdict(Action.KEEP)
    if not is_same and (_is_made_by_others(identity) or has_lost_aggregation(stored, living)):
        lacks = tuple(field for field in fields if field.before is not MISSING)
        if not lacks:
            return Verdict(Action.KEEP)
        may_evict = any(change.path.startswith("spec.taints") for change in lacks)
        if all(change.after is MISSING for change in lacks) and not may_evict:
            return Verdict(Action.FINISH, "it was recreated without these fields", lacks)
    why = "the object has changed since the backup" if is_same else "a different object with this name has been created"
    return Verdict(Action.CONFLICT, "the object already exists without the patch" if is_unchanged else why, fields)


def differences(
    identity: Identity, stored: JsonObject, living: JsonObject, context: ExportContext, *, is_patched: bool = False
) -> tuple[FieldChange, ...]:
    """The fields that a restore would have to change in `living`."""
    compare = drift if context.keeps_addresses else written_fields  # another cluster has other addresses and volumes
    fields = compare(identity, stored, living, context)
    if volume := text(living, "spec", "volumeName"):  # an export for another cluster does not have it
        fields = tuple(field._replace(after=volume) if field.path == "spec.volumeName" else field for field in fields)
    return without_completions(identity, fields) if is_patched else fields


def without_completions(identity: Identity, fields: tuple[FieldChange, ...]) -> tuple[FieldChange, ...]:
    """The differences of a patched object, without those that the server makes: it assigns addresses, and tidies empty maps."""
    if not is_of_kubernetes(identity.group):
        return fields
    return tuple(
        field
        for field in fields
        if (field.before, field.after) not in (({}, MISSING), (MISSING, {}))
        and not (identity.resource == "services" and field.before is MISSING and _ASSIGNED.search(field.path))
    )


def has_changed(planned: JsonObject, found: JsonObject) -> bool:
    """Whether an object has other content than the plan has shown and saved. Controllers may write its status at any time."""
    return bool(compare_objects(planned, found, STANDARD))


def is_unfinished(living: JsonObject) -> bool:
    """Whether an earlier run created the object and did not finish it."""
    return any(text(entry, "manager") == UNFINISHED for entry in mappings(living, "metadata", "managedFields"))


def is_recreation(stored: JsonObject, living: JsonObject) -> bool:
    """Whether `living` was created in the place of `stored`, as by an earlier run, and no other controller has adopted it.

    Such an object needs what `stored` has needed, also its owners. Otherwise a repeated command would forget what the first one
    could not restore, and end with status 0.
    """
    before, now = (
        (text(owner, "kind"), text(owner, "name")) for owner in (controller_of(stored), controller_of(living))
    )
    is_adopted = any(now) and now != before
    return text(living, "metadata", "uid") not in ("", text(stored, "metadata", "uid")) and not is_adopted


def has_come_back(needed: KubernetesObject | None, living: JsonObject, context: ExportContext) -> bool:
    """Whether a needed object may be the work of an earlier run, which has not restored all that this object needs in turn.

    Classes, roles and definitions do not count, because another cluster has its own, with the same content.
    """
    if needed is None or needed.json is None or not is_recreation(needed.json, living):
        return False
    identity = needed.identity
    if not identity.namespace and is_of_kubernetes(identity.group) and identity.kind != "Namespace":
        return False
    return is_unfinished(living) or judge(identity, needed.json, living, context).action is Action.KEEP


def has_lost_aggregation(stored: JsonObject, living: JsonObject) -> bool:
    """Whether an aggregated ClusterRole was created again without its `aggregationRule`.

    The aggregation controller writes with server-side apply. If the role has just been deleted, that creates it, with rules only.
    A role that anybody else has written does not count: with the `aggregationRule`, the controller would replace its rules.
    """
    writers = {text(entry, "manager") for entry in mappings(living, "metadata", "managedFields")}
    is_same = text(living, "metadata", "uid") == text(stored, "metadata", "uid")
    return writers == {_AGGREGATION_CONTROLLER} and not is_same and "aggregationRule" in stored


def _is_made_by_others(identity: Identity) -> bool:
    """Whether the object is often created again before a restore: a namespace, its ServiceAccount `default`, or a Node."""
    is_default_account = (identity.group_resource, identity.name) == ("serviceaccounts", "default")
    return is_default_account or identity.group_resource in ("namespaces", "nodes")
