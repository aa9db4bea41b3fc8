"""Finds the content through which a VolumeSnapshot stands for its old data again, or the reason why there is none.

the cluster has                    the snapshot names
a pre-provisioned content          that content, which is freed from the deleted snapshot
a content that the controller made a second content with the same handle; the first one stays as it is
no content                         the content of the source, which is restored too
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
    """The name of the `content` for a snapshot, or `why` it has none."""

    content: str = ""
    why: str = ""
    is_missing: bool = False
    """Whether the content must be restored from the source."""
    second: JsonObject | None = None
    """The content to create beside the one that the controller has made."""


def bind(
    snapshot: JsonObject, stored: JsonObject | None, find_living: Callable[[Reference], JsonObject | None]
) -> Binding:
    """The binding of a snapshot that the cluster lacks. `stored` is its content in the source."""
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
    """Why a restored snapshot does not stand for `content`; empty if it does, or will as soon as the controller has seen it."""
    if content is None or is_terminating(content):
        return f"its VolumeSnapshotContent {content_name(snapshot)} is missing"
    if text(content, "spec", "volumeSnapshotRef", "uid") not in ("", text(snapshot, "metadata", "uid")):
        return f"its VolumeSnapshotContent {content_name(snapshot)} is bound to a different snapshot"
    return text(snapshot, "status", "error", "message")
