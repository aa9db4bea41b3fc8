"""Determine which PVCs can get their original disks in the target cluster.

A volume with the `Retain` policy outlives its PVC. It stays `Released` until the deleted PVC's UID is removed from its
`claimRef`, after which a new PVC with the same name can bind to it. With the `Delete` policy, the storage backend
deletes the data.
"""

from collections.abc import Callable, Container, Sequence
from enum import Enum
from functools import cached_property

from backstay.kube.disks import claim_named_by, differ_in_attributes, disk_of, is_on_a_node, is_same_disk, loses_data
from backstay.kube.finalizers import is_terminating
from backstay.kube.safe_access import mapping, text
from backstay.kube.values import JsonObject
from backstay.kube.volume_snapshots import is_retained

_SHARED = ("ReadWriteMany", "ReadOnlyMany")


class Data(Enum):
    """The data that a PVC or volume snapshot will have after the restore. The values appear in the JSON output."""

    OLD = "old"
    EMPTY = "empty"
    UNKNOWN = "unknown"


class Fate(Enum):
    """The outcome for the data of a PVC or volume snapshot. The names appear in the JSON output."""

    KEPT = Data.OLD, "recovers its original data"
    FOUND_AGAIN = Data.OLD, "is bound to a recreated volume, which recovers the original data if the disk still exists"
    BROUGHT = (
        Data.OLD,
        "takes over the volume from the other cluster, which recovers the original data if the disk still exists",
    )
    SNAPSHOT = Data.OLD, "is rebound to its original storage snapshot"
    DELETED = Data.EMPTY, "its original disk is being deleted or has been deleted because of the reclaim policy"
    TAKEN = Data.EMPTY, "its volume is now bound to a different PVC"
    REPLACED = Data.EMPTY, "the volume with that name now uses a different disk"
    UNKNOWN = Data.EMPTY, "its volume does not exist in the cluster or in the backup"
    ELSEWHERE = Data.EMPTY, "its volume belongs to another cluster; add --with-volumes to include it"
    EXCLUDED = Data.EMPTY, "its volume is excluded"
    ENDING = Data.EMPTY, "its volume was being deleted; to restore the volume, specify it by name"
    PATCHED = Data.EMPTY, "the patch unbinds it from its volume"
    COPY = Data.EMPTY, "a copied PVC gets a new volume"
    DELETING = (
        Data.UNKNOWN,
        "its volume still exists but is not reused, because the reclaim policy will delete the disk",
    )
    ON_A_NODE = (
        Data.UNKNOWN,
        "its data is stored in a local path on a node and is available only if that node is part of this cluster",
    )
    OTHER_ATTRIBUTES = (
        Data.UNKNOWN,
        "its volume has the original handle, but its volumeAttributes differ from the backup",
    )
    DOUBTFUL = (
        Data.UNKNOWN,
        "the PVC is rebound to its original volume, but the reclaim policy may have deleted the data",
    )
    REDIRECTED = Data.UNKNOWN, "a patch assigns it a different volume or disk"
    ANY_VOLUME = (
        Data.UNKNOWN,
        "the PVC is not rebound to its original disk, so Kubernetes may bind it to another existing volume",
    )
    FILLED = Data.UNKNOWN, "the PVC gets a new disk, populated from its dataSource, instead of its original disk"
    OTHER_VOLUME = Data.UNKNOWN, "it already exists, but its disk is not the one recorded in the backup"
    NO_VOLUME = Data.UNKNOWN, "the object exists but refers to a volume that is missing"

    def __init__(self, data: Data, words: str) -> None:
        self.data = data
        self.words = words

    def __str__(self) -> str:
        return self.words if self.data is Data.OLD else f"{self.data.name}: {self.words}"


Find = Callable[[str], JsonObject | None]


class Volumes:
    """Access to the PersistentVolumes in the target cluster and in the source.

    `living` looks up a volume by name in the cluster, and `stored` does so in the source. `list_living` returns all
    volumes in the cluster, or None if the user is not allowed to list them. `named` and `excluded` identify the volumes
    that the user specified or excluded.
    """

    def __init__(
        self,
        living: Find,
        stored: Find,
        list_living: Callable[[], Sequence[JsonObject] | None] = tuple,
        *,
        is_other_cluster: bool = False,
        with_volumes: bool = False,
        named: Container[str] = (),
        excluded: Callable[[str], bool] = lambda name: False,
    ) -> None:
        self.living, self.stored, self._list_living = living, stored, list_living
        self.is_other_cluster, self._with_volumes = is_other_cluster, with_volumes
        self._named, self._is_excluded = named, excluded
        self._fates: dict[tuple[str, str, str], Fate] = {}

    @cached_property
    def listed(self) -> Sequence[JsonObject] | None:
        """All PersistentVolumes in the cluster, or None if they cannot be listed."""
        return self._list_living()

    def fate(self, volume: str, namespace: str, claim: str) -> Fate:
        """Determine whether a PVC that is missing from the cluster can be restored with the disk that backs the
        PersistentVolume `volume`.
        """
        key = volume, namespace, claim
        if key not in self._fates:
            self._fates[key] = self._judge(*key)
        return self._fates[key]

    def name_for(self, volume: str, namespace: str, claim: str) -> str:
        """Return the volume name that the PVC must specify to get its original disk.

        Return an empty string if there is no such volume, because a PVC that specifies an unavailable volume would stay
        pending forever.
        """
        fate = self.fate(volume, namespace, claim) if volume else Fate.UNKNOWN
        if fate is Fate.KEPT:
            return text(self.with_disk_of(volume), "metadata", "name") or volume
        return volume if fate.data is Data.OLD else ""

    def with_disk_of(self, volume: str) -> JsonObject | None:
        """Return the live volume that uses the same disk as the source's `volume`. It may have been recreated under a
        different name.
        """
        living, stored = self.living(volume), self.stored(volume)
        if stored is None:
            return None if self.is_other_cluster else living
        if living is not None and is_same_disk(stored, living):
            return living
        added = self._added.get(disk_of(stored))
        is_shared = any(mode in _SHARED for mode in mapping(stored, "spec").get("accessModes") or ())
        return None if is_shared and claim_named_by(added) != claim_named_by(stored) else added

    def doubt_about(self, volume: str) -> Fate | None:
        """Return the reason an apparently identical volume in another cluster may contain different data, or None if
        there is no such reason.
        """
        stored = self.stored(volume) if self.is_other_cluster else None
        if stored is None:
            return None
        if is_on_a_node(stored):
            return Fate.ON_A_NODE
        return Fate.OTHER_ATTRIBUTES if differ_in_attributes(stored, self.with_disk_of(volume)) else None

    @cached_property
    def _added(self) -> dict[str, JsonObject]:
        """The volumes that exist in the cluster but not in the source, keyed by disk."""
        added = (volume for volume in self.listed or () if self.stored(text(volume, "metadata", "name")) is None)
        return {disk: volume for volume in added if (disk := disk_of(volume))}

    def _judge(self, volume: str, namespace: str, claim: str) -> Fate:
        living = self.with_disk_of(volume)
        if living is None:
            return self._of_missing(volume)
        if claim_named_by(living) not in (None, (namespace, claim)):
            return Fate.TAKEN
        if loses_data(living) and (is_terminating(living) or text(living, "spec", "claimRef", "uid")):
            return Fate.DELETING
        if is_terminating(living):
            return self._of_foreign(volume) if self.is_other_cluster else Fate.FOUND_AGAIN
        is_recycled = text(living, "spec", "persistentVolumeReclaimPolicy") == "Recycle"
        return Fate.DELETED if is_recycled else Fate.KEPT

    def _of_missing(self, volume: str) -> Fate:
        stored = self.stored(volume)
        if stored is None:
            return Fate.ELSEWHERE if self.is_other_cluster else Fate.UNKNOWN
        if self.living(volume) is not None:
            return Fate.REPLACED
        if self._is_excluded(volume):
            return Fate.EXCLUDED
        if is_terminating(stored) and volume not in self._named:
            return Fate.ENDING
        if self.is_other_cluster:
            return self._of_foreign(volume)
        return Fate.DELETED if loses_data(stored) else Fate.FOUND_AGAIN

    def _of_foreign(self, volume: str) -> Fate:
        return Fate.BROUGHT if self._with_volumes or volume in self._named else Fate.ELSEWHERE


def deletes_data(obj: JsonObject) -> bool:
    """Check whether the policy of a PersistentVolume or VolumeSnapshotContent deletes the data when its PVC or snapshot
    is deleted.
    """
    return loses_data(obj) if text(obj, "kind") == "PersistentVolume" else not is_retained(obj)


def with_policy_retain(obj: JsonObject) -> JsonObject:
    """Return a copy of a PersistentVolume or VolumeSnapshotContent with its policy set to Retain."""
    field = "persistentVolumeReclaimPolicy" if text(obj, "kind") == "PersistentVolume" else "deletionPolicy"
    return {**obj, "spec": {**mapping(obj, "spec"), field: "Retain"}}


def freeing(obj: JsonObject, field: str) -> list[JsonObject]:
    """Return a JSON patch that unbinds `obj` from the deleted object referenced in `field`, or an empty list if it is
    not bound.

    The patch fails if another object has been bound in the meantime.
    """
    uid = text(obj, "spec", field, "uid")
    if not uid:
        return []
    patch: list[JsonObject] = [
        {"op": "test", "path": f"/spec/{field}/uid", "value": uid},
        {"op": "remove", "path": f"/spec/{field}/uid"},
    ]
    if "resourceVersion" in mapping(obj, "spec", field):
        patch.append({"op": "remove", "path": f"/spec/{field}/resourceVersion"})
    return patch
