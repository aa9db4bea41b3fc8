"""Warnings about what Kubernetes will do when exported objects are applied.

For example, a PVC that specifies a volume is bound only if the volume's `claimRef` has no UID or has the PVC's UID.
After a PVC is deleted, its `Released` volume keeps the old UID, so a new PVC stays pending until that UID is removed.
"""

from enum import Enum

from backstay.kube.export.api_upgrades import has_unknown_effects
from backstay.kube.export.strip_by_kind import has_unknown_origin
from backstay.kube.safe_access import mapping, mappings, text
from backstay.kube.values import Identity, JsonObject


class Remark(Enum):
    """A warning that is shown once for all of the objects to which it applies."""

    PORTS = (
        "these Services keep their node ports, so `kubectl apply` will fail if one of the ports is already allocated"
    )
    NEW_VOLUME = (
        "these PVCs were exported without their volume binding, because the volume is not exported or has a "
        "different storage class. Each PVC will get a new, empty volume unless the target cluster has a matching "
        "unbound volume"
    )
    WAITS = "these PersistentVolumes still refer to a deleted PVC, so the new PVC will remain pending"
    EFFECTS = (
        "these webhooks were changed to `sideEffects: NoneOnDryRun` because API servers reject the original value; "
        "check that the webhooks have no side effects during a dry run"
    )

    def __str__(self) -> str:
        return self.value


def remark(
    identity: Identity, json: JsonObject, made: JsonObject, volume: JsonObject | None
) -> tuple[Remark, str] | None:
    """Return the warning for an exported object and the name of the affected object, or None if there is no warning.

    `json` is the object as stored, and `made` is the object as exported. For a PVC, `volume` is its PersistentVolume,
    which may still be bound to a deleted PVC.
    """
    if any(map(has_unknown_effects, mappings(json, "webhooks"))):
        return Remark.EFFECTS, str(identity)
    if identity.group:
        return None
    if identity.resource == "services" and has_unknown_origin(json):
        has_ports = any("nodePort" in port for port in mappings(made, "spec", "ports"))
        return (Remark.PORTS, str(identity)) if has_ports else None
    name = text(json, "spec", "volumeName")
    if identity.resource != "persistentvolumeclaims" or not name:
        return None
    if not text(made, "spec", "volumeName"):
        return Remark.NEW_VOLUME, str(identity)
    return (Remark.WAITS, name) if text(mapping(volume, "spec", "claimRef"), "uid") else None
