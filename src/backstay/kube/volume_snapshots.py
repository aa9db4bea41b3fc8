"""VolumeSnapshots and their contents, as the CSI snapshot controller treats them.

A VolumeSnapshot that names a claim is an order to take a snapshot now. Created again, it would take a new one under the old name.
So it comes back in the form that Kubernetes calls pre-provisioned: it names a VolumeSnapshotContent, and that content names the
snapshot on the storage by its handle.
"""

from backstay.kube.safe_access import mapping, text
from backstay.kube.values import JsonObject

GROUP = "snapshot.storage.k8s.io"
SNAPSHOTS, CONTENTS = f"volumesnapshots.{GROUP}", f"volumesnapshotcontents.{GROUP}"
OF_GROUPS = tuple(f"{name}.group{GROUP}" for name in ("volumegroupsnapshots", "volumegroupsnapshotcontents"))
"""The snapshots of several volumes at once. They would be taken anew too."""
RESTORED_SUFFIX = "-restored"
"""Of the second content for a snapshot. The controller binds no new VolumeSnapshot to a content that it has made itself."""


def content_name(snapshot: JsonObject | None) -> str:
    """The name of the snapshot's content; empty if the snapshot has not been taken."""
    named = text(snapshot, "spec", "source", "volumeSnapshotContentName")
    return named or text(snapshot, "status", "boundVolumeSnapshotContentName")


def handle_of(content: JsonObject | None) -> str:
    """The storage's name for the snapshot; empty if the storage has not taken it."""
    return text(content, "spec", "source", "snapshotHandle") or text(content, "status", "snapshotHandle")


def snapshot_named_by(content: JsonObject | None) -> tuple[str, str]:
    """The namespace and the name of the content's VolumeSnapshot."""
    snapshot = mapping(content, "spec", "volumeSnapshotRef")
    return text(snapshot, "namespace"), text(snapshot, "name")


def is_pre_provisioned(content: JsonObject | None) -> bool:
    """Whether a new VolumeSnapshot can name this content."""
    return bool(text(content, "spec", "source", "snapshotHandle"))


def is_retained(content: JsonObject | None) -> bool:
    """Whether the storage keeps the snapshot when its VolumeSnapshot is deleted."""
    return text(content, "spec", "deletionPolicy") == "Retain"
