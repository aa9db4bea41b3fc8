"""Table columns for storage resources: PersistentVolumes, PVCs, StorageClasses, CSI drivers and VolumeAttachments."""

from collections.abc import Sequence

from backstay.kube.printers.columns import (
    AGE,
    NAME,
    UNSET,
    Column,
    Context,
    at,
    flag_at,
    items,
    part,
    size_at,
    text,
    words,
)
from backstay.kube.values import JsonObject

_MODES = {"ReadWriteOnce": "RWO", "ReadOnlyMany": "ROX", "ReadWriteMany": "RWX", "ReadWriteOncePod": "RWOP"}
_CLASS = "volume.beta.kubernetes.io/storage-class"
_DEFAULTS = ("storageclass.kubernetes.io/is-default-class", "storageclass.beta.kubernetes.io/is-default-class")


def access_modes(modes: list[str]) -> str:
    """Format access modes as abbreviations such as `RWO`, in a fixed order."""
    return ",".join(short for mode, short in _MODES.items() if mode in modes)


def _phase(item: JsonObject, _: Context) -> str:
    # New PersistentVolumes and PVCs are stored without a phase, and the API server shows them as Pending.
    is_deleted = part(item, "metadata", "deletionTimestamp") is not None
    return "Terminating" if is_deleted else text(item, "status", "phase", default="Pending")


def _storage_class(item: JsonObject, _: Context) -> str:
    annotated = part(item, "metadata", "annotations", _CLASS)
    return str(annotated) if annotated is not None else text(item, "spec", "storageClassName")


def _quantity(item: JsonObject, *path: str) -> str:
    return text(item, *path, "storage", default="0")


def _claim(item: JsonObject, _: Context) -> str:
    claim = part(item, "spec", "claimRef")
    return "" if claim is None else f"{text(claim, 'namespace')}/{text(claim, 'name')}"


_ATTRIBUTES = Column("VolumeAttributesClass", at("spec", "volumeAttributesClassName", default=UNSET))
_VOLUME_MODE = Column("VolumeMode", at("spec", "volumeMode", default=UNSET), wide=True)

VOLUME = (
    NAME,
    Column("Capacity", lambda item, _: _quantity(item, "spec", "capacity")),
    Column("Access Modes", lambda item, _: access_modes(words(item, "spec", "accessModes"))),
    Column("Reclaim Policy", at("spec", "persistentVolumeReclaimPolicy")),
    Column("Status", _phase),
    Column("Claim", _claim),
    Column("StorageClass", _storage_class),
    _ATTRIBUTES,
    Column("Reason", at("status", "reason")),
    AGE,
    _VOLUME_MODE,
)


def _is_bound(item: JsonObject) -> bool:
    return bool(text(item, "spec", "volumeName"))


CLAIM = (
    NAME,
    Column("Status", _phase),
    Column("Volume", at("spec", "volumeName")),
    Column("Capacity", lambda item, _: _quantity(item, "status", "capacity") if _is_bound(item) else ""),
    Column(
        "Access Modes", lambda item, _: access_modes(words(item, "status", "accessModes")) if _is_bound(item) else ""
    ),
    Column("StorageClass", _storage_class),
    _ATTRIBUTES,
    AGE,
    _VOLUME_MODE,
)


def is_default_class(item: JsonObject) -> bool:
    """Check whether a StorageClass is annotated as the default."""
    return any(text(item, "metadata", "annotations", name) == "true" for name in _DEFAULTS)


def _annotated_name(item: JsonObject, _: Context) -> str:
    return text(item, "metadata", "name") + (" (default)" if is_default_class(item) else "")


STORAGE_CLASS_AS_ANNOTATED = (
    Column("Name", _annotated_name, is_name=True),
    Column("Provisioner", at("provisioner")),
    Column("ReclaimPolicy", at("reclaimPolicy", default="Delete")),
    Column("VolumeBindingMode", at("volumeBindingMode", default="Immediate")),
    Column("AllowVolumeExpansion", flag_at("allowVolumeExpansion")),
    AGE,
)


def storage_class(listed: Sequence[JsonObject]) -> tuple[Column, ...]:
    """Return the columns for a list of StorageClasses.

    If several classes are annotated as the default, only the newest is marked as such. Ties are broken alphabetically
    by name.
    """
    defaults = sorted(
        (candidate for candidate in listed if is_default_class(candidate)),
        key=lambda candidate: text(candidate, "metadata", "name"),
    )
    effective = max(defaults, key=lambda default: text(default, "metadata", "creationTimestamp"), default=None)

    def name(item: JsonObject, _: Context) -> str:
        return text(item, "metadata", "name") + (" (default)" if item is effective else "")

    return (Column("Name", name, is_name=True), *STORAGE_CLASS_AS_ANNOTATED[1:])


VOLUME_ATTRIBUTES_CLASS = (NAME, Column("DriverName", at("driverName")), AGE)
VOLUME_ATTACHMENT = (
    NAME,
    # The API server also marks this column as a name column, so its values are prefixed with the kind whenever the name
    # is.
    Column("Attacher", at("spec", "attacher"), is_name=True),
    Column("PV", at("spec", "source", "persistentVolumeName")),
    Column("Node", at("spec", "nodeName")),
    Column("Attached", flag_at("status", "attached")),
    AGE,
)


def _token_requests(item: JsonObject, _: Context) -> str:
    if part(item, "spec", "tokenRequests") is None:
        return UNSET
    return ",".join(text(request, "audience") for request in items(item, "spec", "tokenRequests"))


CSI_DRIVER = (
    NAME,
    Column("AttachRequired", flag_at("spec", "attachRequired", default=True)),
    Column("PodInfoOnMount", flag_at("spec", "podInfoOnMount")),
    Column("StorageCapacity", flag_at("spec", "storageCapacity")),
    Column("TokenRequests", _token_requests),
    Column("RequiresRepublish", flag_at("spec", "requiresRepublish")),
    Column("Modes", lambda item, _: ",".join(words(item, "spec", "volumeLifecycleModes")) or "Persistent"),
    AGE,
)
CSI_NODE = (NAME, Column("Drivers", size_at("spec", "drivers")), AGE)
