"""Passes the problem of an object on to the objects that depend on it, so that the restore does not wait for them."""

from __future__ import annotations

from collections import Counter

from backstay.kube.export.creators import Creator
from backstay.kube.export.references import Reference, deleted_with
from backstay.kube.restore.schedule import Schedule
from backstay.kube.restore.steps import Action, Cause, Plan, Step
from backstay.kube.safe_access import mapping


def waiting_text(blocker: Step) -> str:
    """The problem of a step that `blocker` holds up."""
    return f"it waits for {blocker.reference}, which is not restored"


def hold_back_blocked(plan: Plan) -> None:
    """Take the writes that have a problem out of the plan, and those that would wait for them."""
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


def drop_unused_revisions(plan: Plan) -> None:
    """Take the revisions of workloads that do not go back out of the plan."""
    staying = {step.reference for step in plan.steps if step.action is Action.CONFLICT or step.problem}
    for step in plan.of(Action.CREATE):
        if step.creator is Creator.HISTORY and any(owner in staying for _, owner in step.owners):
            step.action, step.why, step.is_expected = Action.LEAVE, "its owner is not restored", False


def drop_surplus_pods(plan: Plan) -> None:
    """Do not expect more Pods than a patched workload has replicas."""
    steps = {step.reference: step for step in plan.steps}
    expected = Counter[Reference]()
    for pod in plan.steps:
        workload = steps.get(pod.workload) if pod.workload is not None and pod.is_expected else None
        if workload is not None and workload.is_patched:
            expected[workload.reference] += 1
            replicas = mapping(workload.stored, "spec").get("replicas")
            if isinstance(replicas, int) and expected[workload.reference] > replicas:
                pod.why, pod.is_expected = "a patch gives its workload fewer replicas", False
                pod.remedy = "scale the workload up"


def fail_dependents(plan: Plan) -> None:
    """Give a problem to the objects that cannot be linked, or that no controller will create, because another is missing."""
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
