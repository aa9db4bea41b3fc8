"""Determine what an overwrite would change in an existing object, and which differences would remain.

Each update is sent to the API server as a dry run, because CRDs and webhooks can add immutable fields that a static
table could not list. If the dry run is inconclusive, the plan shows the request as it would be sent.
"""

import re
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from backstay.kube.api_server import Answer, ApiServer, Endpoint
from backstay.kube.api_server.client import TypeUnavailable
from backstay.kube.compare import FieldChange
from backstay.kube.export import ExportContext
from backstay.kube.export.references import claims_of_replicas
from backstay.kube.restore.conflicts import differences
from backstay.kube.restore.executor import THREADS
from backstay.kube.restore.live_objects import Living
from backstay.kube.restore.order import ADMISSION, rank
from backstay.kube.restore.request_bodies import MANAGER, replacement
from backstay.kube.restore.steps import Action, Cause, Plan, Step
from backstay.kube.restore.write_failures import Refused, failure_of, is_denial
from backstay.kube.safe_access import mappings, text
from backstay.kube.values import JsonObject

DRY_RUN = f"?dryRun=All&fieldManager={MANAGER}"
_TRIES = 5
_UNCHANGEABLE = re.compile(r"immutable|may not change|updates to .* are forbidden")
"""A pattern that matches the API server's error messages about immutable fields."""
_NO_RIGHT = re.compile(r"cannot update resource")


class UpdateReview:
    """A dry-run check of the conflicts and overwrites in a plan. Each step is checked only once."""

    def __init__(self, api: ApiServer, living: Living, context: ExportContext) -> None:
        self._api, self._living, self._context = api, living, context
        self._reviewed: set[Step] = set()

    def run(self, plan: Plan) -> None:
        """Review the conflicts and overwrites in `plan`, and record in each step's `fixed_fields` the differences that
        an update cannot revert.

        An overwrite normally becomes a conflict if it has no effect or the API server rejects it.
        """
        steps = [
            step
            for step in plan.of(Action.CONFLICT, Action.OVERWRITE)
            if step.living and step.fields and step not in self._reviewed
        ]
        self._reviewed.update(steps)
        changes_admission = any(
            rank(identity)[0] == ADMISSION or identity.resource == "limitranges" for identity, _ in plan.replaced
        )
        with ThreadPoolExecutor(THREADS) as pool:
            list(pool.map(lambda step: self._review(step, changes_admission=changes_admission), steps))

    def _review(self, step: Step, *, changes_admission: bool) -> None:
        """Check one step's update with a dry run.

        If `changes_admission` is set, admission denials are ignored because the plan may remove the webhook or policy
        that causes them.
        """
        living, endpoint = step.living or {}, self._living.endpoint(step)
        request = result = replacement(step.identity, step.body, living)
        if step.action is Action.OVERWRITE and (claims := deleted_claims(step, request)):
            step.problem = step.refusal = (
                f"reducing the replica count would cause Kubernetes to delete {', '.join(claims)} and the data stored there"
            )
            step.action, step.is_expected, step.cause = Action.CONFLICT, False, Cause.SCALE_DOWN
            step.fixed_fields = tuple(field for field in step.fields if field.path == "spec.replicas")
            return
        if endpoint is not None:
            answer = self._try_update(step, endpoint)
            is_invalid = answer.status == 422 and not is_denial(answer)
            if is_invalid or (_is_forbidden(answer) and not changes_admission):
                self._note_refusal(step, endpoint, answer)
                return
            result = answer.body if answer.is_success and not changes_admission else request
        step.fixed_fields = self._differences(step, step.stored, result)
        step.needs_deletion = bool(step.fixed_fields and self._differences(step, step.stored, request))
        if step.action is Action.OVERWRITE and (sent := self._differences(step, result, living)):
            step.fields = sent
        elif step.fixed_fields:
            step.action, step.is_expected = Action.CONFLICT, False

    def _try_update(self, step: Step, endpoint: Endpoint) -> Answer:
        path, living = endpoint.path(step.identity.namespace, step.identity.name), step.living or {}
        for _ in range(_TRIES):
            answer = self._api.call("PUT", path + DRY_RUN, replacement(step.identity, step.body, living))
            if answer.status != 409:
                break
            with suppress(TypeUnavailable):
                # Reread the object, because a controller has probably updated its status.
                living = self._api.get(path) or living
        return answer

    def _note_refusal(self, step: Step, endpoint: Endpoint, answer: Answer) -> None:
        """Record a rejected update, and check whether deleting and recreating the object would work.

        The API server validates a new object before checking its name, so an `AlreadyExists` response to a dry-run
        create means that the object is valid.
        """
        step.needs_deletion = (not is_denial(answer) and _UNCHANGEABLE.search(answer.message) is not None) or (
            self._api.call("POST", endpoint.path(step.identity.namespace) + DRY_RUN, step.body).reason
            == "AlreadyExists"
        )
        if step.action is Action.OVERWRITE and not step.needs_deletion:
            step.problem, step.cause = answer.message, Cause.REFUSAL
        causes = (text(cause, "field") for cause in mappings(answer.body, "details", "causes"))
        refused = tuple(dict.fromkeys(filter(None, causes)))
        step.fields = step.fixed_fields = _refused_first(step.fields, refused)
        step.action, step.is_expected = Action.CONFLICT, False
        step.refusal = f"the API server rejects updates to {', '.join(refused)}" if refused else answer.message

    def _differences(self, step: Step, wanted: JsonObject, found: JsonObject) -> tuple[FieldChange, ...]:
        is_patched = step.is_patched and wanted is step.stored
        return differences(step.identity, wanted, found, self._context, is_patched=is_patched)


def deleted_claims(step: Step, request: JsonObject) -> list[str]:
    """Return the names of the PVCs that Kubernetes would delete if the StatefulSet were updated with `request`."""
    if text(request, "spec", "persistentVolumeClaimRetentionPolicy", "whenScaled") != "Delete":
        return []
    staying = set(claims_of_replicas(step.identity, request))
    return [claim.name for claim in claims_of_replicas(step.identity, step.living or {}) if claim not in staying]


def _is_forbidden(answer: Answer) -> bool:
    """Check whether admission control permanently rejects the update. Missing permissions are reported separately by
    `access_review`.
    """
    is_rejected = is_denial(answer) or (answer.status == 403 and not _NO_RIGHT.search(answer.message))
    return is_rejected and isinstance(failure_of(answer), Refused)


def _refused_first(fields: Sequence[FieldChange], refused: tuple[str, ...]) -> tuple[FieldChange, ...]:
    return tuple(sorted(fields, key=lambda field: not field.path.startswith(refused)))
