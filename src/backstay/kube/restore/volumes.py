"""Finds out which claims get their old data back, and makes the patches that free their PersistentVolumes.

A volume with the policy `Retain` outlives its claim. It stays `Released`, with the uid of the deleted claim, until somebody removes
that uid; then a new claim of the same name gets the volume. With the policy `Delete`, the storage deletes the data with the claim.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum

from backstay.kube.finalizers import is_terminating
from backstay.kube.safe_access import mapping, text
from backstay.kube.values import JsonObject


class Fate(Enum):
    """What happens to the data of a claim that is created again."""

    KEPT = "gets its old data back"
    FOUND_AGAIN = "gets its old data back: the storage kept it, and the volume is created again"
    DELETED = "EMPTY: the storage deleted the data"
    TAKEN = "EMPTY: another claim has its volume now"
    UNKNOWN = "EMPTY: neither the cluster nor the backup has its volume"
    ELSEWHERE = "EMPTY: its volume belongs to another cluster"
    EXCLUDED = "EMPTY: its volume is excluded"
    PATCHED = "EMPTY: the patch separates it from its volume"

    def __str__(self) -> str:
        return self.value

    @property
    def is_empty(self) -> bool:
        return self not in (Fate.KEPT, Fate.FOUND_AGAIN)


Find = Callable[[str], JsonObject | None]


class Volumes:
    """The volumes of a cluster (`living`) and of the source (`stored`), by name."""

    def __init__(self, living: Find, stored: Find, *, is_other_cluster: bool = False) -> None:
        self._living = living
        self._stored = stored
        self._is_other_cluster = is_other_cluster
        self._fates: dict[tuple[str, str, str], Fate] = {}

    def fate(self, volume: str, namespace: str, claim: str) -> Fate:
        """What happens to the data of this claim, which the cluster does not have."""
        key = volume, namespace, claim
        if key not in self._fates:
            self._fates[key] = self._judge(*key)
        return self._fates[key]

    def is_kept(self, volume: str, namespace: str, claim: str) -> bool:
        """Whether the claim can name its old volume: a claim for a missing volume would wait forever."""
        return bool(volume) and not self.fate(volume, namespace, claim).is_empty

    def _judge(self, volume: str, namespace: str, claim: str) -> Fate:
        if self._is_other_cluster:
            return Fate.ELSEWHERE
        living = self._living(volume)
        if living is None:
            stored = self._stored(volume)
            if stored is None:
                return Fate.UNKNOWN
            return Fate.DELETED if _deletes(stored) else Fate.FOUND_AGAIN
        held = mapping(living, "spec", "claimRef")
        if held and (text(held, "namespace"), text(held, "name")) != (namespace, claim):
            return Fate.TAKEN
        if is_terminating(living):
            return Fate.DELETED if _deletes(living) else Fate.FOUND_AGAIN
        return Fate.DELETED if _deletes(living) and text(held, "uid") else Fate.KEPT


def _deletes(volume: JsonObject) -> bool:
    return text(volume, "spec", "persistentVolumeReclaimPolicy") == "Delete"


def freeing(volume: JsonObject) -> list[JsonObject]:
    """A JSON patch that frees a volume from its deleted claim; empty for a free volume. Fails if another claim has the volume."""
    uid = text(volume, "spec", "claimRef", "uid")
    if not uid:
        return []
    patch: list[JsonObject] = [
        {"op": "test", "path": "/spec/claimRef/uid", "value": uid},
        {"op": "remove", "path": "/spec/claimRef/uid"},
    ]
    if "resourceVersion" in mapping(volume, "spec", "claimRef"):
        patch.append({"op": "remove", "path": "/spec/claimRef/resourceVersion"})
    return patch
