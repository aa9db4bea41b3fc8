"""Identifies the disk that backs a PersistentVolume. The volume's name cannot be used for this, because names can be reused."""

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
    """Return the fields of a PersistentVolume's spec that identify its disk."""
    spec = mapping(volume, "spec")
    if "csi" in spec:
        return {"csi": {name: text(spec, "csi", name) for name in ("driver", "volumeHandle")}}
    for kind, source in spec.items():
        if isinstance(source, dict) and kind not in _NOT_SOURCES:
            place = {name: value for name, value in source.items() if name not in _MOUNT_SETTINGS}
            return {kind: place, "nodeAffinity": spec.get("nodeAffinity") if kind in _ON_A_NODE else None}
    return {}


def disk_of(volume: JsonObject | None) -> str:
    """Return a string that identifies the volume's disk, or "" if the volume has no source."""
    source = source_of(volume)
    return json.dumps(source, sort_keys=True) if source else ""


def is_same_disk(volume: JsonObject | None, other: JsonObject | None) -> bool:
    """Check whether two PersistentVolumes are the same object or are backed by the same disk."""
    uid = text(volume, "metadata", "uid")
    return (bool(uid) and uid == text(other, "metadata", "uid")) or disk_of(volume) == disk_of(other)


def is_on_a_node(volume: JsonObject | None) -> bool:
    """Check whether the volume is backed by a path on a single node (`hostPath` or `local`)."""
    return any(kind in mapping(volume, "spec") for kind in _ON_A_NODE)


def differ_in_attributes(volume: JsonObject | None, other: JsonObject | None) -> bool:
    """Check whether two CSI volumes have different values for a shared attribute, such as the server. The provisioner
    identity is ignored. Comparing their volume handles is not enough, because a handle is only unique within one
    cluster.
    """
    own, others = (mapping(each, "spec", "csi", "volumeAttributes") for each in (volume, other))
    return any(own[name] != others[name] for name in (own.keys() & others.keys()) - {_PROVISIONER})


def loses_data(volume: JsonObject | None) -> bool:
    """Check whether the volume's reclaim policy deletes its data when the PVC is deleted."""
    return text(volume, "spec", "persistentVolumeReclaimPolicy") in ("Delete", "Recycle")


def where_data_may_lie(volume: JsonObject | None) -> str:
    """Return a hint on where the data of a deleted volume may still exist. Some provisioners only rename the directory,
    and backstay cannot query the storage backend.
    """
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
    """Return the namespace and name of the PVC that the volume is bound to or reserved for, or None if it is unclaimed."""
    claim = mapping(volume, "spec", "claimRef")
    return (text(claim, "namespace"), text(claim, "name")) if claim else None
