"""Determine what a cluster lost between two points in time.

The result of `changes` is filtered to omit objects that have been restored or will be recreated automatically:

    deleted    the object is deleted or terminating, and will not be recreated automatically
    recreated  the object has a new UID and meaningful differences (`drift`), or is a PVC with a different disk
    changed    the object has meaningful differences
    created    the object did not exist before

    volumes    the PersistentVolumes of deleted PVCs, and whether their reclaim policy may have deleted the data

If the user specifies a resource type, its deleted objects are reported even if a controller creates them.

A restored object is not reported as lost, because its two versions are equal once the server-populated fields are
removed (see `kube.export`).
"""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum
from typing import NamedTuple

from backstay.kube.compare import Change, FieldChange, ObjectChange, compare_objects
from backstay.kube.compare.changes import changes
from backstay.kube.compare.noise import Noise
from backstay.kube.disks import is_same_disk, loses_data, source_of
from backstay.kube.export import ExportContext, Left, left_out
from backstay.kube.export.creators import Creator, creator_of, why_not_needed
from backstay.kube.export.drift import drift, is_authored
from backstay.kube.export.facts import look_up, restores_pod, selects_pods
from backstay.kube.export.references import Reference, deleted_with, storage_of
from backstay.kube.finalizers import is_terminating
from backstay.kube.objects.cluster import Objects
from backstay.kube.objects.existence import Names
from backstay.kube.release import Release
from backstay.kube.resources import Resource
from backstay.kube.safe_access import mapping, text
from backstay.kube.values import Identity, JsonObject, KubernetesObject
from backstay.sources.stored import StoredSource

_BY_ITSELF = frozenset({Left.MADE, Left.OWNED, Left.OF_POD, Left.TOKEN, Left.OVER, Left.ENDING})


class Fate(Enum):
    """What happened to a volume's data, as far as can be inferred from the Kubernetes objects."""

    DELETED = "the reclaim policy deletes the data"
    GONE = "the object was deleted, but the reclaim policy retains the data"
    THERE = "the volume still exists"

    def __str__(self) -> str:
        return self.value


class Volume(NamedTuple):
    """A PersistentVolume that was deleted, or whose PVC was deleted. `where` is the CSI driver and volume handle, or
    else the volume type.
    """

    name: str
    claim: str
    policy: str
    where: str
    fate: Fate


class NotListed(NamedTuple):
    """A deleted object that is not reported as lost. Kubernetes either manages it automatically (`comes_back`) or no
    longer needs it, as with a finished Job.
    """

    identity: Identity
    why: str
    comes_back: bool


class _NoiseExcept(Noise):
    def __init__(self, matters: Callable[[KubernetesObject], bool]) -> None:
        self._matters = matters

    def leaves_out_object(self, obj: KubernetesObject) -> bool:
        return super().leaves_out_object(obj) and not self._matters(obj)


@dataclass(slots=True)
class Lost:
    """A report of what was lost between two points in time. The counts are complete only after `changes` has been consumed."""

    changes: Iterator[ObjectChange]
    restored: int = 0
    """The number of objects that were recreated with the same content."""
    by_itself: int = 0
    """The number of changes that are not reported because they were routine activity of controllers, nodes or the API server."""
    rollout_revisions: Counter[str] = field(default_factory=Counter)
    """The number of rollout revisions that were deleted along with their workloads, by namespace.

    They are also counted as routine changes in `by_itself`. Restoring a workload restores its revisions too.
    """
    not_listed: list[NotListed] = field(default_factory=list)
    """The deleted objects that are not reported as lost because their deletion was routine. They are included in the
    `by_itself` count.
    """
    volumes: list[Volume] = field(default_factory=list)


def lost(
    before: Objects,
    after: Objects,
    *,
    resources: Sequence[Resource] = (),
    namespace: str | None = None,
    names: Sequence[str] = (),
) -> Lost:
    """Return the changes from `before` to `after`, normally omitting restored and automatically recreated objects."""
    answer = Lost(iter(()))
    release = max(before.release, after.release)
    by_key = not resources and all(isinstance(objects.source, StoredSource) for objects in (before, after))
    at_first, at_last = (_export_context(objects, release, namespace, by_key=by_key) for objects in (before, after))

    def matters(obj: KubernetesObject) -> bool:
        is_by_hand = obj.identity.resource.startswith("endpoint") and all(
            is_authored(obj.identity, obj.json, context) for context in (at_first, at_last)
        )
        return bool(resources) or is_by_hand

    found = changes(before, after, resources=resources, namespace=namespace, names=names, noise=_NoiseExcept(matters))
    answer.changes = _judged(answer, found, (before, at_first), (after, at_last), is_named=bool(resources))
    return answer


def _judged(
    answer: Lost,
    found: Iterator[ObjectChange],
    first: tuple[Objects, ExportContext],
    last: tuple[Objects, ExportContext],
    *,
    is_named: bool,
) -> Iterator[ObjectChange]:
    (before, at_first), (after, at_last) = first, last
    for change in found:
        if change.before is not None and change.after is not None and is_terminating(change.after.json):
            change = replace(change, change=Change.DELETED, fields=())
        other_disk = _other_disk(change, before, after)
        _note_volume(answer, change, before, after, has_other_disk=bool(other_disk))
        if change.change is Change.DELETED:
            is_own = change.before is None or not (is_named or _is_missed(change.before, at_first, before, after))
        elif change.change is Change.CREATED:
            is_own = _comes_by_itself(change.after, at_last)
        else:
            versions = ((change.before, at_first), (change.after, at_last))
            is_own = not any(obj and is_authored(obj.identity, obj.json, context) for obj, context in versions)
        if is_own:
            answer.by_itself += 1
            if change.change is Change.DELETED and change.before is not None:
                answer.not_listed.append(_not_listed(change.before, at_first))
            if change.change is Change.DELETED and _went_with_workload(change.before, at_first, after):
                answer.rollout_revisions[change.identity.namespace] += 1
            continue
        if change.change in (Change.RECREATED, Change.CHANGED):
            fields = _drift(change, at_first) + other_disk
            if not fields:
                answer.restored += change.change is Change.RECREATED
                answer.by_itself += change.change is Change.CHANGED
                continue
            change = replace(change, fields=fields)
        yield change


def _export_context(objects: Objects, release: Release, namespace: str | None, *, by_key: bool) -> ExportContext:
    return ExportContext(
        exists=Names(objects, namespace, by_key=by_key).has,
        has_selector=selects_pods(objects),
        restores_pod=restores_pod(objects),
        release=release,
    )


def _comes_by_itself(obj: KubernetesObject | None, context: ExportContext) -> bool:
    return obj is not None and left_out(obj.identity, obj.json, context) in _BY_ITSELF


def _is_missed(obj: KubernetesObject, context: ExportContext, before: Objects, after: Objects) -> bool:
    """Check whether a deleted object should be reported as lost.

    An object that a controller maintains is not reported if it is replaced automatically, or if it was only deleted as
    a side effect of deleting its owner or namespace.
    """
    identity, json = obj.identity, obj.json or {}
    creator = creator_of(identity, json, left_out(identity, obj.json, context), context)
    if creator is Creator.HISTORY:  # A workload deletes its old rollout revisions when it gets a new revision.
        parents = list(deleted_with(identity, json))
        return any(_state(after, parent) == _state(before, parent) != () for parent in parents)
    # The controller should have recreated the object by now, but it is still missing from `after`.
    if creator is Creator.CONTROLLER:
        namespace = Reference("", "Namespace", "", identity.namespace)
        return bool(_state(after, namespace)) if identity.namespace else identity.resource != "apiservices"
    return creator is Creator.NOBODY or (creator is Creator.STARTING_SERVER and identity.resource != "csinodes")


def _not_listed(obj: KubernetesObject, context: ExportContext) -> NotListed:
    why = left_out(obj.identity, obj.json, context)
    if creator_of(obj.identity, obj.json or {}, why, context) is Creator.NOT_NEEDED:
        return NotListed(obj.identity, why_not_needed(obj.identity, why), comes_back=False)
    return NotListed(obj.identity, str(why), comes_back=True)


def _went_with_workload(obj: KubernetesObject | None, context: ExportContext, after: Objects) -> bool:
    if obj is None or obj.json is None:
        return False
    creator = creator_of(obj.identity, obj.json, left_out(obj.identity, obj.json, context), context)
    return creator is Creator.HISTORY and not any(
        _state(after, owner) for owner in deleted_with(obj.identity, obj.json)
    )


def _state(objects: Objects, reference: Reference) -> tuple[object, ...]:
    """Return an object's UID and generation, or an empty tuple if the object is missing or terminating."""
    found = look_up(objects, reference)
    if found is None or is_terminating(found.json):
        return ()
    return text(found.json, "metadata", "uid"), mapping(found.json, "metadata").get("generation")


def _drift(change: ObjectChange, context: ExportContext) -> tuple[FieldChange, ...]:
    before, after = change.before, change.after
    if before is None or after is None or before.json is None or after.json is None:
        return change.fields
    return drift(before.identity, before.json, after.json, context)


def _other_disk(change: ObjectChange, before: Objects, after: Objects) -> tuple[FieldChange, ...]:
    """Detect a PVC whose PersistentVolume has the same name in `before` and `after` but is backed by a different disk.
    Return the fields of the volume source that differ.
    """
    identity = change.identity
    if identity.group_resource != "persistentvolumeclaims" or change.before is None or change.after is None:
        return ()
    volume, later = (next(storage_of(identity, claim.json or {}), None) for claim in (change.before, change.after))
    if volume is None or volume != later:
        return ()
    old, new = (found and found.json for found in (look_up(before, volume), look_up(after, volume)))
    if not old or not new or is_same_disk(old, new):
        return ()
    return compare_objects({"volume": source_of(old)}, {"volume": source_of(new)})


def _note_volume(answer: Lost, change: ObjectChange, before: Objects, after: Objects, *, has_other_disk: bool) -> None:
    identity = change.identity
    if identity.group or change.change not in (Change.DELETED, Change.RECREATED) or change.before is None:
        return
    name = ""
    if identity.resource == "persistentvolumeclaims":
        name = text(change.before.json, "spec", "volumeName")
    elif identity.resource == "persistentvolumes":
        name = identity.name
    is_bound_again = (
        change.change is Change.RECREATED
        and change.after is not None
        and text(change.after.json, "spec", "volumeName") == name
        and not has_other_disk
    )
    if not name or is_bound_again or any(other.name == name for other in answer.volumes):
        return
    resource = before.find("persistentvolumes")
    volume = before.get(resource, name)
    if volume is None:
        return
    spec = mapping(volume.json, "spec")
    claim = mapping(spec, "claimRef")
    policy, fate = _fate(volume.json, after)
    where = text(spec, "csi", "driver")
    if where:
        where += f" {text(spec, 'csi', 'volumeHandle')}"
    else:
        where = next((kind for kind, value in spec.items() if isinstance(value, dict) and kind in _KINDS), "")
    answer.volumes.append(
        Volume(name, f"{text(claim, 'namespace')}/{text(claim, 'name')}" if claim else "", policy, where, fate)
    )


def _fate(volume: JsonObject | None, after: Objects) -> tuple[str, Fate]:
    """Return a PersistentVolume's reclaim policy and what happened to its data. If the later cluster state `after`
    contains the same PersistentVolume with the same disk, that newer version is used.
    """
    found = look_up(after, Reference("", "PersistentVolume", "", text(volume, "metadata", "name")))
    now = found.json if found is not None and is_same_disk(volume, found.json) else None
    policy = text(now or volume, "spec", "persistentVolumeReclaimPolicy") or "Retain"
    if now is None:
        return policy, Fate.DELETED if loses_data(volume) else Fate.GONE
    claim = mapping(now, "spec", "claimRef")
    holder = _state(after, Reference("", "PersistentVolumeClaim", text(claim, "namespace"), text(claim, "name")))
    is_released = bool(text(claim, "uid")) and text(claim, "uid") not in holder
    return policy, Fate.DELETED if is_released and loses_data(now) else Fate.THERE


_KINDS = frozenset(
    (
        "hostPath", "local", "nfs", "iscsi", "fc", "rbd", "cephfs", "awsElasticBlockStore", "gcePersistentDisk",
        "azureDisk", "azureFile", "vsphereVolume", "cinder", "glusterfs", "flexVolume", "portworxVolume", "scaleIO",
        "storageos", "quobyte", "photonPersistentDisk", "flocker",
    )
)  # fmt: skip
