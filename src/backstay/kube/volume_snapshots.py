"""Helpers for VolumeSnapshots and VolumeSnapshotContents that follow the behaviour of the CSI snapshot controller.

Recreating a VolumeSnapshot that refers to a PVC would take a new snapshot under the old name. It is therefore restored
as a pre-provisioned snapshot, which refers to a VolumeSnapshotContent that identifies the storage snapshot by its
handle.
"""

from backstay.kube.safe_access import mapping, text
from backstay.kube.values import JsonObject

GROUP = "snapshot.storage.k8s.io"
SNAPSHOTS, CONTENTS = f"volumesnapshots.{GROUP}", f"volumesnapshotcontents.{GROUP}"
OF_GROUPS = tuple(f"{name}.group{GROUP}" for name in ("volumegroupsnapshots", "volumegroupsnapshotcontents"))
"""The volume group snapshot resources. Recreating one of these objects would also take a new snapshot."""
RESTORED_SUFFIX = "-restored"
"""The name suffix for a second VolumeSnapshotContent, which a restore creates in addition to the original.

The original cannot be reused, because the snapshot controller does not bind a new VolumeSnapshot to a
VolumeSnapshotContent that the controller itself created.
"""


def content_name(snapshot: JsonObject | None) -> str:
    """Return the name of the snapshot's VolumeSnapshotContent, or an empty string if the snapshot has not been taken."""
    named = text(snapshot, "spec", "source", "volumeSnapshotContentName")
    return named or text(snapshot, "status", "boundVolumeSnapshotContentName")


def handle_of(content: JsonObject | None) -> str:
    """Return the storage backend's handle for the snapshot, or an empty string if the snapshot has not been taken."""
    return text(content, "spec", "source", "snapshotHandle") or text(content, "status", "snapshotHandle")


def snapshot_named_by(content: JsonObject | None) -> tuple[str, str]:
    """Return the namespace and name of the VolumeSnapshot that the content refers to."""
    snapshot = mapping(content, "spec", "volumeSnapshotRef")
    return text(snapshot, "namespace"), text(snapshot, "name")


def is_pre_provisioned(content: JsonObject | None) -> bool:
    """Check whether the VolumeSnapshotContent is pre-provisioned, so that a new VolumeSnapshot can bind to it."""
    return bool(text(content, "spec", "source", "snapshotHandle"))


def is_retained(content: JsonObject | None) -> bool:
    """Check whether the storage snapshot is kept when its VolumeSnapshot is deleted."""
    return text(content, "spec", "deletionPolicy") == "Retain"
