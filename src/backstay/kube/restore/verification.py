"""Looks at the cluster after the writes, until every object of the plan is accounted for or nothing changes any more.

    written or kept           it exists, is not being deleted, has its owners, and works (`health`)
    left to a controller      it exists, or a successor does (`successors`)

The restore writes an object that has vanished since the plan, and one that its controller does not create in time. Any other
object that is not well gets a `problem`.
"""

import time
from collections.abc import Callable, Sequence

from backstay.kube.api_server.client import TypeUnavailable
from backstay.kube.export.creators import Creator
from backstay.kube.export.references import content_reference
from backstay.kube.finalizers import pending_deletion
from backstay.kube.restore.links import LookUp, claim_of, link_patch
from backstay.kube.restore.live_objects import Living
from backstay.kube.restore.object_writer import Writer
from backstay.kube.restore.planner import Planner
from backstay.kube.restore.snapshots import why_unbound
from backstay.kube.restore.steps import Action, Cause, Plan, Step
from backstay.kube.restore.successors import absent
from backstay.kube.restore.write_failures import WriteFailure
from backstay.kube.safe_access import has_condition, mapping, mappings, text
from backstay.kube.values import JsonObject
from backstay.kube.volume_snapshots import SNAPSHOTS, content_name

WAIT_SECONDS = 10.0
"""How long a controller gets for an object that the restore can also write itself."""
_FIRST_PAUSE_SECONDS, _LONGEST_PAUSE_SECONDS = 0.1, 2.0
_CONDITIONS = {
    "customresourcedefinitions.apiextensions.k8s.io": "Established",
    "apiservices.apiregistration.k8s.io": "Available",
}


class Verification:
    """The verification of one plan. `write` carries out more steps."""

    def __init__(
        self, plan: Plan, planner: Planner, living: Living, writer: Writer, write: Callable[[list[Step]], None]
    ) -> None:
        self._plan = plan
        self._planner = planner
        self._living = living
        self._writer = writer
        self._write = write
        self._has_linked = False

    def run(
        self,
        wait_seconds: float,
        *,
        pause: Callable[[float], None] = time.sleep,
        now: Callable[[], float] = time.monotonic,
    ) -> bool:
        """Set `problem`, `fields` and `living` of the steps. Returns whether it gave up after `wait_seconds` without progress."""
        max_wait = min(wait_seconds, WAIT_SECONDS)
        if not self._plan.writing or any(step.problem for step in self._plan.attempted):
            wait_seconds = max_wait  # nothing was set in motion, or the writes have waited already
        watched = [step for step in self._plan.steps if step.is_expected and not step.problem]
        looked_at, fewest = watched, len(watched)
        begun = moved = now()
        seconds = _FIRST_PAUSE_SECONDS
        while True:
            unwell, missing = self._check(looked_at)
            is_due = now() - begun >= max_wait
            unwritten = [step for step in missing if not step.is_done or step.lacks_only_links]
            if late := [step for step in unwritten if is_due or not step.is_awaited]:
                self._take_over(late)
                looked_at = watched = [
                    step for step in watched if step.is_expected and (step.is_done or step not in late)
                ]
                moved = now()
                continue
            if not unwell and looked_at is watched:
                return False
            if len(unwell) < fewest:
                fewest, moved = len(unwell), now()
            is_over = now() - moved >= wait_seconds
            if is_over and looked_at is watched:
                return True
            if not unwell or is_over:
                looked_at = watched  # the last look is at everything
                continue
            workloads = {step.workload for step in unwell} - {None}
            looked_at = [step for step in watched if step.problem or step.workload in workloads]
            pause(seconds)
            seconds = min(2 * seconds, _LONGEST_PAUSE_SECONDS)

    def _check(self, steps: Sequence[Step]) -> tuple[list[Step], list[Step]]:
        """The steps that are not well, and those of them whose objects are missing and can be written."""
        self._living.forget()
        missing = []
        for step in steps:
            step.problem, step.cause = "", None
            try:
                missing += [] if step.is_awaited or self._inspect(step) else [step]
            except TypeUnavailable as failure:
                step.problem, step.cause = failure.why, Cause.OUTAGE
        if self._has_linked:
            self._has_linked = False
            self._living.forget()  # Pods are counted by the owners of their ReplicaSets
        by_type: dict[str, list[Step]] = {}
        for step in steps:
            if step.is_awaited:
                by_type.setdefault(step.identity.group_resource, []).append(step)
        for awaited in by_type.values():
            missing += self._check_awaited(awaited)
        return [step for step in steps if step.problem], missing

    def _inspect(self, step: Step) -> bool:
        """Check an object that is written or kept. Returns whether it exists."""
        found = self._living.of(step)
        if (deletion := pending_deletion(found)) is not None:
            step.problem = f"it is being deleted; {deletion}"
            return False
        if found is None:
            step.problem = "the object was deleted again by a user or a controller"
            return False
        is_replaced = text(step.living, "metadata", "uid") not in ("", text(found, "metadata", "uid"))
        step.living = found
        if is_replaced and (step.lacks_only_links or step.action is Action.KEEP):
            verdict = self._planner.judge(step, found)  # the plan has compared another object
            if verdict.action is Action.CONFLICT:
                step.action, step.why, step.fields = verdict
                step.lacks_only_links = step.is_done = False
        if step.action is Action.CONFLICT:
            return True
        step.problem = self._link(step) or self._defect(step)
        step.fields = self._planner.remaining(step) if step.is_done else ()
        if step.is_done:
            self._living.require_conversion(step)
        return True

    def _check_awaited(self, steps: Sequence[Step]) -> list[Step]:
        """Check the objects of one type that are left to controllers. Returns the missing ones that can be written."""
        try:
            lacking = [step for step in absent(steps, self._living) if not self._planner.is_obsolete(step)]
        except TypeUnavailable as failure:
            for step in steps:
                step.problem, step.cause = failure.why, Cause.OUTAGE
            return []
        for step in lacking:
            step.problem = f"{step.workload or 'its controller'} has not recreated it"
        return [step for step in lacking if step.creator is Creator.CONTROLLER]

    def _link(self, step: Step) -> str:
        """Connect the object with its owners or its claim; returns why that failed. Raises `TypeUnavailable`."""
        try:
            if patch := link_patch(step, step.living or {}, self._living.read):
                self._writer.patch(step, patch)
                self._has_linked = True
        except WriteFailure as problem:
            return f"the object's reference to its owner or PVC could not be set: {problem}"
        step.is_done |= step.lacks_only_links
        return ""

    def _defect(self, step: Step) -> str:
        is_other = self._planner.is_other_cluster
        return defect(step, step.living or {}, self._living.referred, is_other_cluster=is_other)

    def _take_over(self, steps: list[Step]) -> None:
        for step in steps:
            self._planner.take_over(step)
        self._write([step for step in steps if step.action is Action.CREATE])


def defect(step: Step, found: JsonObject, look_up: LookUp, *, is_other_cluster: bool = False) -> str:
    """Why `found`, the cluster's object of `step`, does not work yet; empty if it works, or if it did not work in the backup."""
    resource, stored = step.identity.group_resource, step.stored
    if (condition := _CONDITIONS.get(resource)) is not None:
        return (
            f"it is not {condition}" if has_condition(stored, condition) and not has_condition(found, condition) else ""
        )
    if resource == "persistentvolumeclaims":
        if step.volume not in ("", text(found, "spec", "volumeName")):
            return f"the PVC is not bound to the volume {step.volume}"
        return _unbound(stored, found, "the PVC")
    if resource == SNAPSHOTS and step.is_created:
        return why_unbound(found, look_up(content_reference(content_name(found))))
    if resource == "persistentvolumes":
        return _unbound(stored, claim_of(found, look_up), f"its PVC {text(found, 'spec', 'claimRef', 'name')}")
    if resource == "services":
        if text(stored, "spec", "clusterIP") and not text(found, "spec", "clusterIP") and not is_other_cluster:
            return "the Service has no cluster IP"
        had, has = (mappings(service, "status", "loadBalancer", "ingress") for service in (stored, found))
        return "its load balancer has no address" if had and not has and not is_other_cluster else ""
    if resource == "secrets" and text(stored, "type") == "kubernetes.io/service-account-token":
        return (
            "it does not contain a token"
            if "token" in mapping(stored, "data") and "token" not in mapping(found, "data")
            else ""
        )
    return ""


def _unbound(stored: JsonObject, claim: JsonObject | None, subject: str) -> str:
    """A claim that does not name a volume gets a new one, and may stay unbound until a Pod uses it."""
    phase = text(claim, "status", "phase")
    if text(stored, "status", "phase") != "Bound" or not text(claim, "spec", "volumeName") or phase == "Bound":
        return ""
    return f"{subject} is {phase or 'not bound'}, but was bound in the backup"
