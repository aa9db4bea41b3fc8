"""When an object has been recreated, adapt its backed-up version so that a restore preserves the values that Kubernetes
or Helm assigned to the new object.
"""

from collections.abc import Sequence

from backstay.kube.compare import MISSING, FieldChange
from backstay.kube.finalizers import is_terminating
from backstay.kube.restore.conflicts import is_recreation
from backstay.kube.restore.service_addresses import changed_addresses, with_assigned_addresses
from backstay.kube.restore.steps import Step
from backstay.kube.safe_access import mapping, mappings, text
from backstay.kube.values import Identity, JsonObject

_HELM_MARKS = {
    "annotations": ("helm.sh/resource-policy", "meta.helm.sh/release-name", "meta.helm.sh/release-namespace"),
    "labels": ("app.kubernetes.io/managed-by",),
}
_TAINTS_OF_KUBERNETES = ("node.kubernetes.io/", "node.cloudprovider.kubernetes.io/")


def with_helm_marks(stored: JsonObject, living: JsonObject) -> JsonObject:
    """Return the backed-up object (`stored`), adding any Helm labels and annotations that only the live object
    (`living`) has.

    Otherwise, the object could lose its `keep` resource policy, and the next `helm uninstall` would delete it.
    """
    if mapping(living, "metadata", "annotations").keys().isdisjoint(_HELM_MARKS["annotations"]):
        return stored
    metadata = dict(mapping(stored, "metadata"))
    for part, names in _HELM_MARKS.items():
        if marks := {name: value for name, value in mapping(living, "metadata", part).items() if name in names}:
            metadata[part] = marks | mapping(metadata, part)
    return {**stored, "metadata": metadata}


def keep_assigned_addresses(step: Step, living: JsonObject | None) -> bool:
    """Update the step's Service to use the addresses that Kubernetes assigned to the recreated Service. Return True if
    the step was changed.
    """
    if step.identity.group_resource != "services" or not living or is_terminating(living):
        return False
    is_patched = step.unpatched is not None and bool(changed_addresses(step.identity, step.unpatched, step.stored))
    if is_patched or not is_recreation(step.stored, living):
        return False
    if (adapted := with_assigned_addresses(step.stored, living)) == step.stored:
        return False
    step.with_old_addresses = step.with_old_addresses or step.stored
    step.stored = adapted
    step.adaptation = "it was recreated and keeps its new address"
    return True


def is_extended_definition(identity: Identity, fields: Sequence[FieldChange]) -> bool:
    """Check whether the live object is a CRD that only adds fields to the backed-up version."""
    return identity.kind == "CustomResourceDefinition" and all(field.before is MISSING for field in fields)


def registered_node(stored: JsonObject, living: JsonObject) -> JsonObject:
    """Merge the labels, taints and user annotations of a backed-up Node into the live Node, keeping the live addresses
    and state.
    """
    metadata = dict(mapping(stored, "metadata"))
    of_kubelet = {
        name: value for name, value in mapping(living, "metadata", "labels").items() if "kubernetes.io/" in name
    }
    wanted = {"labels": mapping(metadata, "labels") | of_kubelet, "annotations": _annotations_of_people(stored)}
    for part, marks in wanted.items():
        metadata[part] = mapping(living, "metadata", part) | marks
    chosen = [
        taint
        for taint in mappings(stored, "spec", "taints")
        if not text(taint, "key").startswith(_TAINTS_OF_KUBERNETES)
    ]
    taints = {
        (text(taint, "key"), text(taint, "effect")): taint for taint in (*mappings(living, "spec", "taints"), *chosen)
    }
    spec = mapping(living, "spec") | ({"taints": list(taints.values())} if taints else {})
    return {**stored, "metadata": {name: value for name, value in metadata.items() if value != {}}, "spec": spec}


def _annotations_of_people(node: JsonObject) -> JsonObject:
    """Return the Node annotations that were set with kubectl.

    The other annotations are omitted because they hold details from when the Node was last registered, such as a tunnel
    address.
    """
    entries = (
        entry for entry in mappings(node, "metadata", "managedFields") if text(entry, "manager").startswith("kubectl")
    )
    fields = {field for entry in entries for field in mapping(entry, "fieldsV1", "f:metadata", "f:annotations")}
    return {name: value for name, value in mapping(node, "metadata", "annotations").items() if f"f:{name}" in fields}
