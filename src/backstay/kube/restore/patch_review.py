"""Lets the API server validate each patched object strictly, before anything is written.

By default, the server drops a field that it does not know. A CronJob with `suspended` instead of `suspend` would then run.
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
"""Older servers ignore `fieldValidation`. Their answer to a dry run shows which fields they drop."""
_UNKNOWN_FIELD = re.compile(r'unknown field "[^"]*"')
_SUBSTITUTE = "default"
"""The namespace in which an object is validated if its own one is still missing."""


class PatchReview:
    """Sends each patched object of a plan as a dry run."""

    def __init__(self, api: ApiServer, served: Served, context: ExportContext) -> None:
        self._api, self._served, self._context = api, served, context

    def run(self, plan: Plan) -> None:
        """Set `is_validated`. Raises `PatchInvalid` if the server refuses an object because of its patches."""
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
        """What the patches have made invalid; empty if nothing. A fault that the object has in the source is not theirs."""
        endpoint = None
        with suppress(TypeUnavailable):
            endpoint = self._served.find(text(step.body, "apiVersion"), step.identity.kind)
        if endpoint is None:
            return ""
        answer = self._create(endpoint, step.body)
        if not _is_invalid(answer):
            # The server decodes an object before admission, which may refuse it for reasons that the restore removes.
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
        """An empty value is dropped from a known field too."""
        patched = tuple(change.path for change in step.patched_fields if not change.path.startswith("status"))
        return ", ".join(
            f'unknown field "{change.path}"'
            for change in compare_objects(step.body, answer.body)
            if change.after is MISSING and change.before and change.path.startswith(patched)
        )


def _is_invalid(answer: Answer) -> bool:
    """An address that is taken is not the fault of a patch: the Service may be the one to overwrite."""
    return answer.status in (400, 422) and not is_denial(answer) and "already allocated" not in answer.message
