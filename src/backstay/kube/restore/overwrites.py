"""Decide whether an object differs from the backup because of the incident or because a user changed it afterwards. The
restore normally offers an overwrite only in the first case.
"""

from backstay.kube.helm import release_of
from backstay.kube.history.accidents import Reach
from backstay.kube.history.edits import is_edited_since_creation
from backstay.kube.restore.conflicts import is_recreation
from backstay.kube.restore.steps import Action, Plan, Step
from backstay.kube.safe_access import text


def mark_later_work(plan: Plan, reach: Reach | None) -> None:
    """Set `is_later_work` on the conflicts in which overwriting the live object would discard changes made after the
    incident.

    `reach` describes which objects the incident edited and when it ended. It is None if no history is available.
    """
    conflicts = [step for step in plan.of(Action.CONFLICT) if step.living and step.fields]
    is_open = any(plan.of(Action.CREATE, Action.FINISH)) or any(map(_is_lost, conflicts))
    for step in conflicts:
        living = step.living or {}
        if step.fixed_fields:
            continue
        if is_recreation(step.stored, living):
            step.is_later_work = reach is not None and not is_open and not reach.is_edit_of(step.reference)
        elif reach is not None and not step.is_named and not reach.is_edit_of(step.reference):
            step.is_later_work = not (is_open and reach.is_followed_by(living))


def _open_conflicts(plan: Plan) -> list[Step]:
    """Return the conflicts that an overwrite could resolve."""
    in_the_way = {obstacle.reference for obstacle in plan.obstacles}
    conflicts = [step for step in plan.steps if step.reference not in in_the_way and may_be_overwritten(step)]
    # An object in a Helm release can be overwritten on its own only if the user specified it by name.
    if plan.helm_advice:
        return [step for step in conflicts if step.is_named or not release_of(step.stored)]
    return conflicts


def offered_overwrites(plan: Plan, *, knows_accident: bool) -> list[Step]:
    """Return the conflicting objects that backstay should offer to overwrite to complete the restore.

    Without revision history, backstay cannot tell whether an edit and a deletion were part of the same incident. If
    anything was deleted, it then offers an edited object only if the user specified that object.
    """
    conflicts = _open_conflicts(plan)
    replacements = [step for step in conflicts if is_recreation(step.stored, step.living or {})]
    has_losses = bool(replacements or plan.obstacles) or any(step.was_missing for step in plan.attempted)
    offers_edits = knows_accident or not has_losses
    return [
        step
        for step in conflicts
        if step in replacements or (_is_same_object(step) and (offers_edits or step.is_named))
    ]


def may_be_overwritten(step: Step) -> bool:
    """Check whether a conflict can be resolved by an update without discarding later changes.

    Return False if the update would remove replicas that have PVCs, and for a CRD, because an older version could
    remove fields from existing objects. The user must specify these by name.
    """
    is_updatable = step.action is Action.CONFLICT and bool(step.living) and not step.fixed_fields
    needs_decision = step.identity.kind == "CustomResourceDefinition" or step.stops_replicas
    return is_updatable and not needs_decision and not step.is_later_work


def _is_same_object(step: Step) -> bool:
    return text(step.living, "metadata", "uid") == text(step.stored, "metadata", "uid")


def _is_lost(step: Step) -> bool:
    """Check whether the object has been recreated and the new object can be replaced without losing later changes.

    This is assumed if the new object has not been edited since it was created, or if its immutable fields differ from
    the backup.
    """
    living = step.living or {}
    return is_recreation(step.stored, living) and (bool(step.fixed_fields) or not is_edited_since_creation(living))
