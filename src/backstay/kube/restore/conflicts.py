"""Compare an object in the source with the live object of the same name, and decide which restore action to take."""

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
"""The field manager that marks a restored object until its status and original field managers have been restored."""

CHANGED_SINCE_PLAN = "the object was modified after the restore was planned"
STILL_THERE = "the old object is still being deleted"

_ASSIGNED = re.compile(r"^spec\..*(clusterIPs?|[nN]odePort|ipFamilies|ipFamilyPolicy)$")
_AGGREGATION_CONTROLLER = "clusterrole-aggregation-controller"


class Verdict(NamedTuple):
    """The restore action for an object, with the reason and the fields that differ."""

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
    """Decide which restore action to take for `stored`. `living` is the live object with the same name, or None if
    there is none.
    """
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
    """Return the fields that a restore would have to change in the live object `living`."""
    # Ignore addresses and volumes when restoring to a different cluster.
    compare = drift if context.keeps_addresses else written_fields
    fields = compare(identity, stored, living, context)
    # For a restore to a different cluster, the comparison strips `volumeName`. Put the live value back so that the
    # report shows it.
    if volume := text(living, "spec", "volumeName"):
        fields = tuple(field._replace(after=volume) if field.path == "spec.volumeName" else field for field in fields)
    return without_completions(identity, fields) if is_patched else fields


def without_completions(identity: Identity, fields: tuple[FieldChange, ...]) -> tuple[FieldChange, ...]:
    """Filter out the differences that the API server itself introduces in a patched object, such as assigned addresses
    and normalised empty maps.
    """
    if not is_of_kubernetes(identity.group):
        return fields
    return tuple(
        field
        for field in fields
        if (field.before, field.after) not in (({}, MISSING), (MISSING, {}))
        and not (identity.resource == "services" and field.before is MISSING and _ASSIGNED.search(field.path))
    )


def has_changed(planned: JsonObject, found: JsonObject) -> bool:
    """Check whether an object's content has changed since the plan was made. The status is ignored because controllers
    can update it at any time.
    """
    return bool(compare_objects(planned, found, STANDARD))


def is_unfinished(living: JsonObject) -> bool:
    """Check whether a restore wrote the object but did not finish restoring it."""
    return any(text(entry, "manager") == UNFINISHED for entry in mappings(living, "metadata", "managedFields"))


def is_recreation(stored: JsonObject, living: JsonObject) -> bool:
    """Check whether the live object `living` is a recreation of the backed-up object `stored`, for example by an
    earlier restore. It must have a new UID and must not have been adopted by a different controller.

    The planner follows the dependencies and owners of a recreated object as it does for the backed-up one. Otherwise, a
    rerun would overlook the objects that the first attempt failed to restore, and would exit with status 0.
    """
    before, now = (
        (text(owner, "kind"), text(owner, "name")) for owner in (controller_of(stored), controller_of(living))
    )
    is_adopted = any(now) and now != before
    return text(living, "metadata", "uid") not in ("", text(stored, "metadata", "uid")) and not is_adopted


def has_come_back(needed: KubernetesObject | None, living: JsonObject, context: ExportContext) -> bool:
    """Check whether a dependency may have been recreated by an earlier restore, in which case its own dependencies may
    still be missing.

    Built-in cluster-scoped objects such as classes, ClusterRoles and CRDs never qualify, because another cluster can
    have identical ones without any restore. Namespaces can qualify.
    """
    if needed is None or needed.json is None or not is_recreation(needed.json, living):
        return False
    identity = needed.identity
    if not identity.namespace and is_of_kubernetes(identity.group) and identity.kind != "Namespace":
        return False
    return is_unfinished(living) or judge(identity, needed.json, living, context).action is Action.KEEP


def has_lost_aggregation(stored: JsonObject, living: JsonObject) -> bool:
    """Check whether an aggregated ClusterRole was recreated without its `aggregationRule`.

    The aggregation controller writes the rules with server-side apply, which recreates a role that was just deleted,
    but with only its rules. The result is False if any other field manager has written to the role, because restoring
    the `aggregationRule` would make the controller replace that manager's rules.
    """
    writers = {text(entry, "manager") for entry in mappings(living, "metadata", "managedFields")}
    is_same = text(living, "metadata", "uid") == text(stored, "metadata", "uid")
    return writers == {_AGGREGATION_CONTROLLER} and not is_same and "aggregationRule" in stored


def _is_made_by_others(identity: Identity) -> bool:
    """Check whether the object is commonly recreated before a restore: a namespace, a `default` ServiceAccount or a Node."""
    is_default_account = (identity.group_resource, identity.name) == ("serviceaccounts", "default")
    return is_default_account or identity.group_resource in ("namespaces", "nodes")
