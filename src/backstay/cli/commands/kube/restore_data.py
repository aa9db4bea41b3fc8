"""The plan and the result of `kube restore` as data, for JSON and YAML output."""

from collections.abc import Sequence
from datetime import datetime

from backstay.cli.commands.kube.field_changes import without_secrets
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.times import time_plain
from backstay.kube.compare import MISSING, FieldChange
from backstay.kube.history.whole_state import Gap
from backstay.kube.restore.steps import (
    Plan,
    Step,
)
from backstay.kube.safe_access import text
from backstay.kube.values import Identity


def other_losses_plain(plan: Plan) -> Plain:
    """Return the missing objects outside the selection."""
    if (losses := plan.other_losses) is None:
        return None

    def name(identity: Identity) -> dict[str, Plain]:
        return {"resource": identity.group_resource, "namespace": identity.namespace, "name": identity.name}

    return {
        "objects": [name(obj.identity) for obj in losses.objects],
        "sameAccident": losses.is_same_accident,
        "remedy": losses.command,
        "withheld": [{**name(identity), "remedy": command} for identity, command in losses.withheld],
    }


def gap_plain(gap: Gap | None, now: datetime) -> Plain:
    """Return the period for which changes may be missing."""
    return None if gap is None else {"since": time_plain(gap.since), "until": time_plain(gap.until or now)}


def added_plain(plan: Plan) -> list[Plain]:
    """Return the objects that were added since the backup."""
    return [
        {
            "action": "delete" if addition.is_pruned else "keep",
            "resource": addition.identity.group_resource,
            "namespace": addition.identity.namespace,
            "name": addition.identity.name,
            "why": addition.why,
            "deleted": addition.is_gone,
        }
        for addition in plan.added
    ]


def obstacles_plain(plan: Plan) -> list[Plain]:
    """Return the objects that block the restore."""
    return [
        {
            "action": "replace" if obstacle.is_allowed else "keep",
            "resource": obstacle.identity.group_resource,
            "namespace": obstacle.identity.namespace,
            "name": obstacle.identity.name,
            "reason": obstacle.kind.value,
            "why": obstacle.why,
            "pods": [text(pod, "metadata", "name") for pod in obstacle.pods],
            "displacedVolume": obstacle.displaced_volume,
            "gone": obstacle.is_gone,
        }
        for obstacle in plan.obstacles
    ]


def lacks_plain(plan: Plan) -> list[Plain]:
    """Return the missing dependencies of the restored objects."""
    return [
        {
            "kind": lack.reference.kind,
            "namespace": lack.reference.namespace,
            "name": lack.reference.name,
            "neededBy": str(lack.user),
            "why": lack.why,
            "remedy": lack.remedy,
        }
        for lack in plan.lacks
    ]


def plan_plain(plan: Plan, *, is_verified: bool) -> list[Plain]:
    """Return the plan's steps. Their outcomes are empty if the plan has not been executed."""
    return [
        {
            "action": step.action.value,
            "resource": step.identity.group_resource,
            "namespace": step.identity.namespace,
            "name": step.identity.name,
            "why": step.why,
            "fields": [_field(field) for field in shown_fields(step, step.fields)],
            "fixedFields": [_field(field) for field in shown_fields(step, step.fixed_fields)],
            "patchedFields": [_field(field) for field in shown_fields(step, step.patched_fields)],
            "refusal": step.refusal,
            "problem": step.problem,
            "outcome": step.outcome.value if is_verified else "",
            "held": step.held,
            "volume": step.fate.name.lower() if step.fate is not None else "",
            "data": step.fate.data.value if step.fate is not None else "",
            "leftOut": step.is_left_out,
            "needed": step.is_dependency,
            "adaptation": step.adaptation,
            "remedy": step.remedy,
            "unretained": step.unretained,
            "newAddresses": [change._asdict() for change in step.new_addresses],
            "formerUids": [str(uid) for uid in step.former_uids],
        }
        for step in plan.steps
    ]


def shown_fields(step: Step, fields: Sequence[FieldChange]) -> Sequence[FieldChange]:
    """Return the changed fields of a step, with secret values masked."""
    return without_secrets(step.identity, fields, step.stored, step.living, step.unpatched)


def _field(field: FieldChange) -> Plain:
    values = (("before", field.before), ("after", field.after))
    return {"path": field.path, **{name: value for name, value in values if value is not MISSING}}
