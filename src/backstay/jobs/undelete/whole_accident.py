"""Widens a request to the deleted objects that it refers to. Without them, an operator would create empty replacements.

The wider request is an ordinary one. So the plan on a terminal and the command that is printed for a script are the same.
"""

from collections.abc import Sequence
from dataclasses import replace

from backstay.jobs.undelete.request import RestoreRequest
from backstay.kube.export import ExportContext
from backstay.kube.export.creators import Creator
from backstay.kube.export.drift import drift
from backstay.kube.finalizers import is_gone
from backstay.kube.objects import Objects
from backstay.kube.restore.other_losses import naming
from backstay.kube.restore.remedies import full_name_of
from backstay.kube.restore.steps import Action, Plan, Step
from backstay.kube.values import Identity, KubernetesObject


def may_widen(request: RestoreRequest) -> bool:
    """--prune and --patch would act on objects that their user has not seen. The other options restore no accident."""
    is_elsewhere = request.into_other_cluster or request.to_namespace is not None or request.missing_in is not None
    return not (is_elsewhere or request.prune or request.patch_files)


def widened(
    request: RestoreRequest, plan: Plan, outside: Sequence[KubernetesObject], replaceable: Sequence[Identity]
) -> RestoreRequest:
    """`request` with the objects `outside` of it. It has no -n, so each permission names exactly what `plan` has used it for."""
    unfinished = _open_steps(plan)
    # A name would make the restore write what it leaves to a controller. Needed objects come along without one.
    own = (step for step in unfinished if not step.is_dependency and (step.creator is Creator.NOBODY or step.is_named))
    names = [full_name_of(step.identity) for step in own]
    if unfinished and request.namespace is not None and not (request.words or request.selector):
        beyond = (step for step in plan.steps if step.is_named and step.identity.namespace != request.namespace)
        names = [f"namespaces/{request.namespace}", *(full_name_of(step.identity) for step in beyond)]
    overwritten = [full_name_of(step.identity) for step in plan.of(Action.OVERWRITE) if not step.is_done]
    return replace(
        request,
        words=tuple(dict.fromkeys([*names, *naming(outside)])),
        namespace=None,
        selector="",
        overwrite=tuple(overwritten),
        replace=tuple(map(full_name_of, replaceable)),
    )


def has_all(state: Objects, objects: Sequence[KubernetesObject]) -> bool:
    """Whether `state` has each of `objects`, before its deletion began."""
    found = (state.read(obj.key) for obj in objects)
    return all(obj is not None and not is_gone(obj.json or {}) for obj in found)


def steps_beyond(named: Plan, whole: Plan) -> list[Step]:
    """The steps of `whole` for objects that `named` lacks, and that are not as they were."""
    planned = {step.reference for step in named.steps}
    differing = (step for step in whole.steps if step.action.writes or step.action is Action.CONFLICT)
    return [step for step in differing if step.reference not in planned and not step.is_later_work]


def covers(whole: Plan, named: Plan) -> bool:
    """Whether `whole` has the same version of all that `named` has still to do. Its earlier state may lack the last one."""
    planned = {step.reference: step for step in whole.steps}
    for step in _open_steps(named):
        if step.creator is not Creator.NOBODY:
            continue
        other = planned.get(step.reference)
        if other is None or drift(step.identity, other.stored, step.stored, ExportContext()):
            return False
    return True


def _open_steps(plan: Plan) -> list[Step]:
    """The objects that are not back: those to write, the conflicts, and those that something holds up."""
    in_the_way = {obstacle.reference for obstacle in plan.obstacles if not obstacle.is_gone}
    return [
        step
        for step in plan.steps
        if not step.is_withheld
        if step.problem
        or step.reference in in_the_way
        or (step.action not in (Action.KEEP, Action.LEAVE) and not step.is_done)
    ]
