"""Remove existing objects that block a restore. An object is removed only if the user has allowed it to be replaced and
`undo_file` has saved it.

The method depends on why the object blocks the restore:

* If it is a recreated PVC, its current volume is retained and the original is reserved. The PVC is then deleted,
  followed by the pods that use it.
* If a finalizer blocks its deletion, its dependents are normally orphaned and the finalizer is removed.
* If it is storage that is still in use, its data is retained and its finalizers are removed. The pods keep running.
* If it differs in an immutable field, it is deleted without its dependents.

Disks are not deleted and workloads are not scaled. Each request is conditional on the object version that was checked,
so it cannot affect a new object with the same name. If the process is killed, the next restore finds that the object
either still blocks it or no longer exists.
"""

from collections import Counter
from collections.abc import Sequence
from contextlib import suppress

from backstay.kube.api_server import ApiServer
from backstay.kube.api_server.client import TypeUnavailable
from backstay.kube.export import ExportContext
from backstay.kube.export.creators import controller_of
from backstay.kube.export.drift import written_fields
from backstay.kube.finalizers import finalizers_of, foreign_finalizers, is_terminating, pending_deletion
from backstay.kube.restore.conflicts import CHANGED_SINCE_PLAN, STILL_THERE
from backstay.kube.restore.steps import Cause, Obstacle, ObstacleKind
from backstay.kube.restore.stuck_deletions import runs_on
from backstay.kube.restore.volume_writes import patch_version, reserve_volume, retain_volume
from backstay.kube.restore.volumes import deletes_data, with_policy_retain
from backstay.kube.restore.write_failures import NotYet, Refused, failure_of
from backstay.kube.safe_access import text
from backstay.kube.values import JsonObject
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import poll

_TRIES = 8
_VANISH_SECONDS = 3.0
_BUSY = "other clients keep modifying it"


class Remover:
    """A remover for objects that block a restore. Its methods can be retried, and may raise `NotYet`, `Refused` or
    `TypeUnavailable`.
    """

    def __init__(self, api: ApiServer) -> None:
        self._api = api
        self._deleted_claims: set[Obstacle] = set()
        self._renewals = Counter[Obstacle]()

    def remove(self, obstacle: Obstacle, old_volume: str) -> None:
        """Remove a blocking object and wait until the backed-up object can be written. For a PVC, `old_volume` is its
        original volume.
        """
        if obstacle.kind is ObstacleKind.NEW_CLAIM:
            if not self._displace(obstacle, old_volume):
                return
        elif obstacle.kind is ObstacleKind.FIXED_FIELD:
            self._delete(obstacle)
        else:
            self.release(obstacle)
        # Poll frequently so that the restore can create the object before a controller does.
        for _ in poll(SystemClock(), timeout=_VANISH_SECONDS, interval=0.05):
            if (found := self._read(obstacle)) is None:
                return
        raise NotYet(f"{STILL_THERE}; {pending_deletion(found)}", Cause.DELETION)

    def renew(self, obstacle: Obstacle, successor: JsonObject) -> bool:
        """Decide whether to remove a blocking object again after a controller has immediately recreated it.

        This is allowed a limited number of times, and only if the object was removed because of an immutable field. The
        new object (`successor`) must also match the copy that was saved before the removal. If so, record the new
        object as the one to remove and return True.
        """
        self._renewals[obstacle] += 1
        if obstacle.kind is not ObstacleKind.FIXED_FIELD or self._renewals[obstacle] > _TRIES:
            return False
        if _differs(obstacle, successor):
            return False
        obstacle.living = successor
        return True

    def release(self, obstacle: Obstacle, *, has_dependents: bool = False) -> None:
        """Let an object's deletion complete without running the cleanup of its finalizers."""
        for _ in range(_TRIES):
            if (found := self._read(obstacle)) is None:
                return
            removed = finalizers_of(found) if obstacle.kind is ObstacleKind.IN_USE else foreign_finalizers(found)
            if is_terminating(found) and not removed:
                return
            self._retain_data(obstacle, found)
            if not is_terminating(found):
                # The object is not terminating yet, but its namespace or CRD is being deleted. Delete the object before
                # removing the finalizer, because its controller would otherwise add the finalizer again.
                self._delete(obstacle)
            elif has_dependents and "orphan" not in finalizers_of(found):
                has_dependents = not self._send_delete(obstacle.path, found, "Orphan")
            else:
                self._remove_finalizers(obstacle, found, removed)
        raise NotYet(_BUSY)

    def await_controllers(self, obstacles: Sequence[Obstacle], seconds: float) -> list[Obstacle]:
        """Wait for third-party controllers to remove their finalizers, and return the objects that are still blocked. A
        timeout is not an error.
        """
        waiting = list(obstacles)
        for _ in poll(SystemClock(), timeout=seconds, interval=0.5):
            for obstacle in waiting:
                with suppress(TypeUnavailable):
                    obstacle.is_gone = not foreign_finalizers(self._read(obstacle))
            if not (waiting := [obstacle for obstacle in waiting if not obstacle.is_gone]):
                break
        return waiting

    def _displace(self, obstacle: Obstacle, old_volume: str) -> bool:
        """Delete a recreated PVC so that the original volume can be rebound.

        Return False if the PVC no longer exists or can use the original volume without being deleted.
        """
        if (found := self._read(obstacle)) is None:
            return False
        if text(found, "spec", "volumeName") in ("", old_volume) and not is_terminating(found):
            obstacle.is_gone = True
            return False
        obstacle.displaced_volume = text(found, "spec", "volumeName")
        self._retain_data(obstacle, found)
        if not old_volume or not reserve_volume(self._api, old_volume, obstacle.identity):
            raise Refused(f"its original volume {old_volume} no longer exists")
        if obstacle not in self._deleted_claims:
            self._delete(obstacle)
            self._deleted_claims.add(obstacle)
            # Delete the PVC's pods on a later attempt. If they were deleted now, they could restart with a mix of old
            # and new volumes, or before their Secrets are restored.
            raise NotYet(
                f"{STILL_THERE}; its pods will be deleted after the other objects have been written", Cause.DELETION
            )
        self._delete_pods(obstacle)
        return True

    def _delete_pods(self, claim: Obstacle) -> None:
        path = f"/api/v1/namespaces/{claim.identity.namespace}/pods"
        pods = [pod for pod in self._api.collection(path) if runs_on(pod, claim.identity.name)]
        if self._read(claim) is None:
            # The PVC has already been deleted. Leave these pods alone, because they may be using its replacement.
            return
        planned = set(map(_uid, claim.pods))
        for pod in pods:
            name = text(pod, "metadata", "name")
            if not controller_of(pod) and _uid(pod) not in planned:
                raise Refused(
                    f"the PVC is now used by the pod {name}, which has no controller and would not be recreated if it "
                    "were deleted"
                )
            if not is_terminating(pod):
                self._send_delete(f"{path}/{name}", pod, "Background")

    def _delete(self, obstacle: Obstacle) -> None:
        """Start deleting the object. Third-party finalizers are removed first so that their controllers do not run any cleanup."""
        for _ in range(_TRIES):
            if (found := self._read(obstacle)) is None:
                return
            if obstacle.container is None and not is_terminating(found) and _differs(obstacle, found):
                raise Refused(CHANGED_SINCE_PLAN)
            if finalizers := foreign_finalizers(found):
                self._remove_finalizers(obstacle, found, finalizers)
            elif is_terminating(found):
                return
            else:
                self._send_delete(obstacle.path, found, "Background" if obstacle.holds_namespace else "Orphan")
        raise NotYet(_BUSY)

    def _retain_data(self, obstacle: Obstacle, found: JsonObject) -> None:
        kind = obstacle.identity.kind
        if kind == "PersistentVolumeClaim" and (volume := text(found, "spec", "volumeName")):
            retain_volume(self._api, volume)
        elif kind in ("PersistentVolume", "VolumeSnapshotContent") and deletes_data(found):
            # Ignore the result of this patch. Whether it was applied or lost to a concurrent change, the object's
            # `resourceVersion` is now different. The next write therefore fails, and the retry checks the Retain policy
            # again.
            patch_version(self._api, obstacle.path, found, {"spec": with_policy_retain(found)["spec"]})

    def _remove_finalizers(self, obstacle: Obstacle, found: JsonObject, removed: Sequence[str]) -> None:
        kept = [name for name in finalizers_of(found) if name not in removed]
        patch_version(self._api, obstacle.path, found, {"metadata": {"finalizers": kept or None}})

    def _send_delete(self, path: str, found: JsonObject, policy: str) -> bool:
        """Delete the object, provided that it has not changed since it was read as `found`. Return False if it has
        changed or no longer exists.
        """
        version = {name: text(found, "metadata", name) for name in ("uid", "resourceVersion")}
        answer = self._api.call("DELETE", path, {"preconditions": version, "propagationPolicy": policy})
        if not answer.is_success and answer.status not in (404, 409):
            raise failure_of(answer)
        return answer.is_success

    def _read(self, obstacle: Obstacle) -> JsonObject | None:
        """Read the blocking object, or return None if it was deleted or replaced by an object with a different UID."""
        found = self._api.get(obstacle.path)
        obstacle.is_gone = found is None or _uid(found) != _uid(obstacle.living)
        return None if obstacle.is_gone else found


def _differs(obstacle: Obstacle, found: JsonObject) -> bool:
    """Check whether the live object (`found`) has changed since the plan was made and the object was saved. New content
    or a new third-party finalizer counts, but a removed finalizer does not.
    """
    fields = written_fields(obstacle.identity, obstacle.living, found, ExportContext())
    has_new_finalizer = not set(foreign_finalizers(found)) <= set(finalizers_of(obstacle.living))
    return has_new_finalizer or any(not field.path.startswith("metadata.finalizers") for field in fields)


def _uid(obj: JsonObject) -> str:
    return text(obj, "metadata", "uid")
