"""Validate patched objects with a strict server-side dry run before any changes are made.

By default, the API server drops unknown fields, so a CronJob patched with `suspended` instead of `suspend` would still
run.
"""

import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from backstay import errors
from backstay.kube.api_server import Answer, ApiServer, Endpoint, Served
from backstay.kube.api_server.client import TypeUnavailable
from backstay.kube.compare import MISSING, compare_objects
from backstay.kube.export import ExportContext
from backstay.kube.release import Release
from backstay.kube.restore.executor import THREADS
from backstay.kube.restore.request_bodies import MANAGER, STRICT, body
from backstay.kube.restore.steps import Plan, Step
from backstay.kube.restore.write_failures import is_denial
from backstay.kube.safe_access import mapping, text
from backstay.kube.values import JsonObject

_DRY_RUN = f"?dryRun=All&fieldManager={MANAGER}{STRICT}"
_FIRST_STRICT = Release.parse("1.25")
"""The first Kubernetes release that honours `fieldValidation`. On older releases, dropped fields are detected from the
dry-run response.
"""
_UNKNOWN_FIELD = re.compile(r'unknown field "[^"]*"')
_SUBSTITUTE = "default"
"""The namespace that is used to validate an object whose own namespace does not exist yet."""


class PatchReview:
    """A validator that submits each patched object in a plan as a dry run."""

    def __init__(self, api: ApiServer, served: Served, context: ExportContext) -> None:
        self._api, self._served, self._context = api, served, context

    def run(self, plan: Plan) -> None:
        """Validate the patched objects and set `is_validated` on their steps. Raise `PatchInvalid` if the API server
        rejects an object because of a patch.
        """
        steps = [step for step in plan.attempted if step.is_patched and step.body]
        with ThreadPoolExecutor(THREADS) as pool:
            reasons = list(pool.map(self._review, steps))
        for step, why in zip(steps, reasons, strict=True):
            if why:
                raise errors.PatchInvalid(
                    f"the API server rejected the patched {step.identity}",
                    why=why,
                    next_step="correct the patch; no changes were made",
                )
        if unchecked := sorted({step.identity.group_resource for step in steps if not step.is_validated}):
            plan.warnings.append(
                f"the API server cannot validate the patches for {', '.join(unchecked)} until the objects are written"
            )

    def _review(self, step: Step) -> str:
        """Return the validation error that the patches caused, or an empty string. Errors that also occur without the
        patches are ignored.
        """
        endpoint = None
        with suppress(TypeUnavailable):
            endpoint = self._served.find(text(step.body, "apiVersion"), step.identity.kind)
        if endpoint is None:
            return ""
        answer = self._create(endpoint, step.body)
        if not _is_invalid(answer):
            # If admission control denied the request, the object still counts as validated, because the API server was
            # able to decode it. The restore may also remove the cause of the denial.
            step.is_validated = answer.status in (200, 201, 409, 422) or is_denial(answer)
            return self._dropped(step, answer) if answer.is_success and self._served.release < _FIRST_STRICT else ""
        step.is_validated = True
        unpatched = {**body(step.identity, step.unpatched or {}, self._context), "apiVersion": endpoint.api_version}
        before = self._create(endpoint, unpatched)
        if unknown := _UNKNOWN_FIELD.findall(answer.message):
            return ", ".join(field for field in unknown if field not in before.message)
        return "" if before.status == answer.status and _is_invalid(before) else answer.message

    def _create(self, endpoint: Endpoint, obj: JsonObject) -> Answer:
        namespace = text(obj, "metadata", "namespace")
        answer = self._api.call("POST", endpoint.path(namespace) + _DRY_RUN, obj)
        if answer.status in (403, 404) and namespace not in ("", _SUBSTITUTE):
            moved = {**obj, "metadata": {**mapping(obj, "metadata"), "namespace": _SUBSTITUTE}}
            return self._api.call("POST", endpoint.path(_SUBSTITUTE) + _DRY_RUN, moved)
        return answer

    def _dropped(self, step: Step, answer: Answer) -> str:
        """Return a message that lists the patched fields that the API server dropped as unknown. Empty values are
        ignored, because the API server also drops them from known fields.
        """
        patched = tuple(change.path for change in step.patched_fields if not change.path.startswith("status"))
        return ", ".join(
            f'unknown field "{change.path}"'
            for change in compare_objects(step.body, answer.body)
            if change.after is MISSING and change.before and change.path.startswith(patched)
        )


def _is_invalid(answer: Answer) -> bool:
    """Check whether the response is a validation error.

    An "already allocated" error is not one, because the address may belong to the Service that is being overwritten.
    """
    return answer.status in (400, 422) and not is_denial(answer) and "already allocated" not in answer.message
