"""Propagate an object's failure to the objects that depend on it, so that the restore does not wait for them."""

from collections import Counter
from collections.abc import Callable, Sequence

from backstay.kube.export import Left
from backstay.kube.export.creators import Creator
from backstay.kube.export.references import Reference, deleted_with, needs, pod_of, uses
from backstay.kube.finalizers import foreign_finalizers, is_gone
from backstay.kube.restore.conflicts import STILL_THERE
from backstay.kube.restore.live_objects import Living
from backstay.kube.restore.schedule import Schedule, requirements
from backstay.kube.restore.selection import is_possible_custom_owner
from backstay.kube.restore.steps import Action, Cause, Obstacle, Plan, Step
from backstay.kube.safe_access import mapping


def waiting_text(blocker: Step) -> str:
    """Return the failure message for a step that is blocked by `blocker`."""
    return f"it depends on {blocker.reference}, which is not restored"


def settle_exclusions(plan: Plan, stays_missing: Callable[[Reference], bool]) -> None:
    """Handle objects that depend on a missing object that the user has excluded from the restore. They are skipped if
    they cannot be restored without it; otherwise, a warning is added.
    """
    users: dict[Reference, Step] = {}
    for step in (step for step in plan.steps if step.may_be_created or (step.is_awaited and step.is_expected)):
        if lacking := next(filter(stays_missing, requirements(step)), None):
            step.problem = f"it requires {lacking}, which is missing and excluded"
            step.cause = Cause.EXCLUSION
        elif step.may_be_created:
            identity = step.identity
            stored = step.stored
            wanted = (*needs(identity, stored), *uses(identity, stored), *(owner for _, owner in step.owners))
            users |= dict.fromkeys(filter(stays_missing, wanted), step)
    plan.warnings += [
        f"{step.reference} refers to {reference}, which is missing from the cluster and excluded from this restore"
        for reference, step in users.items()
    ]


def settle_unreadable(plan: Plan, living: Living) -> None:
    """Skip a custom resource if it may own a deleted object that cannot be decoded from the backup.

    The undecodable object cannot be restored. If only its owner were restored, the owner's operator would create a new
    object in its place.
    """
    lost = {
        step.identity.namespace: step.reference
        for step in plan.steps
        if step.left is Left.NOT_READ and is_gone(living.referred(step.reference))
    }
    for step in (step for step in plan.steps if step.may_be_created and not step.problem):
        children = (child for child in lost.values() if is_possible_custom_owner(step.reference, child.namespace))
        if child := next(children, None):
            step.problem = (
                f"this object may be the owner of {child}, which cannot be decoded; if this object were restored "
                "alone, its operator would replace the undecodable object with a new one"
            )
            step.cause = Cause.OTHER_STEP


def hold_back_blocked(plan: Plan) -> None:
    """Remove the writes that cannot succeed from the plan, along with the writes that depend on them."""
    if not any(step.problem for step in plan.attempted):
        return
    schedule = Schedule(plan.attempted)
    for task in (task for batch in schedule.batches for task in batch if not task.is_link):
        step = task.step
        if not step.problem and (failed := [blocker for blocker in schedule.blockers(task) if blocker.problem]):
            step.problem, step.cause = waiting_text(failed[0]), Cause.OTHER_STEP
        if step.problem:
            step.action, step.is_expected = Action.LEAVE, False
    fail_dependents(plan)


def hold_back_for_finalizers(plan: Plan, held: Sequence[Obstacle]) -> None:
    """Skip the objects whose deletion is blocked by finalizers, and postpone the restore of all workloads.

    A finalizer may be stuck because its controller is not running, and one of the workloads may be that controller.
    Once restored, the controller would run the finalizer and immediately delete the resources of the terminating
    objects.
    """
    reasons = {obstacle.reference: f"blocked by {', '.join(foreign_finalizers(obstacle.living))}" for obstacle in held}
    reasons |= {Reference.to(one.container): f"it is waiting for {one.reference}" for one in held if one.container}
    for step in plan.attempted:
        if step.reference in reasons:
            step.problem = f"{STILL_THERE}; {reasons[step.reference]}"
            step.cause = Cause.DELETION
        elif pod_of(step.identity, step.stored) and not step.lacks_only_links:
            step.problem = (
                f"this workload will not be restored until {held[0].reference} has been deleted, because the workload "
                "may run the controller that handles that object's finalizer"
            )
            step.cause = Cause.OTHER_STEP
    hold_back_blocked(plan)


def drop_unused_revisions(plan: Plan) -> None:
    """Skip the rollout history of workloads that will not be restored."""
    staying = {step.reference for step in plan.steps if step.action is Action.CONFLICT or step.problem}
    for step in plan.of(Action.CREATE):
        if step.creator is Creator.HISTORY and any(owner in staying for _, owner in step.owners):
            step.action, step.why, step.is_expected = Action.LEAVE, "its owner is not restored", False


def drop_surplus_pods(plan: Plan) -> None:
    """If a patch reduces a workload's replica count, do not expect its surplus pods to be recreated."""
    steps = {step.reference: step for step in plan.steps}
    expected = Counter[Reference]()
    for pod in plan.steps:
        workload = steps.get(pod.workload) if pod.workload is not None and pod.is_expected else None
        if workload is not None and workload.is_patched:
            expected[workload.reference] += 1
            replicas = mapping(workload.stored, "spec").get("replicas")
            if isinstance(replicas, int) and expected[workload.reference] > replicas:
                pod.why, pod.is_expected = "a patch reduces its workload's replica count", False
                pod.remedy = "scale up the workload"


def fail_dependents(plan: Plan) -> None:
    """Mark an object as failed if its owner or namespace could not be restored.

    This affects objects whose owner references still have to be updated, and objects that a controller was expected to
    recreate.
    """
    absent = {step.reference: step for step in plan.steps if step.problem and step.was_missing and not step.is_created}
    for step in plan.steps:
        if not step.problem and (blocker := next(filter(None, map(absent.get, _parents(step))), None)):
            step.problem, step.cause = waiting_text(blocker), Cause.OTHER_STEP


def _parents(step: Step) -> list[Reference]:
    if step.lacks_only_links:
        return [owner for _, owner in step.owners]
    if not (step.is_awaited and step.is_expected and step.was_missing):
        return []
    owners = [step.workload] if step.workload is not None else deleted_with(step.identity, step.stored)
    return [Reference("", "Namespace", "", step.identity.namespace), *owners]
