"""Choose the VolumeSnapshotContent that reconnects a restored VolumeSnapshot to its original data.

If the data was retained, the choice depends on the original content:

* If it was pre-provisioned, it is unbound from the deleted snapshot and reused.
* If the snapshot controller created it, it is left unchanged, and a second one is created with the same snapshot
  handle.
* If it no longer exists, it is restored from the source.
"""

from collections.abc import Callable
from typing import NamedTuple

from backstay.kube.export.references import Reference, content_reference
from backstay.kube.finalizers import is_terminating
from backstay.kube.safe_access import mapping, text
from backstay.kube.values import JsonObject
from backstay.kube.volume_snapshots import (
    RESTORED_SUFFIX,
    content_name,
    handle_of,
    is_pre_provisioned,
    is_retained,
    snapshot_named_by,
)

NEVER_TAKEN = "the backup was taken before the storage backend had created this snapshot"
NOT_RETAINED = "its deletionPolicy is Delete, so the storage snapshot is deleted along with its VolumeSnapshot"


class Binding(NamedTuple):
    """The VolumeSnapshotContent that was chosen for a restored snapshot. `content` is its name. If none is available,
    `why` gives the reason.
    """

    content: str = ""
    why: str = ""
    is_missing: bool = False
    """Whether the VolumeSnapshotContent must be restored from the source."""
    second: JsonObject | None = None
    """A second VolumeSnapshotContent to create alongside the one that the controller created."""


def bind(
    snapshot: JsonObject, stored: JsonObject | None, find_living: Callable[[Reference], JsonObject | None]
) -> Binding:
    """Determine how to bind a VolumeSnapshot that is missing from the cluster. `stored` is its VolumeSnapshotContent in
    the source.
    """
    name, place = content_name(snapshot), (text(snapshot, "metadata", "namespace"), text(snapshot, "metadata", "name"))
    if not name:
        return Binding(why=NEVER_TAKEN)
    second = name + RESTORED_SUFFIX
    present = {each: find_living(content_reference(each)) for each in (name, second)}
    first = present[name]
    if first == {}:
        return Binding(why=f"its VolumeSnapshotContent {name} cannot be read")
    handle = handle_of(stored) or handle_of(first)

    def is_own(content: JsonObject | None) -> bool:
        return handle_of(content) == handle and snapshot_named_by(content) == place

    for each, content in present.items():
        is_safe = is_retained(content) or not text(content, "spec", "volumeSnapshotRef", "uid")
        if is_pre_provisioned(content) and is_own(content) and is_safe and not is_terminating(content):
            return Binding(each)
    if first is None:
        gone = f"its VolumeSnapshotContent {name} does not exist in the cluster or in the backup"
        return Binding(why=gone) if stored is None else Binding(name, is_missing=True)
    if not handle:
        return Binding(why=NEVER_TAKEN)
    if not is_own(first) or present[second] is not None:
        return Binding(why=f"its VolumeSnapshotContent {name} now belongs to a different snapshot")
    if not is_retained(first):
        return Binding(why=f"its VolumeSnapshotContent {name} is not retained: {NOT_RETAINED}")
    marks = {part: value for part, value in mapping(first, "metadata").items() if part in ("labels", "annotations")}
    return Binding(second, second={**first, "metadata": {"name": second, **marks}})


def why_unbound(snapshot: JsonObject, content: JsonObject | None) -> str:
    """Explain why a restored VolumeSnapshot is not bound to its VolumeSnapshotContent. Return an empty string if it is
    bound, or if the controller is about to bind it.
    """
    if content is None or is_terminating(content):
        return f"its VolumeSnapshotContent {content_name(snapshot)} is missing"
    if text(content, "spec", "volumeSnapshotRef", "uid") not in ("", text(snapshot, "metadata", "uid")):
        return f"its VolumeSnapshotContent {content_name(snapshot)} is bound to a different snapshot"
    return text(snapshot, "status", "error", "message")
