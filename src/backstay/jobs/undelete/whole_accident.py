"""Extends a restore request to include the deleted objects that the selected objects refer to. If these were not
restored, a Kubernetes operator would create empty replacements.

The result is an ordinary request that could also be given on the command line. The plan shown interactively therefore
matches the command that is printed in non-interactive mode.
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
    """Check whether a restore request may be extended to related objects.

    Requests with `--prune` or `--patch` are not extended, because those options would then affect objects that the user
    has not seen. Requests with `--into-other-cluster`, `--to-namespace` or `--missing-in` are not extended either,
    because they are not used to recover from an incident.
    """
    is_elsewhere = request.into_other_cluster or request.to_namespace is not None or request.missing_in is not None
    return not (is_elsewhere or request.prune or request.patch_files)


def widened(
    request: RestoreRequest, plan: Plan, outside: Sequence[KubernetesObject], replaceable: Sequence[Identity]
) -> RestoreRequest:
    """Return a new restore request that also includes the objects in `outside`.

    The new request has no `-n` option. Its `--overwrite` and `--replace` options list individual objects, so that they
    do not affect any others.
    """
    unfinished = _open_steps(plan)
    # Do not list objects that a controller should recreate, because the restore writes every object that is specified
    # by name. Dependencies need not be listed, because they are included automatically.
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
    """Check whether all `objects` exist in `state` and are not yet being deleted."""
    found = (state.read(obj.key) for obj in objects)
    return all(obj is not None and not is_gone(obj.json or {}) for obj in found)


def steps_beyond(named: Plan, whole: Plan) -> list[Step]:
    """Return the extra steps needed to undo the whole incident, beyond restoring the objects that the user specified.

    `whole` is the plan for the whole incident, and `named` is the plan for the specified objects. Only steps that write
    an object or report a conflict are returned.
    """
    planned = {step.reference for step in named.steps}
    differing = (step for step in whole.steps if step.action.writes or step.action is Action.CONFLICT)
    return [step for step in differing if step.reference not in planned and not step.is_later_work]


def covers(whole: Plan, named: Plan) -> bool:
    """Check whether the plan for the whole incident (`whole`) can replace the plan for the objects that the user
    specified (`named`).

    The larger plan may use an earlier restore point, which may have older versions of those objects. It is a valid
    replacement only if it restores the same version of each object that the user's plan has not restored yet. Objects
    that a controller would recreate are ignored.
    """
    planned = {step.reference: step for step in whole.steps}
    for step in _open_steps(named):
        if step.creator is not Creator.NOBODY:
            continue
        other = planned.get(step.reference)
        if other is None or drift(step.identity, other.stored, step.stored, ExportContext()):
            return False
    return True


def _open_steps(plan: Plan) -> list[Step]:
    """Return the plan's steps for the objects that have not been restored yet, because the write is still pending, the
    object has a conflict or something blocks it.
    """
    in_the_way = {obstacle.reference for obstacle in plan.obstacles if not obstacle.is_gone}
    return [
        step
        for step in plan.steps
        if not step.is_withheld
        if step.problem
        or step.reference in in_the_way
        or (step.action not in (Action.KEEP, Action.LEAVE) and not step.is_done)
    ]
