"""Verify a restore by polling the cluster until every object in the plan is accounted for or progress stops.

* An object that was written or kept must exist, must not be terminating, must have its owners and must be healthy (see
  `defect`).
* An object that was left to a controller must exist or have a replacement (see `successors`).

Where possible, the restore itself creates a kept object that was deleted after planning, or an object that its
controller does not create in time. Any other failure is recorded in the step's `problem`.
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
"""The time to wait for a controller to create an object before the restore creates it instead."""
_FIRST_PAUSE_SECONDS, _LONGEST_PAUSE_SECONDS = 0.1, 2.0
_CONDITIONS = {
    "customresourcedefinitions.apiextensions.k8s.io": "Established",
    "apiservices.apiregistration.k8s.io": "Available",
}


class Verification:
    """The verification of an executed restore plan. `write` is a callback that executes additional steps."""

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
        """Verify the restored objects by polling the cluster. The results are stored in each step's `problem`, `fields`
        and `living` attributes.

        Return True if verification timed out, which happens after at most `wait_seconds` without progress.
        """
        max_wait = min(wait_seconds, WAIT_SECONDS)
        if not self._plan.writing or any(step.problem for step in self._plan.attempted):
            # Use the short timeout if nothing was written. Also use it if a write has failed, because the restore has
            # already waited for that write.
            wait_seconds = max_wait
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
                looked_at = watched  # The final check covers all objects.
                continue
            workloads = {step.workload for step in unwell} - {None}
            looked_at = [step for step in watched if step.problem or step.workload in workloads]
            pause(seconds)
            seconds = min(2 * seconds, _LONGEST_PAUSE_SECONDS)

    def _check(self, steps: Sequence[Step]) -> tuple[list[Step], list[Step]]:
        """Check each restored object once. Return two lists: the steps that have a problem, and the subset of these
        whose object is missing and can be created by the restore.
        """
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
            # Owner references have just been changed, so reload the objects. A workload's pods are counted by following
            # the owner references of its ReplicaSets.
            self._living.forget()
        by_type: dict[str, list[Step]] = {}
        for step in steps:
            if step.is_awaited:
                by_type.setdefault(step.identity.group_resource, []).append(step)
        for awaited in by_type.values():
            missing += self._check_awaited(awaited)
        return [step for step in steps if step.problem], missing

    def _inspect(self, step: Step) -> bool:
        """Verify an object that the restore wrote or left unchanged, and return True if the object exists and is not
        being deleted.
        """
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
            # Compare again, because the object was replaced after the plan was made.
            verdict = self._planner.judge(step, found)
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
        """Check that controllers have recreated the objects that the restore expected them to. All `steps` must be for
        the same resource type. Return the steps whose objects are still missing and can be created by the restore
        instead.
        """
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
        """Set the object's references to its owners or its PVC. Return an error message on failure, or an empty string
        on success.

        `TypeUnavailable` from reading an owner or the PVC is propagated.
        """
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
    """Return the reason the live object `found` is not healthy yet, or an empty string if it is healthy.

    Most checks are skipped if the object was already unhealthy in the backup.
    """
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
    """Return an error message if a PVC that was bound in the backup is not bound now.

    A PVC that does not specify a volume is ignored, because it gets a new volume and may stay unbound until a pod uses
    it.
    """
    phase = text(claim, "status", "phase")
    if text(stored, "status", "phase") != "Bound" or not text(claim, "spec", "volumeName") or phase == "Bound":
        return ""
    return f"{subject} is {phase or 'not bound'}, but was bound in the backup"
