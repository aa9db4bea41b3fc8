"""Update existing PersistentVolumes during a restore, either to retain their data or to reserve them for a PVC.

Each write is conditional on the `resourceVersion` that was checked, because acting on stale information could cause a
disk to be deleted.
"""

from backstay.kube.api_server import ApiServer
from backstay.kube.api_server.client import MERGE_PATCH
from backstay.kube.disks import claim_named_by, loses_data
from backstay.kube.finalizers import is_terminating
from backstay.kube.restore.request_bodies import MANAGER
from backstay.kube.restore.write_failures import NotYet, Refused, failure_of
from backstay.kube.safe_access import mapping, text
from backstay.kube.values import Identity, JsonObject

_VOLUMES = "/api/v1/persistentvolumes"
_TRIES = 6


def retain_volume(api: ApiServer, name: str) -> bool:
    """Set a volume's reclaim policy to Retain. Return False if its disk may already have been deleted.

    Raise `WriteFailure` if the update fails.
    """
    for _ in range(_TRIES):
        volume = api.get(f"{_VOLUMES}/{name}")
        if volume is None or not loses_data(volume):
            return volume is not None
        if text(volume, "status", "phase") in ("Released", "Failed"):
            return False
        if patch_version(api, f"{_VOLUMES}/{name}", volume, {"spec": {"persistentVolumeReclaimPolicy": "Retain"}}):
            return True
    raise NotYet(f"other clients keep modifying the volume {name}")


def reserve_volume(api: ApiServer, name: str, claim: Identity) -> bool:
    """Reserve a volume for the next PVC with the given name. Return False if the volume is missing or terminating.

    Raise `WriteFailure` if the volume cannot be reserved.
    """
    for _ in range(_TRIES):
        volume = api.get(f"{_VOLUMES}/{name}")
        if volume is None:
            return False
        if _is_reserved(api, volume, claim):
            return not is_terminating(volume)
        holder = {"namespace": claim.namespace, "name": claim.name, "uid": None, "resourceVersion": None}
        if patch_version(api, f"{_VOLUMES}/{name}", volume, {"spec": {"claimRef": holder}}):
            return not is_terminating(volume)
    raise NotYet(f"other clients keep modifying the volume {name}")


def patch_version(api: ApiServer, path: str, version: JsonObject, patch: JsonObject) -> bool:
    """Apply a merge patch, provided that the object has not changed since it was read. `version` is the object as it
    was read.

    Return False if the object has changed or no longer exists, and raise `WriteFailure` for other errors.
    """
    metadata = {**mapping(patch, "metadata"), "resourceVersion": text(version, "metadata", "resourceVersion")}
    answer = api.call(
        "PATCH", f"{path}?fieldManager={MANAGER}", {**patch, "metadata": metadata}, content_type=MERGE_PATCH
    )
    if not answer.is_success and answer.status not in (404, 409):
        raise failure_of(answer)
    return answer.is_success


def _is_reserved(api: ApiServer, volume: JsonObject, claim: Identity) -> bool:
    """Check whether the volume is already reserved for or bound to the PVC. Raise `WriteFailure` if it cannot safely be
    released.
    """
    name = text(volume, "metadata", "name")
    uid = text(volume, "spec", "claimRef", "uid")
    if (holder := claim_named_by(volume)) is None:
        return False
    if holder != (claim.namespace, claim.name):
        raise Refused(f"its volume {name} is now bound to the PVC {'/'.join(holder)}")
    present = api.get(f"/api/v1/namespaces/{claim.namespace}/persistentvolumeclaims/{claim.name}")
    if uid in ("", text(present, "metadata", "uid")):
        return True
    if loses_data(volume):
        raise Refused(f"the reclaim policy has triggered the deletion of its volume {name}")
    if text(volume, "status", "phase") == "Bound":
        raise NotYet(f"its volume {name} has not yet been released from the deleted PVC")
    return False
