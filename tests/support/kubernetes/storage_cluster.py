"""A simulated storage backend, CSI provisioner and snapshot controller for a real API server.

The backend tracks the contents of each disk and snapshot, so a test can check which data a PVC has independently of
backstay's output. The controllers only run during `settle` and do not share code with backstay.
"""

import contextlib
import itertools
from collections.abc import Iterator

from tests.support.kubernetes.kubernetes_api import KubernetesApi, Refused
from tests.support.kubernetes.object_comparison import State
from tests.support.kubernetes.operator_cluster import Json, Name, OperatorCluster, made, wait_for

DRIVER = "disk.example.test"
GROUP = "snapshot.storage.k8s.io"
SNAPSHOTS, CONTENTS = f"volumesnapshots.{GROUP}", f"volumesnapshotcontents.{GROUP}"
CLAIMS, VOLUMES, CLASSES = "persistentvolumeclaims", "persistentvolumes", "storageclasses.storage.k8s.io"
_WATCHED = (
    CLAIMS, VOLUMES, CLASSES, SNAPSHOTS, CONTENTS, "pods", "namespaces", "jobs.batch", "replicasets.apps", "statefulsets.apps",
    "controllerrevisions.apps", "endpointslices.discovery.k8s.io",
)  # fmt: skip
"""The resource types that controllers modify. Repeatedly listing all types would dominate the test time."""


class Storage:
    """A simulated storage backend. `data` maps each disk or snapshot handle to its contents, which are empty for a new disk."""

    def __init__(self) -> None:
        self.data: dict[str, str] = {}
        self._numbers = itertools.count()

    def add(self, data: str) -> str:
        handle = f"handle-{next(self._numbers)}"
        self.data[handle] = data
        return handle

    def of_claim(self, state: State, claim: Name) -> str | None:
        """Return the contents of the disk bound to a PVC, or None if it has no disk."""
        volume = state.get((VOLUMES, "", state[claim]["spec"].get("volumeName", "")))
        is_bound = volume is not None and state[claim]["status"]["phase"] == "Bound"
        return self.data.get(handle_of(volume)) if volume is not None and is_bound else None

    def of_snapshot(self, state: State, snapshot: Name) -> str | None:
        """Return the contents of a VolumeSnapshot, or None if it is not bound."""
        content = state.get((CONTENTS, "", state[snapshot].get("status", {}).get("boundVolumeSnapshotContentName", "")))
        return self.data.get(handle_of(content)) if content is not None else None


def handle_of(each: Json) -> str:
    """Return the storage handle of a PersistentVolume or VolumeSnapshotContent."""
    spec = each["spec"]
    if "csi" in spec:
        return str(spec["csi"]["volumeHandle"])
    return str(spec["source"].get("snapshotHandle") or each.get("status", {}).get("snapshotHandle", ""))


class StorageCluster(OperatorCluster):
    """A test cluster whose volumes and snapshots are backed by the simulated `storage`."""

    def __init__(self, api: KubernetesApi, storage: Storage) -> None:
        super().__init__(api)
        self.storage = storage
        self._discover()
        for definition in _definitions():
            self.create(definition)
        wait_for(self._serves_snapshots, "the types of snapshots are not served")

    def settle(self) -> State:
        """Run the controllers until they are all idle, and return the objects of the types that they modify."""
        states: list[State] = [{}]

        def is_quiet() -> bool:
            states[:] = states[-1], self.state(_WATCHED)
            with contextlib.suppress(Refused):  # An object may have changed since it was read.
                is_idle = not self._reconcile(states[1]) and states[0] == states[1]
                return is_idle and not any(_is_busy(states[1], *entry) for entry in states[1].items())
            return False

        wait_for(is_quiet, "the controllers do not come to rest")
        return states[1]

    def settled_state(self) -> State:
        """Run the controllers until they are all idle, and return all objects."""
        self.settle()
        return self.state()

    def add_volume(self, name: str, storage_class: str, policy: str, data: str, claim: Json | None = None) -> None:
        spec = {
            "capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "storageClassName": storage_class,
            "persistentVolumeReclaimPolicy": policy, "csi": {"driver": DRIVER, "volumeHandle": self.storage.add(data)},
            **({"claimRef": claim} if claim else {}),
        }  # fmt: skip
        marks = {"annotations": {"pv.kubernetes.io/provisioned-by": DRIVER}}
        self.create(made("v1", "PersistentVolume", name, marks, spec=spec))

    def remove(self, name: Name) -> None:
        with contextlib.suppress(Refused):  # The object may already have been deleted with its owner.
            self.api.delete(f"{self.path(name)}?propagationPolicy=Background")

    def _serves_snapshots(self) -> bool:
        self._discover()
        return {SNAPSHOTS, CONTENTS, f"volumesnapshotclasses.{GROUP}"} <= self._types.keys()

    def _reconcile(self, state: State) -> bool:
        """Run each simulated controller once and return whether any of them made a change."""
        controllers = {
            CLAIMS: self._provision, VOLUMES: self._reclaim, SNAPSHOTS: self._take_or_bind, CONTENTS: self._delete_content,
            "pods": self._finish_job,
        }  # fmt: skip
        return (
            sum(controllers[name[0]](name, each, state) for name, each in state.items() if name[0] in controllers) > 0
        )

    def _provision(self, name: Name, claim: Json, state: State) -> bool:
        """Provision a volume for a PVC if Kubernetes has requested one. Kubernetes does this by annotating the PVC when
        no existing volume matches.
        """
        metadata, class_name = claim["metadata"], claim["spec"].get("storageClassName", "")
        is_asked = any(mark.endswith("/storage-provisioner") for mark in metadata.get("annotations", {}))
        volume, storage_class = f"pvc-{metadata['uid']}", state.get((CLASSES, "", class_name))
        if not is_asked or "volumeName" in claim["spec"] or (VOLUMES, "", volume) in state or storage_class is None:
            return False
        holder = {"namespace": name[1], "name": name[2], "uid": metadata["uid"]}
        self.add_volume(volume, class_name, storage_class["reclaimPolicy"], "", holder)
        return True

    def _reclaim(self, name: Name, volume: Json, state: State) -> bool:
        if volume["status"]["phase"] != "Released" or volume["spec"]["persistentVolumeReclaimPolicy"] != "Delete":
            return False
        self.storage.data.pop(handle_of(volume), None)
        self.remove(name)
        return True

    def _take_or_bind(self, name: Name, snapshot: Json, state: State) -> bool:
        if "status" in snapshot:
            return False
        source, uid = snapshot["spec"]["source"], snapshot["metadata"]["uid"]
        holder = {"namespace": name[1], "name": name[2], "uid": uid}
        content = (CONTENTS, "", source.get("volumeSnapshotContentName") or f"snapcontent-{uid}")
        if "volumeSnapshotContentName" in source:
            spec = state.get(content, {}).get("spec", {"source": {}})
            if "snapshotHandle" not in spec["source"] or not spec["volumeSnapshotRef"].items() <= holder.items():
                return False
            self.change(content, lambda found: found["spec"].update(volumeSnapshotRef=holder))
        else:
            claim = (CLAIMS, name[1], source["persistentVolumeClaimName"])
            if claim not in state or (data := self.storage.of_claim(state, claim)) is None:
                return False
            snapshot_class = self.api.read(
                self.path((f"volumesnapshotclasses.{GROUP}", "", snapshot["spec"]["volumeSnapshotClassName"]))
            )
            spec = {
                "deletionPolicy": snapshot_class["deletionPolicy"], "driver": DRIVER, "volumeSnapshotRef": holder,
                "source": {"volumeHandle": "of-the-claim"},
            }  # fmt: skip
            self.create(made(f"{GROUP}/v1", "VolumeSnapshotContent", content[2], spec=spec))
            taken = {"snapshotHandle": self.storage.add(data), "readyToUse": True}
            self.change(content, lambda found: found.update(status=taken), "/status")
        bound = {"boundVolumeSnapshotContentName": content[2], "readyToUse": True}
        self.change(name, lambda found: found.update(status=bound), "/status")
        return True

    def _delete_content(self, name: Name, content: Json, state: State) -> bool:
        holder = content["spec"]["volumeSnapshotRef"]
        snapshot = state.get((SNAPSHOTS, holder["namespace"], holder["name"]), {"metadata": {}})
        if content["spec"]["deletionPolicy"] != "Delete" or holder.get("uid") in (
            None,
            snapshot["metadata"].get("uid"),
        ):
            return False
        self.storage.data.pop(handle_of(content), None)
        self.remove(name)
        return True

    def _finish_job(self, name: Name, pod: Json, state: State) -> bool:
        if pod["spec"]["restartPolicy"] != "Never" or pod["status"]["phase"] != "Pending":
            return False
        self.change(name, lambda found: found["status"].update(phase="Succeeded"), "/status")
        return True


def _is_busy(state: State, name: Name, each: Json) -> bool:
    """Check whether the built-in Kubernetes controllers still have work to do on the object."""
    metadata, spec, status = each["metadata"], each.get("spec", {}), each.get("status", {})
    if name[0] == VOLUMES and "uid" in (holder := spec.get("claimRef", {})):
        claim = state.get((CLAIMS, holder["namespace"], holder["name"]), {"metadata": {}})
        is_held = claim["metadata"].get("uid") == holder["uid"]
        return status["phase"] != ("Bound" if is_held else "Released") or (
            not is_held and "deletionTimestamp" in metadata
        )
    if name[0] == CLAIMS and status["phase"] == "Pending" and (CLASSES, "", spec.get("storageClassName")) in state:
        return True
    if name[0] == "jobs.batch" and "completionTime" not in status:
        return True
    return "deletionTimestamp" in metadata


def _definitions() -> Iterator[Json]:
    """Yield minimal volume snapshot CRDs, with the one validation rule that the tests need: the source is immutable."""
    anything = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    names = ("persistentVolumeClaimName", "volumeSnapshotContentName", "volumeHandle", "snapshotHandle")
    source = {
        "type": "object",
        "properties": {name: {"type": "string"} for name in names},
        "x-kubernetes-validations": [{"rule": "self == oldSelf", "message": "source is immutable"}],
    }
    schema = {**anything, "properties": {"spec": {**anything, "properties": {"source": source}}}}
    approved = {"annotations": {"api-approved.kubernetes.io": "unapproved, only for tests"}}
    for kind, plural, scope in (
        ("VolumeSnapshot", "volumesnapshots", "Namespaced"),
        ("VolumeSnapshotContent", "volumesnapshotcontents", "Cluster"),
        ("VolumeSnapshotClass", "volumesnapshotclasses", "Cluster"),
    ):
        version = {
            "name": "v1", "served": True, "storage": True, "subresources": {"status": {}}, "schema": {"openAPIV3Schema": schema},
        }  # fmt: skip
        spec = {"group": GROUP, "scope": scope, "names": {"kind": kind, "plural": plural}, "versions": [version]}
        yield made("apiextensions.k8s.io/v1", "CustomResourceDefinition", f"{plural}.{GROUP}", approved, spec=spec)
