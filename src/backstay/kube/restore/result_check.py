"""Report the failures and conflicts of a restore as errors with suggested next steps. These errors determine the exit status."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from backstay import errors
from backstay.errors.suggest import READ_ONLY, advice, fragment, suggest
from backstay.kube.api_server import ApiServer
from backstay.kube.export import Left
from backstay.kube.history.accidents import EarlierChanges
from backstay.kube.restore.backends import backend_remedy, failed_backend
from backstay.kube.restore.remedies import Remedies, by_replacing, name_of
from backstay.kube.restore.steps import Action, Addition, Cause, Plan, Step
from backstay.kube.safe_access import text
from backstay.text.plural import counted

_MOST_NAMED = 10


@dataclass(frozen=True, slots=True, kw_only=True)
class ResultCheck:
    """A check of the outcome of an executed restore plan."""

    api: ApiServer
    remedies: Remedies
    offered: frozenset[Step]
    """The conflicts that the suggested follow-up command would overwrite."""
    earlier: EarlierChanges | None
    prunes: bool
    has_patches: bool
    may_work_later: bool

    def require_success(self, plan: Plan) -> None:
        """Raise `RestoreIncomplete`, `RestoreRefused` or `RestoreConflict` if objects do not match the source.

        Objects that the user chose to keep, and edits made after the incident, are not errors.
        """
        failed = sorted((step for step in plan.steps if step.problem), key=lambda step: step.cause is Cause.OTHER_STEP)
        if failed:
            may_work_later = self.may_work_later or any(step.cause in (Cause.OUTAGE, Cause.DELETION) for step in failed)
            kind = errors.RestoreIncomplete if may_work_later else errors.RestoreRefused
            offered = {obstacle.reference for obstacle in plan.obstacles if obstacle.is_offered}
            remedies = (self._remedy(step) for step in failed[:_MOST_NAMED] if step.reference not in offered)
            raise kind(
                f"{counted(len(failed), 'object was', 'objects were')} not restored",
                why=_reasons(failed),
                next_step=_lines(next(filter(None, remedies), ""), by_replacing(plan)),
            )
        _require_no_conflicts(plan, self.remedies, self.offered, has_patches=self.has_patches)
        if altered := [step for step in plan.steps if step.lasting_differences]:
            raise errors.RestoreConflict(
                f"{counted(len(altered), 'restored object differs', 'restored objects differ')} from the backup",
                why="\n".join(
                    f"{_name(step)}: {', '.join(step.lasting_differences)}" for step in altered[:_MOST_NAMED]
                ),
                next_step="these fields were changed by the API server, a webhook or a controller; check that the "
                "new values are correct",
            )
        self._require_nothing_added(plan)

    def remarks(self, plan: Plan) -> Iterator[errors.BackstayError]:
        """Yield the remaining differences from the backup that are probably intentional.

        They are shown as notices or warnings. In a non-interactive run with machine-readable output, the first one is
        raised as an error instead.
        """
        if bindings := plan.revoked_bindings:
            yield errors.RestoreConflict(
                f"{counted(len(bindings), 'role binding')} had been deleted before the incident, so the restored "
                "workloads may be missing permissions",
                why=", ".join(str(binding.reference) for binding in bindings[:_MOST_NAMED]),
                next_step=_lines(
                    "if this access was revoked intentionally, no action is needed. Otherwise:",
                    *(binding.remedy for binding in bindings[:_MOST_NAMED]),
                ),
            )
        if later := [step for step in plan.of(Action.CONFLICT) if step.is_later_work]:
            yield errors.RestoreConflict(
                f"{counted(len(later), 'object was', 'objects were')} modified after the incident and not overwritten",
                why=_names(later),
                next_step="if this was intentional, no action is needed",
            )
        if self.earlier is not None and (doubted := [step for step in plan.steps if step.is_in_doubt]):
            yield errors.RestoreConflict(
                f"{counted(len(doubted), 'object was', 'objects were')} modified or added just before the restore point",
                why=_names(doubted),
                next_step="if these changes were intentional, no action is needed. If they were part of the "
                f"incident, rerun the command with the earlier restore point {fragment('--at {}', self.earlier.at)} "
                "to see the differences",
            )

    def _require_nothing_added(self, plan: Plan) -> None:
        left = [addition for addition in plan.added if not addition.is_gone]
        if left and (not plan.is_chosen or self.prunes or plan.helm_advice):
            way = (
                "see the report to find out why each object was kept"
                if self.prunes
                else "keep them, or delete them with --prune"
            )
            raise errors.RestoreConflict(
                f"{counted(len(left), 'object was', 'objects were')} added after the backup was taken",
                why=", ".join(map(_name, left[:_MOST_NAMED])),
                next_step="\n".join(plan.helm_advice) or way,
            )
        if self.prunes and plan.unlisted:
            raise errors.RestoreConflict(
                "some resource types could not be checked for newly created objects",
                why=", ".join(plan.unlisted[:_MOST_NAMED]),
                next_step="rerun the command when these types can be listed, or skip them with --exclude TYPE",
            )

    def _remedy(self, step: Step) -> str:
        """Return a suggested fix for an object that failed to restore, or an empty string if there is no advice beyond
        the error message.
        """
        if step.remedy and step.cause in (None, Cause.IN_USE):
            return advice("{}: {}", _name(step), step.remedy)
        if step.cause is Cause.REFUSAL:
            return _by_patching(step)
        if step.cause is Cause.SCALE_DOWN:
            return "use --patch to keep the current replica count, or scale down the StatefulSet manually before restoring it"
        if step.cause is Cause.EXCLUSION:
            return (
                "remove that --exclude option, create the missing object manually, or also exclude the objects that "
                "depend on it"
            )
        if step.left is Left.NOT_READ:
            return (
                "if the object is encrypted, add --encryption-config FILE. To skip this resource type and restore "
                f"everything else, add {fragment('--exclude {}', step.identity.group_resource)}; the operators will "
                "then create new objects to replace the skipped ones"
            )
        if step.cause is Cause.OUTAGE:
            backend = failed_backend(self.api, step.problem, text(step.body or step.stored, "apiVersion"))
            return backend_remedy(self.api, backend) if backend is not None else ""
        if step.is_awaited and step.cause is None:
            namespace = step.identity.namespace or "default"
            events = suggest(READ_ONLY, "kubectl get events -n {}", namespace)
            return f"check that the controller is running and look for errors with `{events}`, then rerun the command"
        return ""


def _require_no_conflicts(plan: Plan, remedies: Remedies, offered: frozenset[Step], *, has_patches: bool) -> None:
    differing = (step for step in plan.steps if step.action is Action.CONFLICT or (step.fixed_fields and step.fields))
    conflicts = [step for step in differing if not step.is_later_work and not step.is_declined]
    if not conflicts:
        return
    staying = {obstacle.reference: obstacle for obstacle in plan.obstacles if not obstacle.is_gone}
    others = [step for step in conflicts if step.reference not in staying]
    # Do not suggest separate --overwrite options for objects that `plan.next_command` already covers. If the user
    # overwrote only some of them, the incident would be only partly undone.
    if plan.next_command and (staying or plan.outside):
        others = [step for step in others if step not in offered]
    ways = []
    if replaceable := [step for step in others if not step.fixed_fields]:
        first = _name(replaceable[0])
        kind = replaceable[0].identity.group_resource
        all_of_kind = f", or {fragment('--overwrite {}', kind)} to replace all objects of this type"
        ways.append(
            f"use --dry-run to see the differences; add {fragment('--overwrite {}', first)} to replace {first}"
            # Do not suggest overwriting all objects of the type if --patch is used, because the healthy objects would
            # be patched too.
            + (all_of_kind if len(replaceable) > 1 and not has_patches else "")
            + ("; patches are also applied to overwritten objects" if has_patches else "")
        )
    if fixed := [step for step in others if step.fixed_fields]:
        ways.append(fixed[0].remedy or _by_patching(fixed[0]))
    # For objects that belong to a Helm release, give only the Helm advice. Also suggest overwriting an individual
    # object if the user specified it by name.
    if plan.helm_advice:
        ways = [*ways, *plan.helm_advice] if conflicts[0].is_named else plan.helm_advice
    for obstacle in [obstacle for obstacle in staying.values() if obstacle.caution][:_MOST_NAMED]:
        option = fragment("--replace {}", remedies.argument(obstacle.identity))
        ways.append(f"first {obstacle.caution}; then add {option}")
    source = "patched backup" if all(step.is_patched for step in conflicts) else "backup"
    raise errors.RestoreConflict(
        f"existing objects differ from the {source} and were not replaced ({len(conflicts)} in total)",
        why=_names(conflicts),
        next_step=_lines(*ways, by_replacing(plan)),
    )


def _reasons(steps: Sequence[Step]) -> str:
    lines = [f"{_name(step)}: {step.problem.partition(chr(10))[0]}" for step in steps[:_MOST_NAMED]]
    return "\n".join(lines + [f"and {len(steps) - _MOST_NAMED} more"] * (len(steps) > _MOST_NAMED))


def _name(step: Step | Addition) -> str:
    return name_of(step.identity)


def _names(steps: Sequence[Step]) -> str:
    more = f" and {len(steps) - _MOST_NAMED} more" if len(steps) > _MOST_NAMED else ""
    return ", ".join(map(_name, steps[:_MOST_NAMED])) + more


def _lines(*sentences: str) -> str:
    non_empty = [sentence for sentence in sentences if sentence]
    return advice("\n".join(["{}"] * len(non_empty)), *non_empty)


def _by_patching(step: Step) -> str:
    """Return the workarounds for an object that the API server or a webhook rejects."""
    way = f"use --patch FILE to change the fields of {_name(step)} that the cluster rejects"
    if step.identity.kind == "Namespace":
        return way
    return f"{way}, or skip the object with {fragment('--exclude {}', _name(step))}"
