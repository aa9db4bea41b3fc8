"""Formats the plan and the result of `kube restore` as text."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import datetime

from backstay.cli.commands.kube.field_changes import field_lines
from backstay.cli.commands.kube.restore_data import (
    shown_fields,
)
from backstay.cli.output.line_wrap import wrapped_lines
from backstay.cli.output.object_changes import value_text
from backstay.cli.output.tables import printable
from backstay.kube.compare import FieldChange
from backstay.kube.disks import claim_named_by
from backstay.kube.export import Left
from backstay.kube.export.creators import Creator, controller_of
from backstay.kube.gitops import gitops_tool
from backstay.kube.restore.additions import STORAGE
from backstay.kube.restore.namespace_copy import NamespaceCopy
from backstay.kube.restore.other_losses import summary
from backstay.kube.restore.steps import (
    NOT_RECREATED,
    Action,
    Addition,
    Cause,
    ObjectResult,
    Obstacle,
    ObstacleKind,
    Plan,
    Step,
)
from backstay.kube.restore.volumes import Data, Fate
from backstay.kube.safe_access import mappings, text
from backstay.kube.values import Identity
from backstay.text.plural import counted, enumerated, plural
from backstay.text.times import moment_text

_MOST_NAMED, _MOST_LISTED = 10, 50
_COST_OF_REPLACEMENT = {
    "services": "its current addresses and any load balancer will be released",
    "pods": "its containers are stopped",
    "jobs.batch": "it will run again",
    **dict.fromkeys(
        ("deployments.apps", "daemonsets.apps", "statefulsets.apps"),
        "its existing pods keep running, even if they do not match the selector being restored",
    ),
}
_OLD_CLUSTER = (
    "Make sure that the old cluster no longer uses these disks. If two clusters write to the same disk, they will "
    "corrupt its data."
)
_UNRETAINED = (
    "Before you delete anything in the old cluster, set the reclaim or deletion policy of {} to Retain in that "
    "cluster. Otherwise, the old cluster could delete data that the new cluster is using."
)


def plan_text(plan: Plan) -> str:
    """Format the restore plan: the objects to be written, the objects left unchanged and any caveats to review first."""
    sections = (
        _creations, _changes, _deletions, _kept_objects, _removals, _waiting_objects, _conflicts, _other_differences,
        _storage, _adaptations, _side_effects, _omissions, _rest_of_accident,
    )  # fmt: skip
    return "\n".join(line for section in sections for line in section(plan)).lstrip("\n")


def _creations(plan: Plan) -> Iterator[str]:
    create = list(plan.of(Action.CREATE))
    if create:
        yield f"CREATE  {counted(len(create), 'object')}"
        yield from _by_kind(create)
    if needed := [_title(step) for step in create if step.is_dependency]:
        yield f"NEEDED  {_named(needed)}: not selected, but required by the selected objects"
    if finished := list(plan.of(Action.FINISH)):
        yield f"FINISH  {_named(map(_title, finished))}"


def _changes(plan: Plan) -> Iterator[str]:
    if overwritten := list(plan.of(Action.OVERWRITE)):
        yield "OVERWRITE  current -> restored"
        for step in overwritten:
            yield from _overwrite_lines(step)
    if patched := [step for step in plan.attempted if step.patched_fields and step.may_be_created]:
        yield "PATCH   backup -> patched"
        yield from _patch_lines(patched)
    if spared := [_title(step) for step in plan.steps if step.is_spared]:
        yield (
            f"NO PATCH  {_named(spared)}: not patched because they already exist; to patch an existing object, "
            "specify it by name"
        )


def _deletions(plan: Plan) -> Iterator[str]:
    if plan.pruned:
        yield "DELETE  added since the backup"
        yield from (f"  {_title(addition)}" for addition in plan.pruned if not addition.is_dependent)
    if dependents := [addition for addition in plan.pruned if addition.is_dependent]:
        yield "DELETED WITH THEM  by Kubernetes"
        yield from (f"  {_title(addition)}" for addition in dependents)


def _kept_objects(plan: Plan) -> Iterator[str]:
    if kept := sum(not step.adaptation and step.has_old_data for step in plan.of(Action.KEEP)):
        yield f"KEEP    {counted(kept, 'object')} that already {plural(kept, 'matches', 'match')} the backup"
    awaited = [step for step in plan.steps if step.is_awaited and step.is_expected and step.was_missing]
    if with_fallback := [step for step in awaited if _has_fallback(step)]:
        yield _expected_text(with_fallback)
        yield "        Any that are not recreated will be restored from the backup."
    if others := [step for step in awaited if not _has_fallback(step)]:
        yield _expected_text(others)


def _has_fallback(step: Step) -> bool:
    """Check whether the restore will create the object itself if its controller does not recreate it."""
    return step.creator is Creator.CONTROLLER and not step.is_spared


def _expected_text(awaited: Sequence[Step]) -> str:
    kinds = Counter(_kind_forms(step.identity) for step in awaited)
    named = enumerated(counted(count, *forms) for forms, count in kinds.items())
    return f"EXPECT  {named} to be recreated by {plural(len(awaited), 'its controller', 'their controllers')}"


def _kind_forms(identity: Identity) -> tuple[str, str]:
    """Return the singular and the plural of a kind, such as `NetworkPolicy` and `NetworkPolicies`."""
    stem, resource = identity.kind[:-1], identity.resource
    return identity.kind or resource, stem + resource[len(stem) :] if resource.startswith(stem.lower()) else resource


def _removals(plan: Plan) -> Iterator[str]:
    yield from _obstacles(plan, plan.removed, "REPLACE  each object is saved first")
    yield from _in_the_way(plan)


def _waiting_objects(plan: Plan) -> Iterator[str]:
    in_the_way = {obstacle.reference for obstacle in plan.obstacles}
    if held := [step for step in plan.of(Action.CREATE) if step.held and step.reference not in in_the_way]:
        yield from (
            "",
            "BEING DELETED  a deletion cannot be cancelled, so the restore waits for it to finish",
        )
        yield from (f"  {_title(step)}  {printable(step.held)}" for step in held[:_MOST_NAMED])
        yield from _more(held)
    if deferred := list(plan.of(Action.DEFER)):
        yield from (
            "",
            "LATER  the API server cannot read these resource types yet; missing objects will be created last",
        )
        yield from _deferred_lines(deferred)


def _conflicts(plan: Plan) -> Iterator[str]:
    in_the_way = {obstacle.reference for obstacle in plan.obstacles}
    updatable = [
        step for step in plan.of(Action.CONFLICT) if not step.fixed_fields and step.reference not in in_the_way
    ]
    if conflicts := [step for step in updatable if not step.is_later_work]:
        yield from ("", "CONFLICT  left unchanged unless you add --overwrite TYPE/NAME")
        yield from _differing(conflicts)
    if later := [step for step in updatable if step.is_later_work]:
        yield from (
            "",
            "CHANGED SINCE  these objects are left as they are, because their changes are not part of the incident",
        )
        yield from _differing(later)
    fixed = [step for step in plan.steps if step.fixed_fields and not (step.prospect and step.reference in in_the_way)]
    if fixed:
        yield from ("", "CONFLICT  these fields cannot be changed in place (backup -> current)")
        for step in fixed[:_MOST_NAMED]:
            yield from _fixed_lines(step)
        yield from _more(fixed)


def _other_differences(plan: Plan) -> Iterator[str]:
    if staying := [addition for addition in plan.added if not addition.is_pruned]:
        yield from ("", "ADDED  since the backup; deleted only with --prune")
        yield from _addition_lines(staying)
    if doubted := [_title(step) for step in plan.steps if step.is_in_doubt]:
        yield from (
            "",
            f"EARLIER  {_named(doubted)}: not reverted, because they were modified or added just before this restore "
            "point, possibly as part of the incident",
        )


def _storage(plan: Plan) -> Iterator[str]:
    if volumes := [*_volumes(plan.steps), *_reservations(plan), *_other_volumes(plan)]:
        yield from ("", "VOLUMES", *volumes)
    if plan.takes_over_disks:
        yield f"  {_OLD_CLUSTER}"
    yield from (f"  {line}" for line in _unretained(plan))


def _adaptations(plan: Plan) -> Iterator[str]:
    if adapted := [step for step in plan.steps if step.adaptation and step.action is not Action.LEAVE]:
        yield from ("", "ADAPTED", *_by_reason(adapted, lambda step: step.adaptation))


def _side_effects(plan: Plan) -> Iterator[str]:
    lines = list(_effects_of_creations(list(plan.of(Action.CREATE))))
    if missed := [step for step in plan.of(Action.LEAVE) if step.problem]:
        lines += ["NOT RESTORED", *_by_reason(missed, lambda step: step.problem)]
    if lines:
        yield from ("", *lines)


def _effects_of_creations(create: Sequence[Step]) -> Iterator[str]:
    if jobs := [_title(step) for step in create if step.identity.group_resource == "jobs.batch"]:
        yield f"RUNS AGAIN  {_named(jobs)}"
    if tokens := [
        _title(step) for step in create if text(step.stored, "type") == "kubernetes.io/service-account-token"
    ]:
        yield f"NEW TOKEN   {_named(tokens)}: clients that use the old token must be updated"
    if services := [step for step in create if step.identity.group_resource == "services" and step.why]:
        yield f"NEW ADDRESS  {_named(f'{_title(step)}: {step.why}' for step in services)}"
    if stale := [step for step in create if step.former_uids]:
        names = (f"{_title(step)} contains the old UID of {', '.join(map(str, step.former_uids))}" for step in stale)
        yield f"OLD UID     {_named(names)}: the API server assigns new UIDs, so update these references after the restore"


def _rest_of_accident(plan: Plan) -> Iterator[str]:
    if plan.outside:
        fate = "not restored" if plan.whole_command else "included in this plan"
        yield from (
            "",
            f"NOT SELECTED  lost in the same incident and {fate}",
            f"  {_named(map(_title, plan.outside))}",
        )
    if plan.unrelated:
        yield from (
            "",
            "NOT RESTORED  deleted around the same time, but neither selected nor needed by a selected object",
            f"  {printable(summary(plan.unrelated))}",
        )


def ending_text(plan: Plan, time: datetime | None, now: datetime) -> str:
    """Format the closing summary of which objects were restored and which were not. `time` is the time of the restore
    point, if known.
    """
    back = sum(step.is_done for step in plan.writing)
    since = "" if time is None else f" to the state as of {moment_text(time, now)} UTC"
    lines = [f"{counted(back, 'object was', 'objects were')} restored{since}."]
    left = [_title(step) for step in plan.of(Action.CONFLICT)]
    left += [_title(addition) for addition in plan.added if not addition.is_gone]
    if left:
        lines.append(f"Left unchanged: {_named(left)}")
    missing = [step for step in plan.steps if step.is_left_out and not _is_routine(step)]
    if missing := missing + (plan.outside if plan.whole_command else []):
        lines.append(f"Not restored: {_named(map(_title, missing))}")
    if empty := [_title(step) for step in plan.steps if step.is_done and not step.has_old_data]:
        lines.append(f"Check the data in: {_named(empty)}")
    return "\n".join(["", *lines])


def question(plan: Plan) -> str:
    """Return the confirmation prompt for the plan."""
    deletion = f", and delete {len(plan.pruned)}" if plan.pruned else ""
    removal = f", and remove {len(plan.removed)} blocking the restore" if plan.removed else ""
    retention = f", and retain {counted(len(plan.retained), 'volume')}" if plan.retained else ""
    overwritten = len(list(plan.of(Action.OVERWRITE)))
    overwriting = f" ({overwritten} overwritten)" if overwritten else ""
    asked = f"Restore {counted(len(plan.attempted), 'object')}{overwriting}{removal}{retention}{deletion}?"
    return " ".join([*cautions(plan), asked])


def cautions(plan: Plan) -> list[str]:
    """Return the warnings to show immediately before the confirmation prompt."""
    takeover = ["Make sure that the old cluster no longer uses the disks."] if plan.takes_over_disks else []
    return [*takeover, *_unretained(plan)]


def needs_second_command(plan: Plan) -> bool:
    """Check whether the user may need to take some action and then rerun the command."""
    return not plan.is_complete or any(
        step.fate is Fate.ELSEWHERE or (step.remedy and not _is_routine(step)) for step in plan.steps
    )


def result_text(plan: Plan) -> str:
    """Format the result of a restore. It shows the number of restored objects and then lists objects that are missing,
    have a problem, differ from the backup or refer to an old UID.
    """
    outcomes = Counter(step.outcome for step in plan.steps if step.problem or not _is_routine(step))
    added = _added_result(plan)
    whole = sum(step.is_as_in_source for step in plan.steps)
    done = [written for written in plan.writing if written.is_done]
    clauses = [_restored_text(done, whole)]
    if not plan.writing and outcomes.keys() <= {ObjectResult.PRESENT} and not any(step.fate for step in plan.steps):
        clauses = ["Nothing to restore"]
    if outcomes[ObjectResult.BY_CONTROLLER]:
        clauses.append(f"controllers created {outcomes[ObjectResult.BY_CONTROLLER]} more")
    if outcomes[ObjectResult.NOT_NEEDED]:
        clauses.append(f"{outcomes[ObjectResult.NOT_NEEDED]} skipped")
    lines = [f"{'; '.join(clauses)}."]
    lines += _volumes(step for step in plan.steps if not step.has_old_data and not step.problem)
    adapted = [step for step in plan.steps if step.adaptation and (step.is_done or step.action is Action.KEEP)]
    lines += _by_reason(adapted, lambda step: step.adaptation)
    for step in plan.steps:
        if step.problem:
            lines += _by_reason([step], lambda failed: failed.problem.partition("\n")[0])
        elif step.fields or step.is_in_doubt or step.action is Action.CONFLICT:
            lines += _step_lines(step)
    uids = {written.reference: text(written.living, "metadata", "uid") for written in done}
    for step in done:
        lines += [
            f"  {_title(step)}  still refers to {reference} by its old UID; the new UID is {uids[reference]}"
            for reference in step.former_uids
            if uids.get(reference)
        ]
    lines += [*added, *_in_the_way(plan)]
    if volumes := list(_other_volumes(plan)):
        swapped = (step for step in done if step.obstacle is not None and step.has_old_data and not step.problem)
        lines += ["", "VOLUMES", *_volumes(swapped), *volumes]
    return "\n".join([*lines, *_unretained(plan), *_omissions(plan), *_new_addresses(plan)])


def _restored_text(done: Sequence[Step], matching: int) -> str:
    objects = counted(len(done), "object")
    if not done:
        return f"Restored {objects}"
    if patched := sum(step.is_patched for step in done):
        objects += f" ({patched} patched)"
    if taken_over := sum(step.why == NOT_RECREATED for step in done):
        controllers = plural(taken_over, "its controller", "their controllers")
        if taken_over == len(done):
            objects += f" that {controllers} did not recreate"
        else:
            objects += f", including {taken_over} that {controllers} did not recreate"
    if matching == len(done):
        return f"Restored and verified {objects}"
    if len(done) == 1:
        return f"Restored {objects}, but it does not match the backup"
    return f"Restored {objects}; {matching} of the {len(done)} {plural(matching, 'matches', 'match')} the backup"


def other_losses_text(plan: Plan) -> str:
    """Format the final section of the result, which lists missing objects outside the selection and the command that
    restores them.
    """
    if plan.why_unsearched:
        return wrapped_lines(f"\n\nUNKNOWN  whether other objects are missing: {printable(plan.why_unsearched)}")
    if (losses := plan.other_losses) is None:
        has_own_advice = plan.next_command and not plan.is_chosen
        command = "" if has_own_advice else plan.whole_command or plan.next_command
        return f"\n\nTo restore the other objects affected by the incident:\n  {command}" if command else ""
    when = "at about the same time" if losses.is_same_accident else "after this restore point"
    lines = ["", "", f"STILL MISSING  deleted {when} and not selected"]
    lines.append(wrapped_lines(f"  {printable(summary(losses.objects))}"))
    if plan.whole_command and plan.whole_command != losses.command:
        lines += ["To restore the objects that your selection refers to:", f"  {plan.whole_command}"]
    if losses.command:
        but = ", except for access control objects" if losses.withheld else ""
        lines += [f"To restore these as well{but}:", f"  {losses.command}"]
    if losses.withheld:
        lines.append("Access may have been revoked intentionally. If not, restore each object by name:")
        lines += [f"  {command}" for _, command in losses.withheld[:_MOST_LISTED]]
        lines += _unlisted(losses.withheld)
    return "\n".join(lines)


def _new_addresses(plan: Plan) -> Iterator[str]:
    if moved := [step for step in plan.steps if step.new_addresses]:
        yield from ("", "NEW ADDRESS  DNS records and firewall rules may still use the old address")
        for step in moved[:_MOST_LISTED]:
            yield f"  {_title(step)}  {printable('; '.join(map(str, step.new_addresses)))}"
        yield from _unlisted(moved)


def warnings_of(plan: Plan, copy: NamespaceCopy | None) -> Iterator[str]:
    """Yield the warnings for a restore plan, including those about Helm, GitOps tools and restoring into another namespace."""
    yield from plan.warnings
    yield from plan.helm_advice
    replaced: list[Step | Addition | Obstacle] = [*plan.of(Action.OVERWRITE), *plan.pruned]
    replaced += [obstacle for obstacle in plan.removed if obstacle.kind is ObstacleKind.FIXED_FIELD]
    for tool in sorted({gitops_tool(entry.living) for entry in replaced} - {""}):
        names = _named(_title(entry) for entry in replaced if gitops_tool(entry.living) == tool)
        yield f"{tool} manages {names} and may undo the restore; revert the change in Git or suspend syncing"
    if plan.unlisted:
        yield f"these resource types could not be checked for added objects: {_named(plan.unlisted)}"
    if plan.pruned and plan.unknown_dependents:
        yield (
            "these resource types could not be checked for dependents of the deleted objects: "
            f"{_named(plan.unknown_dependents)}"
        )
    if storage := [_title(addition) for addition in plan.pruned if addition.identity.kind in STORAGE]:
        yield f"the files in {_named(storage)} are not backed up and will be permanently deleted if the reclaim policy is Delete"
    if unread := sum(step.left is Left.NOT_READ and not step.problem for step in plan.steps):
        yield (
            f"cannot compare {counted(unread, 'object')} with the backup, because the backed-up data cannot be "
            "decoded (try --encryption-config)"
        )
    if copy is not None:
        for step in plan.attempted:
            yield from (f"{_title(step)} {note}" for note in copy.notes_on(step.identity, step.stored))
        for reference, paths in copy.outside.items():
            yield f"{reference} still refers to the original, not to the restored copy, in these fields: {_named(paths)}"


def displacement_text(volume: str) -> str:
    """Return a notice that the volume of a replaced PVC is retained because it may contain newer data."""
    return printable(
        f"volume {volume} belonged to the replaced PVC and may contain newer data, so it is kept with reclaim policy Retain"
    )


def _by_kind(steps: Sequence[Step]) -> Iterator[str]:
    """Yield one line of object names per kind. Names include the namespace if the objects span several namespaces."""
    is_mixed = len({step.identity.namespace for step in steps} - {""}) > 1
    kinds: dict[str, list[str]] = {}
    for identity in (step.identity for step in steps):
        name = f"{identity.namespace}/{identity.name}" if is_mixed and identity.namespace else identity.name
        kinds.setdefault(printable(identity.kind or identity.resource), []).append(name)
    width = max(map(len, kinds))
    yield from (f"  {kind:{width}}  {_named(names)}" for kind, names in kinds.items())


def _differing(steps: Sequence[Step]) -> Iterator[str]:
    for step in steps[:_MOST_NAMED]:
        yield from _step_lines(step)
    yield from _more(steps)


def _step_lines(step: Step) -> Iterator[str]:
    """Yield a line with the object's name and its first three differing fields."""
    fields = shown_fields(step, step.fields)
    changes = [
        f"{printable(field.path)}: {value_text(field.before)} -> {value_text(field.after)}" for field in fields[:3]
    ]
    if len(fields) > len(changes):
        changes.append(f"and {len(fields) - len(changes)} more")
    yield f"  {_title(step)}  " + "; ".join(changes or [printable(step.problem or step.why)])


def _overwrite_lines(step: Step) -> Iterator[str]:
    yield f"  {_title(step)}"
    yield from field_lines([FieldChange(path, now, wanted) for path, wanted, now in shown_fields(step, step.fields)])


def _patch_lines(steps: Sequence[Step]) -> Iterator[str]:
    for step in steps[:_MOST_NAMED]:
        yield f"  {_title(step)}"
        yield from field_lines(shown_fields(step, step.patched_fields))
    yield from _more(steps)


def _fixed_lines(step: Step) -> Iterator[str]:
    yield f"  {_title(step)}"
    yield from field_lines(shown_fields(step, step.fixed_fields))
    if step.refusal:
        yield f"    {printable(step.refusal.partition(chr(10))[0])}"
    if step.remedy and step.prospect is None:
        yield f"    {printable(step.remedy)}"
    elif not step.needs_deletion and step.cause is not Cause.SCALE_DOWN:
        yield "    The cluster does not accept the values in the backup."


def _in_the_way(plan: Plan) -> Iterator[str]:
    staying = [obstacle for obstacle in plan.obstacles if not obstacle.is_allowed and not obstacle.is_gone]
    return _obstacles(
        plan, staying, "IN THE WAY  these objects block the restore; add --replace to perform the steps below"
    )


def _obstacles(plan: Plan, obstacles: Sequence[Obstacle], heading: str) -> Iterator[str]:
    """Yield a section that describes the objects blocking the restore. The list is not truncated because the user must
    decide on each object.
    """
    restored = {step.reference for step in plan.steps if step.is_expected or step.problem}
    if obstacles:
        yield from ("", heading)
    for obstacle in obstacles:
        yield f"  {_title(obstacle)}  {printable(obstacle.why)}"
        if obstacle.caution:
            yield f"    first {printable(obstacle.caution)}"
        is_left = obstacle.container is not None and obstacle.reference not in restored
        yield f"    {printable(_removal_text(obstacle))}" + "; this restore does not recreate the object" * is_left


def _removal_text(obstacle: Obstacle) -> str:
    match obstacle.kind:
        case ObstacleKind.NEW_CLAIM:
            pods = [
                text(pod, "metadata", "name") + ("" if controller_of(pod) else " (no controller will recreate it)")
                for pod in obstacle.pods
            ]
            return "delete the PVC" + (f" and the pods that use it: {', '.join(pods)}" if pods else "")
        case ObstacleKind.FINALIZER:
            return "remove the finalizer, which skips this cleanup"
        case ObstacleKind.IN_USE:
            return (
                "set the reclaim policy to Retain to keep the data, then remove the finalizers and recreate the "
                "object; the pods that use it keep running"
            )
        case ObstacleKind.FIXED_FIELD if obstacle.starts_rollout:
            return "delete and recreate the object; a rollout then replaces the pods that match the old selector"
        case ObstacleKind.FIXED_FIELD:
            cost = _COST_OF_REPLACEMENT.get(obstacle.identity.group_resource, "the objects that it owns are kept")
            return f"delete and recreate it; {cost}"


def _other_volumes(plan: Plan) -> Iterator[str]:
    """Yield lines that describe how the restore affects volumes and PVCs:

    * Volumes whose reclaim policy is set to Retain.
    * Volumes whose PVC is replaced.
    * Ephemeral PVCs that are deleted with their pod.
    * PVCs that do not contain their original data.
    """
    if plan.retained:
        yield f"  {_named(plan.retained)}: reclaim policy set to Retain so that the data survives deletion of the PVC"
    for obstacle in plan.removed:
        if obstacle.displaced_volume:
            claim = printable(f"{obstacle.identity.namespace}/{obstacle.identity.name}")
            yield f"  {claim}: {displacement_text(obstacle.displaced_volume)}"
    for claim in sorted({claim for obstacle in plan.removed for claim in _ephemeral_claims(obstacle)}):
        yield f"  {printable(claim)}: this ephemeral PVC is deleted with its pod, and its data is not saved"
    for step in plan.steps:
        if step.prospect is not None:
            old = f"with --replace, it {step.prospect}" if step.prospect.data is Data.OLD else step.prospect.words
            yield printable(
                f"  {step.identity.namespace}/{step.identity.name}: does not contain its original data; {old}"
            )
            yield from [printable(f"  {step.remedy}")] if step.remedy else []


def _ephemeral_claims(obstacle: Obstacle) -> Iterator[str]:
    for pod in obstacle.pods:
        for volume in mappings(pod, "spec", "volumes"):
            if "ephemeral" in volume:
                yield f"{obstacle.identity.namespace}/{text(pod, 'metadata', 'name')}-{text(volume, 'name')}"


def _deferred_lines(steps: Sequence[Step]) -> Iterator[str]:
    by_type: dict[str, list[Step]] = {}
    for step in steps:
        by_type.setdefault(step.identity.group_resource, []).append(step)
    for alike in by_type.values():
        yield f"  {_named(map(_title, alike))}"
        yield f"    {printable(alike[0].why.partition(chr(10))[0])}"


def _added_result(plan: Plan) -> list[str]:
    left = [addition for addition in plan.added if not addition.is_gone]
    gone = len(plan.added) - len(left)
    lines = [f"{counted(gone, 'added object')} deleted"] if gone else []
    return [*lines, "Added since the backup and still present:", *_addition_lines(left)] if left else lines


def _addition_lines(additions: Sequence[Addition]) -> Iterator[str]:
    for addition in additions[:_MOST_LISTED]:
        yield f"  {_title(addition)}  {printable(addition.why)}".rstrip()
    yield from _unlisted(additions)


def _unlisted(items: Sequence[object]) -> Iterator[str]:
    if len(items) > _MOST_LISTED:
        yield f"  and {len(items) - _MOST_LISTED} more (-o json lists them)"


def _omissions(plan: Plan) -> Iterator[str]:
    """Yield the sections for objects that were deliberately skipped, objects whose existence cannot be checked, and
    missing dependencies.
    """
    # Reverse the steps so that owners are listed first.
    if left := [step for step in reversed(plan.steps) if step.is_left_out and not _is_routine(step)]:
        yield from ("", "LEFT OUT", *_by_reason(left, lambda step: step.why))
    if unseen := [_title(step) for step in plan.steps if step.is_unseen and not step.problem]:
        yield from (
            "",
            f"UNKNOWN  {_named(unseen)}: not restored, and backstay cannot check whether they exist in the cluster",
        )
    if plan.lacks:
        yield from ("", "LACKING")
    for lack in plan.lacks[:_MOST_LISTED]:
        yield printable(f"  {lack.user} is missing {lack.reference}: {lack.why}")
        yield from [printable(f"    {lack.remedy}")] if lack.remedy else []
    yield from _unlisted(plan.lacks)


def _is_routine(step: Step) -> bool:
    """Check whether an object is skipped only because it belongs to a pod. Storage objects do not count, because
    skipping them may lose data.
    """
    return step.left is Left.OF_POD and step.identity.kind not in STORAGE


def _by_reason(steps: Sequence[Step], reason: Callable[[Step], str]) -> Iterator[str]:
    """Group the objects in `steps` by reason and yield the lines for each group: the object names with their reason,
    followed by the suggested fix for the first object.
    """
    groups: dict[str, list[Step]] = {}
    for step in steps:
        groups.setdefault(reason(step), []).append(step)
    for why, alike in groups.items():
        yield f"  {', '.join(map(_title, alike[:_MOST_LISTED]))}  {printable(why)}"
        yield from _unlisted(alike)
        if remedy := alike[0].remedy:
            yield printable(f"    {'for the first object: ' * any(step.remedy != remedy for step in alike)}{remedy}")


def _unretained(plan: Plan) -> list[str]:
    return [_UNRETAINED.format(_named(plan.unretained))] if plan.unretained else []


def _volumes(steps: Iterable[Step]) -> Iterator[str]:
    names: dict[Fate, list[str]] = {fate: [] for fate in Fate}
    remedies = []
    for step in steps:
        if step.fate is not None and step.action is not Action.LEAVE:
            kind = "snapshot " if step.fate is Fate.SNAPSHOT else ""
            names[step.fate].append(printable(f"{kind}{step.identity.namespace}/{step.identity.name}"))
            remedies += [printable(f"  {step.remedy}")] if step.remedy else []
    for fate, alike in names.items():
        if alike:
            yield f"  {', '.join(alike[:_MOST_LISTED])}: {fate}"
            yield from _unlisted(alike)
    yield from remedies[:_MOST_LISTED]
    yield from _unlisted(remedies)


def _reservations(plan: Plan) -> Iterator[str]:
    """Yield a line for each volume restored from another cluster that stays reserved for a PVC which is not part of the
    restore.
    """
    bound = {step.volume for step in plan.steps}
    for step in plan.of(Action.CREATE) if plan.takes_over_disks else ():
        claim = claim_named_by(step.body)
        if claim is not None and step.identity.name not in bound and not text(step.body, "spec", "claimRef", "uid"):
            yield printable(f"  {_title(step)}: reserved for the PVC {'/'.join(claim)}")


def _title(step: Step | Addition | Obstacle) -> str:
    """Return an object's display name, including its namespace if it has one, such as `configmaps/app -n shop` or
    `namespaces/shop`.
    """
    namespace_flag = f" -n {step.identity.namespace}" if step.identity.namespace else ""
    return printable(f"{step.identity.group_resource}/{step.identity.name}{namespace_flag}")


def _named(names: Iterable[str]) -> str:
    all_names = list(names)
    return ", ".join(map(printable, all_names[:_MOST_NAMED])) + "".join(f" {line.strip()}" for line in _more(all_names))


def _more(items: Sequence[object]) -> Iterator[str]:
    if len(items) > _MOST_NAMED:
        yield f"  and {len(items) - _MOST_NAMED} more"
