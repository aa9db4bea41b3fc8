"""Reads every restored object again and compares it with the source; waits until claims that were bound are bound again."""

from __future__ import annotations

import time
from collections.abc import Callable

from backstay.kube.api_server import Served
from backstay.kube.compare import FieldChange, compare_objects
from backstay.kube.exporting import ExportContext
from backstay.kube.reading import text
from backstay.kube.resources import is_of_kubernetes
from backstay.kube.restoring.judging import differences
from backstay.kube.restoring.living import Living
from backstay.kube.restoring.steps import Plan, Step
from backstay.kube.values import JsonObject

_PAUSE_SECONDS = 1.0


def verify(
    plan: Plan,
    living: Living,
    served: Served,
    context: ExportContext,
    *,
    wait_seconds: float,
    pause: Callable[[float], None] = time.sleep,
    now: Callable[[], float] = time.monotonic,
) -> int:
    """Set `fields` of every written step to the remaining differences, and `problem` if the object is missing or not bound.

    Returns how many objects are the same as in the source.
    """
    written = [done for done in plan.writing if done.is_done]
    deadline = now() + wait_seconds
    while True:
        living.forget()
        waits = False
        for step in written:
            endpoint = served.find(step.body["apiVersion"], step.identity.kind)
            found = (
                living.find(endpoint, step.identity.kind, step.identity.namespace, step.identity.name)
                if endpoint
                else None
            )
            step.fields, step.problem = (), ""
            if found is None:
                step.problem = "somebody or a controller deleted the object again"
                continue
            step.living = found
            step.fields = _differences(step, found, context)
            if _was_bound(step) and text(found, "status", "phase") != "Bound":
                step.problem, waits = f"the claim is {text(found, 'status', 'phase')}, but was bound", True
        if not waits or now() >= deadline:
            return sum(not done.fields and not done.problem for done in written)
        pause(_PAUSE_SECONDS)


def _differences(step: Step, found: JsonObject, context: ExportContext) -> tuple[FieldChange, ...]:
    fields = differences(step.identity, step.stored, found, context)
    if is_of_kubernetes(step.identity.group) or "status" not in step.stored:
        return fields
    status = compare_objects({"status": step.stored["status"]}, {"status": found.get("status")})
    return fields + tuple(change for change in status if change not in fields)


def _was_bound(step: Step) -> bool:
    """Whether the claim was bound and gets its old volume back. Other claims may stay unbound until a Pod uses them."""
    is_claim = step.identity.group_resource == "persistentvolumeclaims" and bool(text(step.body, "spec", "volumeName"))
    return is_claim and text(step.stored, "status", "phase") == "Bound"
