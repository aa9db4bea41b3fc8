"""Writes one object of a plan into the running cluster.

1. Create it, as the field manager `backstay-unfinished`.
2. If it is a custom object, write its status at once, before its operator writes a new status.
3. If the restore creates its owner later, add the reference to the owner then.
4. Restore its `managedFields`, which name the manager of each field. A create request cannot set them.

Each step may be repeated. `NotYet` is raised if a later try may succeed, and `Refused` if the server rejects the object.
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
    """Writes the steps of one plan. It may be used from several threads."""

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
        """Announce the next steps. Owners are looked up anew: the garbage collector would take the child of a deleted one."""
        self._coming = {step.reference for step in steps if step.may_be_created}
        self._uids.clear()
        self._living.forget()

    def patch(self, step: Step, patch: JsonObject) -> None:
        """Apply a merge patch to the object of a step. Raises `NotYet` and `Refused`."""
        endpoint = self._living.endpoint(step)
        if endpoint is None:
            raise NotYet("the API server does not serve its type yet")
        path = endpoint.path(step.identity.namespace, step.identity.name)
        answer = self._api.call("PATCH", f"{path}?fieldManager={MANAGER}", patch, content_type=MERGE_PATCH)
        if not answer.is_success:
            raise failure_of(answer)
        step.living = answer.body

    def unlink(self, step: Step, deleted: Container[Reference]) -> bool:
        """Save an object that has outlived its owners from the garbage collector. Returns False if it is too late for that."""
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
        """Do one step, and record in it what has happened. If an owner is still to come, `link` ends the step.

        Raises `NotYet` and `Refused`.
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
        """Add the owners that were created after the object, and end the step. Raises `NotYet` and `Refused`."""
        if step.is_done or not step.action.writes:
            return
        with self._type_of(step) as endpoint:
            if (found := self._read(step, endpoint)) is not None:  # otherwise the verification creates it again
                self._add_owners_and_managers(step, endpoint, found, self._owners(step))

    @contextmanager
    def _type_of(self, step: Step) -> Iterator[Endpoint]:
        """The endpoint for the object. In this block, a failed read raises `NotYet`."""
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
        """The present uids of those owners that exist, by their former uids."""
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
            # The server also answers like this if the Service exists.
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
        """Continue with an object that exists: this run created it but lost the server's answer, or somebody else created it."""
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
        """Make the object equal to the source that a controller has just created in the place of a removed one."""
        step.living = found
        step.is_created = True
        if self._judge(step, found).fields:
            with suppress(Refused):  # the verification reports what still differs
                self._replace(step, endpoint, uids)
        self._finish(step, endpoint, found, uids)

    def _complete(self, step: Step, endpoint: Endpoint, living: JsonObject, uids: Mapping[str, str]) -> None:
        """Finish an object of an interrupted run, or add the missing parts to one that somebody created again."""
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
        """Do steps 2 to 4 of this module's list. After a CustomResourceDefinition, wait until the server accepts its objects."""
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
        """In this order, so that an object stays unfinished until it has its owners."""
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
        """The object, if a patch has failed only because a controller wrote to it first."""
        if answer.status != 409:
            raise failure_of(answer)
        found = self._read(step, endpoint)
        if found is None:
            raise NotYet("the object was deleted again by a user or a controller")
        return found

    def _give_fields_back(self, step: Step, endpoint: Endpoint, living: JsonObject, uids: Mapping[str, str]) -> None:
        """The last request of a step."""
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
        """The answer has the status 409 if the object is not `living` any more."""
        path = endpoint.path(step.identity.namespace, step.identity.name)
        patch = {"metadata": {"resourceVersion": text(living, "metadata", "resourceVersion"), **fields}}
        return self._api.call("PATCH", f"{path}?fieldManager={manager}", patch, content_type=MERGE_PATCH)

    def _reserve_volume(self, step: Step) -> None:
        """Free the volume of a claim before the claim is written, so that it is bound at once."""
        if volume := _volume_of(step):
            reserve_volume(self._api, volume, step.identity)

    def _bind_successor(self, step: Step, found: JsonObject) -> None:
        """Give the old volume to a claim that a controller has just created. Raises `NotYet` until it is bound."""
        if not text(found, "spec", "volumeName"):
            with suppress(WriteFailure):  # Kubernetes has bound it first
                self.patch(step, {"spec": {"volumeName": _volume_of(step)}})
        if text(found, "status", "phase") == "Pending":
            raise NotYet("a controller has created the PVC, but it is not bound yet")

    def _free_content(self, snapshot: Step) -> None:
        """Free the content of a deleted snapshot. If the snapshot exists by now, the content may be bound to it already."""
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
    """Whether it is an ordinary object whose finalizer was removed. A GitOps tool creates such an object again at once."""
    return obstacle.kind is ObstacleKind.FINALIZER and obstacle.identity.kind not in HOLD_DATA


def _volume_of(step: Step) -> str:
    """The volume that a claim must get; empty for other objects."""
    return text(step.body, "spec", "volumeName") if step.identity.group_resource == "persistentvolumeclaims" else ""


def _restores_status(step: Step, endpoint: Endpoint) -> bool:
    return endpoint.has_status and restored_status(step.identity, step.stored, {}) is not None


def _first_query(step: Step) -> str:
    """The server must not drop a misspelt field of a patch. An old object of the source may have fields that it can drop."""
    return f"?fieldManager={UNFINISHED}" + (STRICT if step.is_patched and not step.is_validated else "")


def _require_gone(old: JsonObject | None) -> None:
    if (deletion := pending_deletion(old)) is not None:
        raise NotYet(f"{STILL_THERE}; {deletion}", Cause.DELETION)


def _owned(step: Step, uids: Mapping[str, str]) -> JsonObject:
    """The body of the request, with references to those owners that exist now. The references have the present uids."""
    named = [{**owner, "uid": uids[text(owner, "uid")]} for owner, _ in step.owners if text(owner, "uid") in uids]
    return {**step.body, "metadata": {**step.body["metadata"], "ownerReferences": named}} if named else step.body
