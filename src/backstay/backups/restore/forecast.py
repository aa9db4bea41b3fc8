"""Predict the result of a restore for `backstay restore --plan`: object counts by resource and namespace, persistent
volumes, and duration.

Keys are read from the backup's data files, and most values do not need to be decoded. Nothing is written.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime

from backstay.kube.objects import Choice, Objects
from backstay.kube.values import JsonObject
from backstay.repository.lineage.manifest import Manifest, PointFacts
from backstay.repository.notes.verification_results import LEVELS, Fact, rank

READ_BYTES_PER_SECOND = 70_000_000
"""The read and verification throughput, in uncompressed bytes per second. Measured on two shared cores with a local disk."""

WRITE_BYTES_PER_SECOND = 85_000_000
"""The throughput of sorting, writing and reading back the restored file. Measured on two shared cores with a local disk."""

NOT_IN_ETCD = (
    "the contents of persistent volumes",
    "container images",
    "logs, metrics and traces",
    "node-local data (emptyDir, hostPath, caches)",
    "control-plane certificates, keys and manifests (to back up these files, set `companions` in backstay.toml)",
    "resources outside the cluster: load balancers, DNS, cloud disks and identities",
)
"""The kinds of data that an etcd backup does not contain."""

_SOURCES = {
    "csi": ("driver", "volumeHandle"),
    "nfs": ("server", "path"),
    "hostPath": ("path",),
    "local": ("path",),
    "iscsi": ("targetPortal", "iqn"),
    "awsElasticBlockStore": ("volumeID",),
    "gcePersistentDisk": ("pdName",),
    "azureDisk": ("diskURI",),
    "azureFile": ("shareName",),
    "cephfs": ("monitors", "path"),
    "rbd": ("pool", "image"),
    "fc": ("targetWWNs", "wwids", "lun"),
    "glusterfs": ("endpoints", "path"),
    "flexVolume": ("driver", "options"),
    "portworxVolume": ("volumeID",),
    "quobyte": ("registry", "volume"),
    "scaleIO": ("gateway", "volumeName"),
    "storageos": ("volumeNamespace", "volumeName"),
    "photonPersistentDisk": ("pdID",),
    "vsphereVolume": ("volumePath",),
    "cinder": ("volumeID",),
}
"""Maps each PersistentVolume source type to the spec fields that identify the volume's data."""


@dataclass(frozen=True, slots=True)
class Volume:
    """A summary of a PersistentVolume. `handle` identifies the volume to its `driver`. If the object could not be read,
    `problem` contains the reason.
    """

    name: str
    capacity: str = ""
    claim: str = ""
    storage_class: str = ""
    reclaim_policy: str = ""
    driver: str = ""
    handle: str = ""
    problem: str = ""


@dataclass(frozen=True, slots=True)
class RestoredContent:
    """The contents of a restored cluster. `resources` and `namespaces` map each name to its object count."""

    release: str
    resources: Mapping[str, int]
    namespaces: Mapping[str, int]
    other_keys: int
    """The number of keys that are not Kubernetes objects."""
    volumes: tuple[Volume, ...]


@dataclass(frozen=True, slots=True)
class Duration:
    """The expected duration of a restore, in seconds. `measured` is when the duration was measured, or None if it is an
    estimate.
    """

    seconds: float
    measured: datetime | None = None
    level: str = ""


def forecast_content(objects: Objects) -> RestoredContent:
    """Count a backup's Kubernetes objects and describe its PersistentVolumes. Read errors are propagated."""
    resources, namespaces, others = Counter[str](), Counter[str](), 0
    for head in objects.heads():
        if not head.identity.resource:
            others += 1
            continue
        resources[head.identity.group_resource] += 1
        if head.identity.namespace:
            namespaces[head.identity.namespace] += 1
    volumes = tuple(
        _volume(obj.json, obj.identity.name, str(obj.problem or ""))
        for obj in objects.objects(Choice(objects.find("persistentvolumes")))
    )
    return RestoredContent(
        str(objects.release),
        dict(sorted(resources.items())),
        dict(sorted(namespaces.items())),
        others,
        volumes,
    )


def _volume(content: JsonObject | None, name: str, problem: str) -> Volume:
    spec = content.get("spec") if content is not None else None
    if not isinstance(spec, dict):
        return Volume(name, problem=problem or "its value cannot be read")
    driver, handle = "", ""
    for kind, fields in _SOURCES.items():
        source = spec.get(kind)
        if isinstance(source, dict):
            parts = [_one_line(source.get(field)) for field in fields]
            driver, handle = (parts[0], parts[1]) if kind == "csi" else (kind, ":".join(filter(None, parts)))
            break
    claim, capacity = spec.get("claimRef"), spec.get("capacity")
    return Volume(
        name,
        str(capacity.get("storage", "")) if isinstance(capacity, dict) else "",
        f"{claim.get('namespace', '')}/{claim.get('name', '')}" if isinstance(claim, dict) else "",
        str(spec.get("storageClassName", "")),
        # `Retain` is the API server's default.
        str(spec.get("persistentVolumeReclaimPolicy", "Retain")),
        driver,
        handle,
        problem,
    )


def _one_line(value: object) -> str:
    """Format a field value on a single line."""
    if isinstance(value, list):
        return ",".join(map(str, value))
    if isinstance(value, dict):
        return ",".join(f"{name}={element}" for name, element in value.items())
    return "" if value is None else str(value)


def duration(manifest: Manifest, facts: PointFacts, known: Sequence[Fact]) -> Duration:
    """Return the expected restore time of a backup.

    Use the time measured by the backup's last verification, or by a verification of the nearest backup in the same
    chain. If there is no measurement, estimate the time from the size.
    """
    best: tuple[int, datetime, float, str] | None = None
    for fact in known:
        for point in fact.points:
            if point.lineage != manifest.lineage or point.milliseconds is None or rank(point.level) < _REBUILT:
                continue
            found = (-abs(point.sequence - manifest.sequence), fact.time, point.milliseconds / 1000, point.level)
            best = max(best, found) if best is not None else found
    if best is not None:
        return Duration(best[2], best[1], best[3])
    base = next(iter(manifest.runs)).size
    return Duration(estimated_seconds(manifest.stored_bytes, base, facts.file.size))


def estimated_seconds(stored_bytes: int, base_bytes: int, file_bytes: int) -> float:
    """Estimate the duration of a restore from the backup's sizes, assuming that the base data file decompresses to
    roughly the size of the database.
    """
    unpacked = stored_bytes * file_bytes / max(1, base_bytes)
    return unpacked / READ_BYTES_PER_SECOND + file_bytes / WRITE_BYTES_PER_SECOND


_REBUILT = LEVELS.index("rebuilt")
