"""The disk that a PersistentVolume stands for. The name of a volume says nothing about it: anybody can use that name again."""

from __future__ import annotations

import json

from backstay.kube.safe_access import mapping, text
from backstay.kube.values import JsonObject

_NOT_SOURCES = ("capacity", "claimRef", "nodeAffinity")
_ON_A_NODE = ("hostPath", "local")
_MOUNT_SETTINGS = ("fsType", "readOnly", "secretRef", "type")


def disk_of(volume: JsonObject | None) -> str:
    """A text that is equal for two volumes of the same disk; empty if the volume has no source."""
    spec = mapping(volume, "spec")
    if "csi" in spec:
        return json.dumps(["csi", text(spec, "csi", "driver"), text(spec, "csi", "volumeHandle")])
    for kind, source in spec.items():
        if isinstance(source, dict) and kind not in _NOT_SOURCES:
            place = {name: value for name, value in source.items() if name not in _MOUNT_SETTINGS}
            return json.dumps([kind, place, spec.get("nodeAffinity") if kind in _ON_A_NODE else None], sort_keys=True)
    return ""


def is_same_disk(volume: JsonObject | None, other: JsonObject | None) -> bool:
    """Whether two volumes are one object, or have the same disk."""
    uid = text(volume, "metadata", "uid")
    return (bool(uid) and uid == text(other, "metadata", "uid")) or disk_of(volume) == disk_of(other)


def is_on_a_node(volume: JsonObject | None) -> bool:
    """Whether the disk is a path on one machine."""
    return any(kind in mapping(volume, "spec") for kind in _ON_A_NODE)


def loses_data(volume: JsonObject | None) -> bool:
    """Whether the reclaim policy makes the storage delete the data together with the claim."""
    return text(volume, "spec", "persistentVolumeReclaimPolicy") in ("Delete", "Recycle")


def claim_named_by(volume: JsonObject | None) -> tuple[str, str] | None:
    """The namespace and the name of the claim that has the volume, or for which it is reserved; None for a free volume."""
    claim = mapping(volume, "spec", "claimRef")
    return (text(claim, "namespace"), text(claim, "name")) if claim else None
