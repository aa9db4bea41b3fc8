"""Predict which data each PVC in a restore plan will have: its original disk, an empty disk, or an unknown disk.

A PVC that does not specify a volume does not necessarily get an empty disk. Kubernetes first looks for a volume that is
reserved for the PVC, then for an available volume of the same class. Only then does it provision a new volume, which is
populated from the `dataSource` if there is one.
"""

from collections.abc import Iterator

from backstay.kube.disks import claim_named_by, is_on_a_node, is_same_disk, loses_data, where_data_may_lie
from backstay.kube.export.references import data_source_of
from backstay.kube.finalizers import is_terminating
from backstay.kube.restore.steps import Action, Plan, Step
from backstay.kube.restore.volumes import Data, Fate, Volumes
from backstay.kube.safe_access import mapping, text
from backstay.kube.values import JsonObject

_RESCUE = (
    "to prevent the data from being deleted, immediately set persistentVolumeReclaimPolicy to Retain on the volume "
    "{}. Then, if the underlying disk still exists, rerun the command"
)


class Claims:
    """A predictor that matches the PVCs in `plan` against the cluster's existing and restored volumes."""

    def __init__(self, plan: Plan, volumes: Volumes, *, is_copy: bool) -> None:
        self._plan, self._volumes, self._is_copy = plan, volumes, is_copy
        self._coming = {
            step.identity.name: step.body
            for step in plan.of(Action.CREATE)
            if step.identity.group_resource == "persistentvolumes"
        }

    def settle(self) -> None:
        """Predict what will happen to the data of each PVC, and decide which volume the PVC must be bound to.

        This covers the PVCs that will be created, and existing PVCs that no longer have their original disk.
        """
        for step in self._plan.of(Action.CREATE, Action.KEEP, Action.CONFLICT):
            old = text(step.unpatched or step.stored, "spec", "volumeName")
            if step.identity.group_resource != "persistentvolumeclaims":
                continue
            if step.action is Action.CREATE and (old or self._is_copy):
                self._note(step, old, *self._of_new(step, old))
            elif step.action is Action.KEEP and old and not step.is_patched:
                self._note(step, old, *self._of_existing(step, old))
            elif step.action is not Action.KEEP and old not in ("", text(step.living, "spec", "volumeName")):
                step.prospect = self._volumes.fate(old, step.identity.namespace, step.identity.name)
                step.remedy = self._way_to_data(step, old)
        gets_old_disk = any(step.volume and step.fate is not Fate.REDIRECTED for step in self._plan.steps)
        self._plan.takes_over_disks = self._volumes.is_other_cluster and (gets_old_disk or bool(self._coming))
        self._plan.warnings += self._volumes_on_nodes()

    def _note(self, claim: Step, old: str, fate: Fate | None, volume: str) -> None:
        """Record the predicted outcome for a PVC's data (`fate`) in the PVC's step. The outcome is None if the PVC
        already has its original disk.
        """
        claim.fate, claim.volume = fate, volume
        if not old:
            return
        if fate is None or fate.data is Data.OLD:
            claim.fate = self._volumes.doubt_about(old) or fate
            if self._volumes.is_other_cluster and loses_data(self._volumes.stored(old)):
                claim.unretained = f"persistentvolumes/{old}"
            return
        claim.remedy = self._way_to_data(claim, old)

    def _way_to_data(self, claim: Step, old: str) -> str:
        """Return advice on recovering the data of a volume that has been or is being deleted."""
        of_volume = self._volumes.fate(old, claim.identity.namespace, claim.identity.name)
        if of_volume is Fate.DELETED:
            return f"{claim.identity.name}: {where_data_may_lie(self._volumes.stored(old))}"
        if of_volume is Fate.DELETING:
            return _RESCUE.format(text(self._volumes.with_disk_of(old), "metadata", "name"))
        return ""

    def _of_new(self, claim: Step, old: str) -> tuple[Fate, str]:
        place = claim.identity.namespace, claim.identity.name
        if named := text(claim.body, "spec", "volumeName"):
            is_old = named == self._volumes.name_for(old, *place) and self._has_disk_of(named, old)
            return self._volumes.fate(old, *place) if is_old else Fate.REDIRECTED, named
        if self._is_copy:
            return self._without_volume(claim, old, Fate.COPY)
        is_separated = text(claim.stored, "spec", "volumeName") != old
        return self._without_volume(claim, old, Fate.PATCHED if is_separated else self._volumes.fate(old, *place))

    def _of_existing(self, claim: Step, old: str) -> tuple[Fate | None, str]:
        fate = self._volumes.fate(old, claim.identity.namespace, claim.identity.name)
        present = text(claim.living, "spec", "volumeName")
        if not present:
            return (fate, old) if fate.data is Data.OLD else self._without_volume(claim, old, fate)
        if present in self._coming:
            return None if is_same_disk(self._coming[present], self._volumes.stored(old)) else Fate.OTHER_VOLUME, ""
        if present == text(self._volumes.with_disk_of(old), "metadata", "name"):
            return None, ""
        is_missing = self._volumes.living(present) is None and self._volumes.listed is not None
        return Fate.NO_VOLUME if is_missing else Fate.OTHER_VOLUME, ""

    def _has_disk_of(self, name: str, old: str) -> bool:
        return name not in self._coming or is_same_disk(self._coming[name], self._volumes.stored(old))

    def _without_volume(self, claim: Step, old: str, otherwise: Fate) -> tuple[Fate, str]:
        """Predict the outcome for a PVC that does not specify a volume and therefore lets Kubernetes choose one."""
        living = (volume for volume in self._volumes.listed or () if not is_terminating(volume))
        unbound = [
            volume for volume in (*living, *self._coming.values()) if not text(volume, "spec", "claimRef", "uid")
        ]
        place, stored = (claim.identity.namespace, claim.identity.name), self._volumes.stored(old) if old else None
        if reserved := next((volume for volume in unbound if claim_named_by(volume) == place), None):
            if stored is None or not is_same_disk(reserved, stored):
                return Fate.ANY_VOLUME, ""
            is_doubtful = loses_data(stored) and not self._volumes.is_other_cluster
            return Fate.DOUBTFUL if is_doubtful else Fate.KEPT, text(reserved, "metadata", "name")
        if self._volumes.listed is None or any(_may_bind(claim.body, volume) for volume in unbound):
            return Fate.ANY_VOLUME, ""
        return Fate.FILLED if data_source_of(claim.body) else otherwise, ""

    def _volumes_on_nodes(self) -> Iterator[str]:
        for name, volume in self._coming.items() if self._volumes.is_other_cluster else ():
            if is_on_a_node(volume):
                yield (
                    f"PersistentVolume {name} uses a local path on a node, so its data is only available if that node "
                    "is part of this cluster"
                )


def _may_bind(claim: JsonObject, volume: JsonObject) -> bool:
    """Check whether the volume is available and could satisfy the PVC.

    A PVC without a storage class is assumed to match any class, because it gets the cluster's default.
    """
    wanted, offered = mapping(claim, "spec"), mapping(volume, "spec")
    own_class = text(offered, "storageClassName")
    has_modes = all(mode in (offered.get("accessModes") or ()) for mode in wanted.get("accessModes") or ())
    return claim_named_by(volume) is None and has_modes and wanted.get("storageClassName", own_class) == own_class
