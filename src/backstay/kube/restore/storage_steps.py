"""Plan the restore of storage objects: PVCs, PersistentVolumes, VolumeSnapshots and VolumeSnapshotContents.

A restored storage object must not appear to have its original data when it does not. The restore therefore either
reconnects the object to that data or makes clear that the data is missing.
"""

from collections.abc import Callable, Container, Iterator, Set
from contextlib import suppress

from backstay import errors
from backstay.errors.suggest import advice
from backstay.kube.api_server import Served
from backstay.kube.api_server.client import TypeUnavailable
from backstay.kube.disks import claim_named_by, is_same_disk, where_data_may_lie
from backstay.kube.export import Left
from backstay.kube.export.references import Reference, content_reference, data_source_of
from backstay.kube.finalizers import is_gone, is_terminating
from backstay.kube.restore.live_objects import Living
from backstay.kube.restore.remedies import Remedies, name_of
from backstay.kube.restore.selection import Wanted
from backstay.kube.restore.snapshots import NEVER_TAKEN, NOT_RETAINED, bind
from backstay.kube.restore.steps import Action, Step
from backstay.kube.restore.volumes import Fate, Volumes, deletes_data, with_policy_retain
from backstay.kube.safe_access import mapping, text
from backstay.kube.values import Identity, JsonObject, KubernetesObject
from backstay.kube.volume_snapshots import (
    CONTENTS,
    OF_GROUPS,
    SNAPSHOTS,
    content_name,
    handle_of,
    is_retained,
    snapshot_named_by,
)

_VOLUMES = "persistentvolumes"
_TRY_LATER_BACKUP = "restore it from a later backup, or skip it with --exclude"
_BIND_BY_HAND = (
    "if the snapshot still exists in the storage backend, create a VolumeSnapshotContent that refers to its snapshot "
    "handle. Otherwise, skip the object with --exclude"
)


class StorageSteps:
    """The planning rules for storage objects.

    `stored` looks up an object in the source. `require` adds an object to the plan and returns its step, or None if the
    object is excluded or not in the source.
    """

    def __init__(
        self,
        living: Living,
        served: Served,
        wanted: Wanted,
        remedies: Remedies,
        *,
        stored: Callable[[Reference], KubernetesObject | None],
        require: Callable[[Reference], Step | None],
        named: Set[Reference],
        is_other_cluster: bool,
    ) -> None:
        self._living, self._served, self._wanted, self._remedies = living, served, wanted, remedies
        self._stored, self._require, self._named, self._is_other_cluster = stored, require, named, is_other_cluster
        self.second_contents: list[Step] = []
        """The steps that create additional VolumeSnapshotContents, which are not in the source. One is needed if the
        original content cannot be bound to a new VolumeSnapshot. Their request bodies are built later.
        """
        self.volumes = Volumes(
            self._living_volume,
            self._stored_volume,
            self._living_volumes,
            is_other_cluster=is_other_cluster,
            with_volumes=wanted.with_volumes,
            named={reference.name for reference in named if reference.kind == "PersistentVolume"},
            excluded=self._is_excluded,
        )

    def is_foreign(self, step: Step) -> bool:
        """Check whether the object is a PersistentVolume or VolumeSnapshotContent from another cluster."""
        return self._is_other_cluster and step.identity.group_resource in (_VOLUMES, CONTENTS)

    def is_brought(self, reference: Reference) -> bool:
        """Check whether the user requested this volume or snapshot content, by name or with `--with-volumes`."""
        return self._wanted.with_volumes or reference in self._named

    def retain(self, step: Step) -> None:
        """Set the reclaim or deletion policy to Retain for a PersistentVolume or VolumeSnapshotContent that comes from
        another cluster.
        """
        if (retained := with_policy_retain(step.stored)) != step.stored:
            step.unretained = name_of(step.identity) if deletes_data(step.stored) else ""
            step.stored = retained
            step.adaptation = (
                "its policy is set to Retain because an object in the other cluster refers to the same data"
            )

    def keep_retained(self, step: Step) -> None:
        """Keep the Retain policy of a live PersistentVolume or VolumeSnapshotContent instead of restoring the backed-up
        policy.

        Operators set Retain to protect data from a deletion, and the restore cannot rule out that a deletion is
        imminent.
        """
        if self._would_end_retention(step):
            step.stored = with_policy_retain(step.stored)
            step.adaptation = (
                "its policy remains Retain because reverting to the backed-up policy could cause the data to be deleted"
            )

    def require_retention(self, step: Step) -> None:
        """Raise `PatchInvalid` if a patch would remove an object's Retain policy, because Kubernetes could then delete
        the object's data. See also `keep_retained`.
        """
        if step.is_patched and self._would_end_retention(step):
            raise errors.PatchInvalid(
                f"a patch removes the Retain policy from {name_of(step.identity)}",
                why="Kubernetes could then delete its data",
                next_step="remove the patch, or change its `target` so that it does not match this object. If the "
                "data is no longer needed, change the Retain policy manually",
            )

    def _would_end_retention(self, step: Step) -> bool:
        resource = step.identity.group_resource
        if resource not in (_VOLUMES, CONTENTS) or not deletes_data(step.stored):
            return False
        living = self._living.referred(step.reference)
        if not living or deletes_data(living):
            return False
        return not is_terminating(living) or (resource == _VOLUMES and is_same_disk(step.stored, living))

    def may_lack_old_disk(self, reference: Reference, living: JsonObject | None) -> bool:
        """Check whether an existing PVC or PersistentVolume may no longer refer to the disk that it used in the backup.
        If so, it must be included in the restore plan.
        """
        is_storage = not reference.group and reference.kind in ("PersistentVolume", "PersistentVolumeClaim")
        if not (is_storage and living) or (found := self._stored(reference)) is None or found.json is None:
            return False
        if reference.kind == "PersistentVolume":
            return not is_same_disk(found.json, living)
        old = text(found.json, "spec", "volumeName")
        if not old:
            return False
        if text(living, "spec", "volumeName") != old or text(living, "status", "phase") == "Lost":
            return True
        volume = self._living.referred(_volume(old))
        return self._is_other_cluster or volume is None or self.may_lack_old_disk(_volume(old), volume)

    def leave_foreign(self, step: Step) -> None:
        """Skip a PersistentVolume or VolumeSnapshotContent whose data belongs to another cluster and that the user did
        not ask to restore.
        """
        step.leave_out("its data belongs to another cluster", self._living.referred(step.reference))
        step.was_missing |= (
            bool(step.living) and step.identity.resource == _VOLUMES and not is_same_disk(step.stored, step.living)
        )
        step.remedy = self._way_to_get(step.identity)

    def restored_volume(self, name: str) -> KubernetesObject | None:
        """Return the PersistentVolume from the source if the restore is allowed to create it, or None otherwise."""
        is_withheld = self._is_other_cluster and not self.is_brought(_volume(name))
        return None if is_withheld or self._is_excluded(name) else self._stored(_volume(name))

    def needs_of_claim(self, claim: Step) -> Iterator[Reference]:
        """Yield the object that a PVC depends on: its volume or, if the PVC will get a new volume, its data source.

        This also handles an existing PVC that matches the backup but is not yet bound to its original volume. The plan
        is changed to bind that PVC instead of reporting a conflict.
        """
        old, present = text(claim.body, "spec", "volumeName"), text(claim.living, "spec", "volumeName")
        is_unbound = not present or text(claim.living, "status", "phase") == "Pending"
        lacks_only_volume = present in ("", old) and {field.path for field in claim.fields} <= {"spec.volumeName"}
        if old and is_unbound and lacks_only_volume and claim.action in (Action.KEEP, Action.CONFLICT):
            self._bind_claim(claim, old)
            present = old
        if volume := old if claim.was_missing else present:
            yield _volume(volume)
        elif claim.was_missing and (source := data_source_of(claim.body)):
            yield source

    def _bind_claim(self, claim: Step, old: str) -> None:
        """Decide how to restore a PVC that exists but is not bound. If the original volume is reserved for the PVC, no
        action is needed because Kubernetes binds it automatically.
        """
        volume = self.volumes.with_disk_of(old)
        holder = mapping(volume, "spec", "claimRef")
        is_reserved = bool(holder) and text(holder, "uid") in ("", text(claim.living, "metadata", "uid"))
        if volume is None or is_reserved:
            claim.action = Action.KEEP
            claim.why = ""
            claim.fields = ()
        elif text(claim.living, "metadata", "uid") != text(claim.stored, "metadata", "uid"):
            claim.action = Action.FINISH
            claim.why = "it was recreated and is waiting for a volume"
            claim.fate = self.volumes.doubt_about(old) or Fate.KEPT
            claim.volume = old

    def why_without_data(self, step: Step) -> str:
        """Return the reason a missing volume, snapshot or snapshot content cannot be reconnected to its data.

        Return an empty string if it can be, and for other objects.
        """
        resource = step.identity.group_resource
        if resource == "persistentvolumeclaims":
            return ""
        if resource == _VOLUMES and not step.held and (other := self.volumes.with_disk_of(step.identity.name)):
            step.remedy = "use the existing volume, because a disk with two PersistentVolumes could be mounted twice"
            return f"its disk is already used by the PersistentVolume {text(other, 'metadata', 'name')} in the cluster"
        if resource in OF_GROUPS:
            step.remedy = (
                "create the group snapshot manually as a pre-provisioned snapshot that refers to the existing "
                "VolumeGroupSnapshotContent"
            )
            step.problem = "restoring a group snapshot would take a new snapshot"
        elif resource == CONTENTS:
            step.problem = self._check_content(step)
        elif resource == SNAPSHOTS:
            return self._bind(step)
        return step.problem

    def report_deleted_data(self, step: Step, planned: Container[Reference]) -> None:
        """Mark the restore of a volume as failed if the volume's data was deleted along with its PVC.

        Do nothing if the PVC still exists, is part of the restore plan (`planned`), or is not in the restore source.
        """
        if not (step.left is Left.DATA and step.action is Action.LEAVE and step.was_missing):
            return
        claim = Reference("", "PersistentVolumeClaim", *(claim_named_by(step.stored) or ("", "")))
        if claim not in planned and self._stored(claim) is not None and self._living.referred(claim) is None:
            step.problem = (
                "its reclaim policy is Delete and its PVC no longer exists, so deletion of the data has been requested; "
                + where_data_may_lie(step.stored)
            )

    def _check_content(self, step: Step) -> str:
        """Return the reason why a missing VolumeSnapshotContent cannot be restored, or an empty string if it can.

        If its original VolumeSnapshot still exists, the snapshot data has not been deleted.
        """
        stored = step.unpatched or step.stored
        snapshot = self._living.referred(Reference(step.identity.group, "VolumeSnapshot", *snapshot_named_by(stored)))
        uid = text(stored, "spec", "volumeSnapshotRef", "uid")
        if not handle_of(stored):
            step.remedy = _TRY_LATER_BACKUP
            return NEVER_TAKEN
        if uid and not is_gone(snapshot) and text(snapshot, "metadata", "uid") == uid:
            # Keep the original spec, because the existing snapshot is still bound to this content.
            step.body["spec"] = step.stored["spec"]
        elif not is_retained(stored) and not step.is_named:
            step.remedy = self._way_to_get(step.identity)
            return NOT_RETAINED
        return ""

    def _bind(self, step: Step) -> str:
        """Prepare a missing VolumeSnapshot for restoring by binding it to the VolumeSnapshotContent that has its
        original data. If the snapshot cannot be restored, return the reason.
        """
        reference = content_reference(content_name(step.stored))
        stored = self._stored(reference) if reference.name else None
        binding = bind(step.stored, stored.json if stored is not None else None, self._living.referred)
        if binding.why:
            step.remedy = _TRY_LATER_BACKUP if binding.why == NEVER_TAKEN else _BIND_BY_HAND
            step.problem = binding.why
            return binding.why
        if binding.is_missing and (content := self._require(reference)) and content.action is Action.LEAVE:
            is_hopeless = not handle_of(content.stored)
            step.problem = content.problem
            step.remedy = content.remedy if is_hopeless else self._way_to_get(content.identity, step.identity)
            return content.why
        if binding.second is not None:
            identity = step.identity._replace(
                resource="volumesnapshotcontents", kind=reference.kind, namespace="", name=binding.content
            )
            second = Step(identity, Action.CREATE, stored=binding.second, was_missing=True, is_dependency=True)
            second.adaptation = (
                f"it reuses the snapshot handle of {reference.name}, because that VolumeSnapshotContent cannot be "
                "bound to a new VolumeSnapshot"
            )
            self.second_contents.append(second)
        step.body["spec"] = {**mapping(step.body, "spec"), "source": {"volumeSnapshotContentName": binding.content}}
        step.fate = Fate.SNAPSHOT
        return ""

    def _way_to_get(self, *identities: Identity) -> str:
        """Return advice for restoring storage objects that require the user to request them explicitly."""
        naming = self._remedies.by_naming(*identities)
        if self._is_other_cluster:
            return advice("when the old cluster has stopped using this storage, add --with-volumes, or {}", naming)
        return advice("if it still exists in the storage backend, {}", naming)

    def _is_excluded(self, name: str) -> bool:
        found = self._stored(_volume(name))
        return found is not None and self._wanted.excluded.has(found.identity)

    def _stored_volume(self, name: str) -> JsonObject | None:
        """Return the unpatched PersistentVolume from the source, because its original reclaim policy determined what
        happened to its data.
        """
        found = self._stored(_volume(name))
        return None if found is None else found.json

    def _living_volumes(self) -> list[JsonObject] | None:
        endpoint = self._served.find("v1", "PersistentVolume")
        with suppress(errors.ApiForbidden, TypeUnavailable):
            return list(self._living.all(endpoint, "PersistentVolume")) if endpoint is not None else []
        return None

    def _living_volume(self, name: str) -> JsonObject | None:
        endpoint = self._served.find("v1", "PersistentVolume")
        try:
            return self._living.find(endpoint, "PersistentVolume", "", name) if endpoint is not None else None
        except errors.ApiForbidden:
            if self._is_other_cluster and not self._wanted.with_volumes:
                # Ignore the missing permission. The PVC check (`Claims`) cannot list volumes either, and will report
                # that the state of the data is unknown.
                return None
            raise


def _volume(name: str) -> Reference:
    return Reference("", "PersistentVolume", "", name)
