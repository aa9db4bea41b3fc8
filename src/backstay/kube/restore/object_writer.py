"""Writes one object of a plan into the running cluster.

1. Create it, as the field manager `backstay-unfinished`.
2. If it is a custom object, write its status at once, before its operator writes a new status.
3. Restore its `managedFields`, which name the manager of each field. A create request cannot set them.

Each step may be repeated. `NotYet` is raised if a later try may succeed, and `Refused` if the server rejects the object.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterable, Mapping

from backstay.kube.api_server import Answer, ApiServer, Endpoint, Served
from backstay.kube.api_server.client import JSON_PATCH, MERGE_PATCH
from backstay.kube.export.creators import Creator
from backstay.kube.export.drift import status_for
from backstay.kube.export.references import Reference
from backstay.kube.finalizers import is_terminating, pending_deletion
from backstay.kube.resources import is_of_kubernetes
from backstay.kube.restore.conflicts import (
    CHANGED_SINCE_PLAN,
    STILL_THERE,
    UNFINISHED,
    Verdict,
    has_changed,
    is_unfinished,
)
from backstay.kube.restore.live_objects import Living
from backstay.kube.restore.request_bodies import MANAGER, managers, missing_parts, replacement
from backstay.kube.restore.service_addresses import without
from backstay.kube.restore.steps import Action, Cause, Step
from backstay.kube.restore.volumes import freeing
from backstay.kube.safe_access import has_condition, text
from backstay.kube.values import JsonObject

_TEMPORARY = frozenset({404, 429, 500, 502, 503, 504})
_TEMPORARY_WORDS = (
    "being terminated", "being deleted", "exceeded quota", "status unknown for quota", "not yet ready",
    "error looking up service account", "no API token found",
)  # fmt: skip
"""An answer with status 403 or 409 and one of these texts means that a later try may succeed."""
_DEFINITIONS = "customresourcedefinitions.apiextensions.k8s.io"
_SERVED_SECONDS = 15.0
_TRIES = 6
_PAUSE_SECONDS = 0.1


class WriteFailure(Exception):
    """The object was not written; the text says why."""

    def __init__(self, why: str, cause: Cause | None = None) -> None:
        super().__init__(why)
        self.cause = cause


class NotYet(WriteFailure):
    """A later try may succeed."""


class Refused(WriteFailure):
    """The server rejects the object."""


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
        self._open: set[Reference] = set()
        self._uids: dict[Reference, str] = {}
        self._lock = threading.Lock()

    def expect(self, steps: Iterable[Step]) -> None:
        """Announce the next steps, so that objects wait for their owners and volumes among them."""
        self._open = {step.reference for step in steps}
        self._uids.clear()

    def patch(self, step: Step, patch: JsonObject) -> None:
        """Apply a merge patch to the object of a step. Raises `NotYet` and `Refused`."""
        endpoint = self._living.endpoint(step)
        if endpoint is None:
            raise NotYet("the server does not have its type yet")
        path = endpoint.path(step.identity.namespace, step.identity.name)
        answer = self._api.call("PATCH", f"{path}?fieldManager={MANAGER}", patch, content_type=MERGE_PATCH)
        if not answer.is_success:
            raise _failure(answer)
        step.living = answer.body

    def write(self, step: Step) -> None:
        """Do one step, and record in it what has happened. Raises `NotYet` and `Refused`."""
        endpoint = self._served.find(step.body["apiVersion"], step.identity.kind)
        if endpoint is None:
            self._served.forget()
            raise NotYet("the server does not have its type yet")
        uids = self._owners(step)
        if step.action is Action.CREATE:
            self._create(step, endpoint, uids)
        elif step.action is Action.OVERWRITE:
            self._replace(step, endpoint, uids)
        else:
            self._complete(step, endpoint, step.living or {}, uids)
        step.is_done = step.action.writes
        with self._lock:
            self._open.discard(step.reference)

    def _owners(self, step: Step) -> Mapping[str, str]:
        """The present uids of the object's owners, by their former uids."""
        uids = {}
        for owner, reference in step.owners:
            if reference not in self._uids:
                if reference in self._open:
                    if _precedes(step, reference):
                        continue
                    raise NotYet(f"it waits for its owner, {reference}")
                found = self._living.referred(reference)
                self._uids[reference] = "" if is_terminating(found) else text(found, "metadata", "uid")
            if self._uids[reference]:
                uids[text(owner, "uid")] = self._uids[reference]
        return uids

    def _create(self, step: Step, endpoint: Endpoint, uids: Mapping[str, str]) -> None:
        if step.held:
            _require_gone(self._api.get(endpoint.path(step.identity.namespace, step.identity.name)))
        if step.identity.group_resource == "persistentvolumeclaims":
            self._free_volume(text(step.body, "spec", "volumeName"))
        answer = self._post(step, endpoint, _owned(step, uids))
        if answer.status == 422 and "already allocated" in answer.message:
            # The server also answers like this if the Service exists.
            if self._api.get(endpoint.path(step.identity.namespace, step.identity.name)) is not None:
                answer = Answer(409, {"reason": "AlreadyExists"})
            else:
                step.body = without(step.body, ("clusterIP", "nodePort", "healthCheckNodePort"))
                step.why = answer.message
                answer = self._post(step, endpoint, _owned(step, uids))
        if answer.is_success:
            self._finish(step, endpoint, answer.body, uids)
        elif answer.reason == "AlreadyExists":
            self._continue_with_existing(step, endpoint, uids)
        else:
            raise _failure(answer)

    def _post(self, step: Step, endpoint: Endpoint, body: JsonObject) -> Answer:
        return self._api.call("POST", f"{endpoint.path(step.identity.namespace)}?fieldManager={UNFINISHED}", body)

    def _continue_with_existing(self, step: Step, endpoint: Endpoint, uids: Mapping[str, str]) -> None:
        """Continue with an object that exists: this run created it but lost the server's answer, or somebody else created it."""
        found = self._api.get(endpoint.path(step.identity.namespace, step.identity.name))
        if found is None:
            raise NotYet("it was just deleted")
        _require_gone(found)
        if is_unfinished(found):
            self._finish(step, endpoint, found, uids)
            return
        verdict = self._judge(step, found)
        step.action, step.why, step.fields, step.living = *verdict, found
        if step.action is Action.FINISH:
            self._complete(step, endpoint, found, uids)
        elif step.action is Action.KEEP:
            step.why = "somebody created the object during the restore"
            self._remember(step, found)

    def _complete(self, step: Step, endpoint: Endpoint, living: JsonObject, uids: Mapping[str, str]) -> None:
        """Finish an object of an interrupted run, or add the missing parts to one that somebody created again."""
        if is_unfinished(living):
            self._finish(step, endpoint, living, uids)
            return
        self.patch(step, missing_parts(_owned(step, uids), living))
        self._give_fields_back(step, endpoint, step.living or {}, uids)

    def _replace(self, step: Step, endpoint: Endpoint, uids: Mapping[str, str]) -> None:
        path = endpoint.path(step.identity.namespace, step.identity.name)
        living = planned = step.living or {}
        for _ in range(_TRIES):
            changed = replacement(step.identity, step.body, living)
            answer = self._api.call("PUT", f"{path}?fieldManager={UNFINISHED}", changed)
            if answer.status != 409:
                break
            living = self._api.get(path) or {}
            if has_changed(planned, living):
                raise Refused(CHANGED_SINCE_PLAN)
        if not answer.is_success:
            raise _failure(answer)
        self._give_fields_back(step, endpoint, answer.body, uids)

    def _finish(self, step: Step, endpoint: Endpoint, living: JsonObject, uids: Mapping[str, str]) -> None:
        """Do steps 2 and 3 of this module's list. After a CustomResourceDefinition, wait until the server accepts its objects."""
        status = status_for(step.stored, living)
        is_custom = endpoint.has_status and not is_of_kubernetes(step.identity.group)
        if is_custom and status and status != living.get("status"):
            path = endpoint.path(step.identity.namespace, step.identity.name)
            answer = self._api.call(
                "PATCH", f"{path}/status?fieldManager={MANAGER}", {"status": status}, content_type=MERGE_PATCH
            )
            if not answer.is_success:
                raise _failure(answer)
            living = answer.body
        self._give_fields_back(step, endpoint, living, uids, with_status=is_custom)
        if step.identity.group_resource == _DEFINITIONS:
            self._wait_until_served(step, endpoint)

    def _give_fields_back(
        self, step: Step, endpoint: Endpoint, living: JsonObject, uids: Mapping[str, str], *, with_status: bool = False
    ) -> None:
        path = endpoint.path(step.identity.namespace, step.identity.name)
        for _ in range(_TRIES):
            version = text(living, "metadata", "resourceVersion")
            entries = managers(step.stored, living, uids, with_status=with_status)
            patch = {"metadata": {"resourceVersion": version, "managedFields": entries}}
            answer = self._api.call("PATCH", f"{path}?fieldManager={MANAGER}", patch, content_type=MERGE_PATCH)
            if answer.is_success:
                self._remember(step, answer.body)
                return
            if answer.status != 409:
                raise _failure(answer)
            found = self._api.get(path)  # a controller has written to it
            if found is None:
                raise NotYet("somebody or a controller deleted the object again")
            living = found
        raise NotYet("other clients keep changing it")

    def _free_volume(self, name: str) -> None:
        """Free the volume of a deleted claim before the new claim exists, so that the new claim is bound at once."""
        if Reference("", "PersistentVolume", "", name) in self._open:
            raise NotYet(f"it waits for its volume {name}")
        endpoint = self._served.find("v1", "PersistentVolume") if name else None
        volume = self._api.get(endpoint.path("", name)) if endpoint is not None else None
        patch = freeing(volume) if volume is not None else []
        if endpoint is None or not patch:
            return
        if text(volume, "status", "phase") == "Bound":
            raise NotYet(f"its volume {name} is not released from the deleted claim yet")
        answer = self._api.call(
            "PATCH", f"{endpoint.path('', name)}?fieldManager={MANAGER}", patch, content_type=JSON_PATCH
        )
        if not answer.is_success:
            raise _failure(answer)

    def _wait_until_served(self, step: Step, endpoint: Endpoint) -> None:
        deadline = time.monotonic() + _SERVED_SECONDS
        while time.monotonic() < deadline:
            if has_condition(self._api.get(endpoint.path("", step.identity.name)) or {}, "Established"):
                break
            self._pause(_PAUSE_SECONDS)
        self._served.forget()

    def _remember(self, step: Step, living: JsonObject) -> None:
        self._uids[step.reference] = text(living, "metadata", "uid")


def _precedes(step: Step, owner: Reference) -> bool:
    """Whether the object is written before its owner, and connected with it later.

    Otherwise a StatefulSet would create new, empty claims, and a workload would count its revisions from 1.
    """
    is_claim = step.identity.group_resource == "persistentvolumeclaims" and owner.kind == "StatefulSet"
    return is_claim or step.creator is Creator.HISTORY


def _require_gone(old: JsonObject | None) -> None:
    if (deletion := pending_deletion(old)) is not None:
        raise NotYet(f"{STILL_THERE}; {deletion}", Cause.DELETION)


def _owned(step: Step, uids: Mapping[str, str]) -> JsonObject:
    """The body of the request, with references to those owners that exist now. The references have the present uids."""
    named = [{**owner, "uid": uids[text(owner, "uid")]} for owner, _ in step.owners if text(owner, "uid") in uids]
    return {**step.body, "metadata": {**step.body["metadata"], "ownerReferences": named}} if named else step.body


def _failure(answer: Answer) -> WriteFailure:
    is_temporary = answer.status in _TEMPORARY or (
        answer.status in (403, 409) and any(words in answer.message for words in _TEMPORARY_WORDS)
    )
    return NotYet(answer.message, Cause.OUTAGE) if is_temporary else Refused(answer.message, Cause.REFUSAL)
