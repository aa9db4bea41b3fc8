"""Write a single object from a restore plan to the live cluster.

1. Create the object with the field manager `backstay-unfinished`.
2. For a custom resource, restore its status immediately, before its Kubernetes operator writes a new one.
3. If the object's owner is restored later, add the owner reference at that point.
4. Restore the object's `managedFields`, which cannot be set in a create request.

Each step can safely be repeated. `NotYet` is raised if a retry may succeed, and `Refused` if the API server rejects the
object.
"""

import time
from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress

from backstay.kube.api_server import Answer, ApiServer, Endpoint, Served
from backstay.kube.api_server.client import JSON_PATCH, MERGE_PATCH, TypeUnavailable
from backstay.kube.export.references import Reference
from backstay.kube.finalizers import is_terminating, pending_deletion
from backstay.kube.restore.additions import HOLD_DATA
from backstay.kube.restore.conflicts import (
    CHANGED_SINCE_PLAN,
    STILL_THERE,
    UNFINISHED,
    Verdict,
    has_changed,
    is_unfinished,
)
from backstay.kube.restore.links import linked_owners, unlink_patch
from backstay.kube.restore.live_objects import Living
from backstay.kube.restore.removal import Remover
from backstay.kube.restore.request_bodies import MANAGER, STRICT, managers, missing_parts, replacement, restored_status
from backstay.kube.restore.service_addresses import without
from backstay.kube.restore.steps import Action, Cause, Obstacle, ObstacleKind, Step
from backstay.kube.restore.volume_writes import reserve_volume
from backstay.kube.restore.volumes import freeing
from backstay.kube.restore.write_failures import NotYet, Refused, WriteFailure, failure_of
from backstay.kube.safe_access import has_condition, text
from backstay.kube.values import JsonObject
from backstay.kube.volume_snapshots import SNAPSHOTS, content_name

_DEFINITIONS = "customresourcedefinitions.apiextensions.k8s.io"
_SERVED_SECONDS = 15.0
_TRIES = 6
_PAUSE_SECONDS = 0.1


class Writer:
    """A writer that applies the steps of a restore plan. It can be used from multiple threads."""

    def __init__(
        self,
        api: ApiServer,
        served: Served,
        living: Living,
        judge: Callable[[Step, JsonObject], Verdict],
        pause: Callable[[float], None] = time.sleep,
    ) -> None:
        self._api = api
        self._served = served
        self._living = living
        self._judge = judge
        self._pause = pause
        self._remover = Remover(api)
        self._coming: set[Reference] = set()
        self._uids: dict[Reference, str] = {}

    def expect(self, steps: Iterable[Step]) -> None:
        """Register the steps that will be written next, and clear the cache of owner objects.

        An owner may have been deleted since it was cached. Kubernetes would garbage-collect a restored object that
        refers to a deleted owner, so owners must be looked up again.
        """
        self._coming = {step.reference for step in steps if step.may_be_created}
        self._uids.clear()
        self._living.forget()

    def patch(self, step: Step, patch: JsonObject) -> None:
        """Apply a merge patch to the step's object. Raise `NotYet` for a temporary failure, or `Refused` if the patch
        is rejected.
        """
        endpoint = self._living.endpoint(step)
        if endpoint is None:
            raise NotYet("the API server does not serve its type yet")
        path = endpoint.path(step.identity.namespace, step.identity.name)
        answer = self._api.call("PATCH", f"{path}?fieldManager={MANAGER}", patch, content_type=MERGE_PATCH)
        if not answer.is_success:
            raise failure_of(answer)
        step.living = answer.body

    def unlink(self, step: Step, deleted: Container[Reference]) -> bool:
        """Remove an object's references to deleted owners so that it is not garbage-collected. Return False if it is
        already deleted or terminating.
        """
        found = step.living
        for _ in range(_TRIES):
            if found is None or is_terminating(found):
                return False
            if not (patch := unlink_patch(step, found, deleted)):
                break
            with suppress(WriteFailure):
                self.patch(step, patch)
                break
            with suppress(WriteFailure), self._type_of(step) as endpoint:
                found = self._read(step, endpoint)
        return True

    def write(self, step: Step) -> None:
        """Execute one step of the restore plan and record the outcome in `step`. If the object's owner has not been
        created yet, the owner reference is added later by `link`.

        Raise `NotYet` for a temporary failure, or `Refused` if the object is rejected.
        """
        with self._type_of(step) as endpoint:
            if step.action is Action.DEFER and self._read(step, endpoint) is None:
                step.action, step.why, step.was_missing = Action.CREATE, "", True
            uids = self._owners(step)
            if step.action is Action.CREATE:
                self._create(step, endpoint, uids)
            elif step.action is Action.DEFER:
                self._continue_with_existing(step, endpoint, uids)
            elif step.action is Action.OVERWRITE:
                if not text(step.living, "spec", "volumeName"):
                    self._reserve_volume(step)
                self._replace(step, endpoint, uids)
            else:
                self._complete(step, endpoint, step.living or {}, uids)
        self._coming.discard(step.reference)

    def link(self, step: Step) -> None:
        """Add references to the owners that were created after the object, and complete the step.

        Raise `NotYet` for a temporary failure, or `Refused` if the update is rejected.
        """
        if step.is_done or not step.action.writes:
            return
        with self._type_of(step) as endpoint:
            # Skip an object that no longer exists. The verification stage will recreate it.
            if (found := self._read(step, endpoint)) is not None:
                self._add_owners_and_managers(step, endpoint, found, self._owners(step))

    @contextmanager
    def _type_of(self, step: Step) -> Iterator[Endpoint]:
        """Provide the API endpoint for the step's object. Within the context, `TypeUnavailable` is converted to `NotYet`."""
        try:
            version = text(step.body, "apiVersion")
            endpoint = self._served.find(version, step.identity.kind) if version else self._living.endpoint(step)
            if endpoint is None:
                self._served.forget()
                raise NotYet("the API server does not serve its type yet")
            yield endpoint
        except TypeUnavailable as problem:
            raise NotYet(problem.why, Cause.OUTAGE) from problem

    def _read(self, step: Step, endpoint: Endpoint) -> JsonObject | None:
        return self._api.get(endpoint.path(step.identity.namespace, step.identity.name))

    def _owners(self, step: Step) -> Mapping[str, str]:
        """Map the old UID of each owner that exists to its current UID."""
        uids = {}
        for owner, reference in step.owners:
            if reference not in self._uids and reference not in self._coming:
                found = self._living.referred(reference)
                self._uids[reference] = "" if is_terminating(found) else text(found, "metadata", "uid")
            if uid := self._uids.get(reference):
                uids[text(owner, "uid")] = uid
        return uids

    def _create(self, step: Step, endpoint: Endpoint, uids: Mapping[str, str]) -> None:
        if step.obstacle is not None:
            self._remover.remove(step.obstacle, _volume_of(step))
        if step.held:
            _require_gone(self._read(step, endpoint))
        self._reserve_volume(step)
        if step.identity.group_resource == SNAPSHOTS:
            self._free_content(step)
        answer = self._post(step, endpoint, _owned(step, uids))
        if answer.status == 422 and "already allocated" in answer.message:
            # The API server also returns this error if the Service itself already exists.
            if self._read(step, endpoint) is not None:
                answer = Answer(409, {"reason": "AlreadyExists"})
            else:
                step.body = without(step.body, ("clusterIP", "nodePort", "healthCheckNodePort"))
                step.why = answer.message
                answer = self._post(step, endpoint, _owned(step, uids))
        if answer.is_success:
            step.is_created = True
            self._finish(step, endpoint, answer.body, uids)
        elif answer.reason == "AlreadyExists":
            self._continue_with_existing(step, endpoint, uids)
        else:
            raise failure_of(answer)

    def _post(self, step: Step, endpoint: Endpoint, body: JsonObject) -> Answer:
        return self._api.call("POST", endpoint.path(step.identity.namespace) + _first_query(step), body)

    def _continue_with_existing(self, step: Step, endpoint: Endpoint, uids: Mapping[str, str]) -> None:
        """Continue a step whose object already exists.

        The step was deferred, a create response was lost, or another client created the object.
        """
        found = self._read(step, endpoint)
        if found is None:
            raise NotYet("it was just deleted")
        _require_gone(found)
        is_deferred = step.action is Action.DEFER
        if is_unfinished(found) and not is_deferred:
            self._finish(step, endpoint, found, uids)
            return
        has_old_volume = bool(_volume_of(step)) and text(found, "spec", "volumeName") in ("", _volume_of(step))
        if has_old_volume:
            self._bind_successor(step, found)
        verdict = self._judge(step, found)
        if step.obstacle is not None and (has_old_volume or _was_released(step.obstacle)):
            self._complete_successor(step, endpoint, found, uids)
            return
        if step.obstacle is not None and verdict.fields and self._remover.renew(step.obstacle, found):
            self._create(step, endpoint, uids)
            return
        step.action, step.why, step.fields, step.living = *verdict, found
        if step.action is Action.FINISH:
            self._complete(step, endpoint, found, uids)
        elif step.action is Action.KEEP and not is_deferred:
            step.why = "the object was created by another client during the restore"
        self._remember(step, found)

    def _complete_successor(self, step: Step, endpoint: Endpoint, found: JsonObject, uids: Mapping[str, str]) -> None:
        """Update an object that a controller has just recreated so that it matches the backup.

        This is needed if the restore deleted a conflicting object, and a controller created a replacement before the
        restore could.
        """
        step.living = found
        step.is_created = True
        if self._judge(step, found).fields:
            with suppress(Refused):  # The verification stage reports any remaining differences.
                self._replace(step, endpoint, uids)
        self._finish(step, endpoint, found, uids)

    def _complete(self, step: Step, endpoint: Endpoint, living: JsonObject, uids: Mapping[str, str]) -> None:
        """Finish an object from an interrupted restore, or add the missing fields to an object that another client recreated."""
        if is_unfinished(living):
            self._finish(step, endpoint, living, uids)
            return
        self._reserve_volume(step)
        self.patch(step, missing_parts(_owned(step, uids), living))
        self._give_fields_back(step, endpoint, step.living or {}, uids)

    def _replace(self, step: Step, endpoint: Endpoint, uids: Mapping[str, str]) -> None:
        path = endpoint.path(step.identity.namespace, step.identity.name)
        living = planned = step.living or {}
        for _ in range(_TRIES):
            changed = replacement(step.identity, step.body, living)
            answer = self._api.call("PUT", path + _first_query(step), changed)
            if answer.status != 409:
                break
            living = self._api.get(path) or {}
            if has_changed(planned, living):
                raise Refused(CHANGED_SINCE_PLAN)
        if not answer.is_success:
            raise failure_of(answer)
        self._give_fields_back(step, endpoint, answer.body, uids)

    def _finish(self, step: Step, endpoint: Endpoint, living: JsonObject, uids: Mapping[str, str]) -> None:
        """Restore a new object's status and, if no owner is pending, its remaining metadata. For a CRD, also wait until
        it is established.
        """
        status = restored_status(step.identity, step.stored, living)
        if endpoint.has_status and status and status != living.get("status"):
            path = endpoint.path(step.identity.namespace, step.identity.name)
            answer = self._api.call(
                "PATCH", f"{path}/status?fieldManager={MANAGER}", {"status": status}, content_type=MERGE_PATCH
            )
            if not answer.is_success:
                raise failure_of(answer)
            living = answer.body
        if self._coming.isdisjoint(owner for _, owner in step.owners):
            self._add_owners_and_managers(step, endpoint, living, uids)
        self._remember(step, living)
        if step.identity.group_resource == _DEFINITIONS:
            self._wait_until_served(step, endpoint)

    def _add_owners_and_managers(
        self, step: Step, endpoint: Endpoint, living: JsonObject, uids: Mapping[str, str]
    ) -> None:
        """Add the object's owner references, and then restore its `managedFields`. The order matters because restoring
        `managedFields` removes the marker that identifies the object as not fully restored.
        """
        for _ in range(_TRIES):
            owners = linked_owners(step, living, lambda owner: {"metadata": {"uid": self._uids.get(owner, "")}})
            answer = Answer(200, living)
            if owners is not None:
                answer = self._patch_metadata(step, endpoint, living, UNFINISHED, {"ownerReferences": owners})
            if answer.is_success:
                self._give_fields_back(step, endpoint, answer.body, uids)
                return
            living = self._read_after_conflict(step, endpoint, answer)
        raise NotYet("other clients keep modifying it")

    def _read_after_conflict(self, step: Step, endpoint: Endpoint, answer: Answer) -> JsonObject:
        """Reread the object after a patch failed with a conflict. Raise an error if the patch failed for another reason
        or the object was deleted.
        """
        if answer.status != 409:
            raise failure_of(answer)
        found = self._read(step, endpoint)
        if found is None:
            raise NotYet("the object was deleted again by a user or a controller")
        return found

    def _give_fields_back(self, step: Step, endpoint: Endpoint, living: JsonObject, uids: Mapping[str, str]) -> None:
        """Restore the object's original `managedFields` and mark the step as done."""
        with_status = step.action is not Action.OVERWRITE and _restores_status(step, endpoint)
        for _ in range(_TRIES):
            entries = managers(step.stored, living, uids, with_status=with_status)
            answer = self._patch_metadata(step, endpoint, living, MANAGER, {"managedFields": entries})
            if answer.is_success:
                self._remember(step, answer.body)
                step.is_done = True
                return
            living = self._read_after_conflict(step, endpoint, answer)
        raise NotYet("other clients keep modifying it")

    def _patch_metadata(
        self, step: Step, endpoint: Endpoint, living: JsonObject, manager: str, fields: JsonObject
    ) -> Answer:
        """Patch the object's metadata. The response has status 409 if the object has changed since `living` was read."""
        path = endpoint.path(step.identity.namespace, step.identity.name)
        patch = {"metadata": {"resourceVersion": text(living, "metadata", "resourceVersion"), **fields}}
        return self._api.call("PATCH", f"{path}?fieldManager={manager}", patch, content_type=MERGE_PATCH)

    def _reserve_volume(self, step: Step) -> None:
        """Reserve a PVC's volume before the PVC is written, so that it binds immediately."""
        if volume := _volume_of(step):
            reserve_volume(self._api, volume, step.identity)

    def _bind_successor(self, step: Step, found: JsonObject) -> None:
        """Bind the original volume to a PVC that a controller has just created. Raise `NotYet` while the PVC is still pending."""
        if not text(found, "spec", "volumeName"):
            with suppress(WriteFailure):  # The patch fails if Kubernetes has already bound the PVC.
                self.patch(step, {"spec": {"volumeName": _volume_of(step)}})
        if text(found, "status", "phase") == "Pending":
            raise NotYet("a controller has created the PVC, but it is not bound yet")

    def _free_content(self, snapshot: Step) -> None:
        """Unbind a VolumeSnapshotContent from its deleted VolumeSnapshot so that the restored VolumeSnapshot can bind
        to it.

        Do nothing if the VolumeSnapshot exists again, because the two may already be bound.
        """
        version, identity = text(snapshot.body, "apiVersion"), snapshot.identity
        own, endpoint = (self._served.find(version, kind) for kind in (identity.kind, "VolumeSnapshotContent"))
        if own is None or endpoint is None or self._read(snapshot, own) is not None:
            return
        path = endpoint.path("", content_name(snapshot.body))
        if patch := freeing(self._api.get(path) or {}, "volumeSnapshotRef"):
            self._free(path, patch)

    def _free(self, path: str, patch: list[JsonObject]) -> None:
        answer = self._api.call("PATCH", f"{path}?fieldManager={MANAGER}", patch, content_type=JSON_PATCH)
        if not answer.is_success:
            raise failure_of(answer)

    def _wait_until_served(self, step: Step, endpoint: Endpoint) -> None:
        deadline = time.monotonic() + _SERVED_SECONDS
        while time.monotonic() < deadline:
            if has_condition(self._api.get(endpoint.path("", step.identity.name)) or {}, "Established"):
                break
            self._pause(_PAUSE_SECONDS)
        self._served.forget()

    def _remember(self, step: Step, living: JsonObject) -> None:
        self._uids[step.reference] = text(living, "metadata", "uid")


def _was_released(obstacle: Obstacle) -> bool:
    """Check whether the restore was blocked by the finalizer of an object that does not hold data. Once that finalizer
    has been removed, a GitOps tool may recreate the object immediately.
    """
    return obstacle.kind is ObstacleKind.FINALIZER and obstacle.identity.kind not in HOLD_DATA


def _volume_of(step: Step) -> str:
    """Return the name of the volume to which a PVC must be bound, or an empty string for other objects."""
    return text(step.body, "spec", "volumeName") if step.identity.group_resource == "persistentvolumeclaims" else ""


def _restores_status(step: Step, endpoint: Endpoint) -> bool:
    return endpoint.has_status and restored_status(step.identity, step.stored, {}) is not None


def _first_query(step: Step) -> str:
    """Return the query string for the first write of a step.

    If the object was patched and has not been validated yet, strict field validation is requested so that a misspelt
    field is not silently dropped. It is not used for other objects, because an old object may contain obsolete fields.
    """
    return f"?fieldManager={UNFINISHED}" + (STRICT if step.is_patched and not step.is_validated else "")


def _require_gone(old: JsonObject | None) -> None:
    if (deletion := pending_deletion(old)) is not None:
        raise NotYet(f"{STILL_THERE}; {deletion}", Cause.DELETION)


def _owned(step: Step, uids: Mapping[str, str]) -> JsonObject:
    """Return the request body, with references to the owners that currently exist, using their current UIDs."""
    named = [{**owner, "uid": uids[text(owner, "uid")]} for owner, _ in step.owners if text(owner, "uid") in uids]
    return {**step.body, "metadata": {**step.body["metadata"], "ownerReferences": named}} if named else step.body
