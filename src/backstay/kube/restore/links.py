"""Repair the UID references between objects and their owners, and between PersistentVolumes and their PVCs.

A restored object gets a new UID. Objects that survived the deletion, or that were restored earlier, must therefore be
patched to refer to the new UID.
"""

from collections.abc import Callable, Container

from backstay.kube.export.creators import controller_of
from backstay.kube.export.references import Reference
from backstay.kube.finalizers import is_terminating
from backstay.kube.restore.steps import Step
from backstay.kube.safe_access import is_true, mapping, mappings, text
from backstay.kube.values import JsonObject

LookUp = Callable[[Reference], JsonObject | None]


def link_patch(step: Step, found: JsonObject, look_up: LookUp) -> JsonObject:
    """Return a merge patch that repairs the UID references of the live object `found`, or an empty patch if none is
    needed.

    The patch includes the `resourceVersion`, so it fails if the object is modified concurrently.
    """
    patch: JsonObject = {}
    if (owners := linked_owners(step, found, look_up)) is not None:
        patch["metadata"] = {"ownerReferences": owners}
    claim = claim_of(found, look_up) if step.identity.group_resource == "persistentvolumes" else None
    # Kubernetes binds a new PVC to a volume that is reserved for its name, but does not rebind a PVC in the `Lost`
    # phase. For such a PVC, set the UID in the volume's `claimRef` explicitly.
    if text(claim, "status", "phase") == "Lost" and not text(found, "spec", "claimRef", "uid"):
        patch["spec"] = {"claimRef": {"uid": text(claim, "metadata", "uid")}}
    if patch:
        patch["metadata"] = {
            **mapping(patch, "metadata"),
            "resourceVersion": text(found, "metadata", "resourceVersion"),
        }
    return patch


def unlink_patch(step: Step, found: JsonObject, deleted: Container[Reference]) -> JsonObject:
    """Return a merge patch that removes the references to `deleted` owners, so that the object is not garbage-collected."""
    uids = {text(owner, "uid") for owner, reference in step.owners if reference in deleted}
    present = mappings(found, "metadata", "ownerReferences")
    kept = [owner for owner in present if text(owner, "uid") not in uids]
    if kept == present:
        return {}
    return {
        "metadata": {"resourceVersion": text(found, "metadata", "resourceVersion"), "ownerReferences": kept or None}
    }


def claim_of(volume: JsonObject, look_up: LookUp) -> JsonObject | None:
    """Return the live PVC that the volume's `claimRef` refers to, provided that the PVC also refers to the volume."""
    namespace, name = (text(volume, "spec", "claimRef", part) for part in ("namespace", "name"))
    claim = look_up(Reference("", "PersistentVolumeClaim", namespace, name)) if name else None
    return claim if text(claim, "spec", "volumeName") == text(volume, "metadata", "name") else None


def linked_owners(step: Step, found: JsonObject, look_up: LookUp) -> list[JsonObject] | None:
    """Return the owner references of `found` with the missing references to live owners added, or None if there are
    none to add.
    """
    present = references = mappings(found, "metadata", "ownerReferences")
    for owner, reference in step.owners:
        living = look_up(reference)
        uid = text(living, "metadata", "uid")
        if not uid or is_terminating(living) or any(text(other, "uid") == uid for other in references):
            continue
        others = [other for other in references if text(other, "uid") != text(owner, "uid")]
        if is_true(owner, "controller") and controller_of({"metadata": {"ownerReferences": others}}):
            continue  # Another controller has adopted the object.
        references = [*others, {**owner, "uid": uid}]
    return None if references is present else references
