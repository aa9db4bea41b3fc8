"""The disk that a PersistentVolume stands for. The name of a volume says nothing about it: anybody can use that name again."""

import json
import posixpath

from backstay.kube.safe_access import mapping, text
from backstay.kube.values import JsonObject

_NOT_SOURCES = ("capacity", "claimRef", "nodeAffinity")
_ON_A_NODE = ("hostPath", "local")
_MOUNT_SETTINGS = ("fsType", "readOnly", "secretRef", "type")
_PROVISIONER = "storage.kubernetes.io/csiProvisionerIdentity"
_KEEPING_DRIVERS = {
    "efs.csi.aws.com": "by default, EFS retains the directory of a deleted access point",
    "nfs.csi.k8s.io": "the directory may have been retained or archived, depending on the driver's onDelete setting",
    "smb.csi.k8s.io": "the directory may have been retained or archived, depending on the driver's onDelete setting",
}
_ANY_STORAGE = "the disk, or a snapshot of it, may still exist in the storage backend"


def source_of(volume: JsonObject | None) -> JsonObject:
    """The fields of a volume's specification that identify its disk."""
    spec = mapping(volume, "spec")
    if "csi" in spec:
        return {"csi": {name: text(spec, "csi", name) for name in ("driver", "volumeHandle")}}
    for kind, source in spec.items():
        if isinstance(source, dict) and kind not in _NOT_SOURCES:
            place = {name: value for name, value in source.items() if name not in _MOUNT_SETTINGS}
            return {kind: place, "nodeAffinity": spec.get("nodeAffinity") if kind in _ON_A_NODE else None}
    return {}


def disk_of(volume: JsonObject | None) -> str:
    """A text that is equal for two volumes of the same disk; empty if the volume has no source."""
    source = source_of(volume)
    return json.dumps(source, sort_keys=True) if source else ""


def is_same_disk(volume: JsonObject | None, other: JsonObject | None) -> bool:
    """Whether two volumes are one object, or have the same disk."""
    uid = text(volume, "metadata", "uid")
    return (bool(uid) and uid == text(other, "metadata", "uid")) or disk_of(volume) == disk_of(other)


def is_on_a_node(volume: JsonObject | None) -> bool:
    """Whether the disk is a path on one machine."""
    return any(kind in mapping(volume, "spec") for kind in _ON_A_NODE)


def differ_in_attributes(volume: JsonObject | None, other: JsonObject | None) -> bool:
    """Whether two CSI volumes differ in an attribute that both have, such as the server. A handle is unique only in one cluster."""
    own, others = (mapping(each, "spec", "csi", "volumeAttributes") for each in (volume, other))
    return any(own[name] != others[name] for name in (own.keys() & others.keys()) - {_PROVISIONER})


def loses_data(volume: JsonObject | None) -> bool:
    """Whether the reclaim policy tells the storage to delete the data together with the claim."""
    return text(volume, "spec", "persistentVolumeReclaimPolicy") in ("Delete", "Recycle")


def where_data_may_lie(volume: JsonObject | None) -> str:
    """Where to look for the data of a deleted volume. Some provisioners only rename it, and backstay cannot ask the storage."""
    if nfs := mapping(volume, "spec", "nfs"):
        parent, name = posixpath.split(text(nfs, "path").rstrip("/"))
        share = f"{text(nfs, 'server')}:{parent}"
        return f"look for {name} or archived-{name} in {share}: NFS provisioners often only rename the directory"
    if csi := mapping(volume, "spec", "csi"):
        driver = text(csi, "driver")
        return f"look for {text(csi, 'volumeHandle')} (driver {driver}): {_KEEPING_DRIVERS.get(driver, _ANY_STORAGE)}"
    for kind, source in source_of(volume).items():
        return f"look for {kind} {' '.join(map(str, source.values()))}: {_ANY_STORAGE}"
    return _ANY_STORAGE


def claim_named_by(volume: JsonObject | None) -> tuple[str, str] | None:
    """The namespace and the name of the claim that has the volume, or for which it is reserved; None for a free volume."""
    claim = mapping(volume, "spec", "claimRef")
    return (text(claim, "namespace"), text(claim, "name")) if claim else None
