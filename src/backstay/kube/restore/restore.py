"""One restore, from the first request to the last comparison: what `backstay kube restore` does, except for its output."""

from __future__ import annotations

from collections.abc import Callable, Sequence, Set
from pathlib import Path

from backstay import errors
from backstay.durable import LocalDisk
from backstay.errors.suggest import READ_ONLY, Command, advice, arguments, fragment, suggest
from backstay.kube.api_server import ApiServer, Served
from backstay.kube.export import Left
from backstay.kube.export.creators import Creator
from backstay.kube.export.references import FIRST_NAMESPACE, Reference
from backstay.kube.history.accidents import EarlierChanges
from backstay.kube.history.whole_state import LostObjects
from backstay.kube.objects.cluster import Objects
from backstay.kube.objects.excerpt import is_excerpt
from backstay.kube.restore.access_review import require_rights
from backstay.kube.restore.additions import Additions, prune, why_incomplete
from backstay.kube.restore.backends import backend_remedy, failed_backend
from backstay.kube.restore.blocked_steps import drop_unused_revisions, fail_dependents
from backstay.kube.restore.claims import Claims
from backstay.kube.restore.conflicts import STILL_THERE
from backstay.kube.restore.dependencies import Lacks
from backstay.kube.restore.executor import carry_out
from backstay.kube.restore.helm_releases import keep_releases_whole
from backstay.kube.restore.live_objects import Living
from backstay.kube.restore.object_writer import Writer
from backstay.kube.restore.other_losses import absent_objects, is_missed, naming
from backstay.kube.restore.patch_review import PatchReview
from backstay.kube.restore.planner import Planner
from backstay.kube.restore.remedies import Remedies, name_of
from backstay.kube.restore.selection import Wanted
from backstay.kube.restore.steps import Action, Addition, Cause, OtherLosses, Plan, Step
from backstay.kube.restore.terminating_namespaces import ending_namespaces, wait_until_gone
from backstay.kube.restore.undo_file import save_replaced
from backstay.kube.restore.update_review import UpdateReview, lost_by_deletion
from backstay.kube.restore.verification import PATIENCE_SECONDS, Verification
from backstay.kube.safe_access import text
from backstay.text.plural import counted

_MOST_NAMED = 10


class Restore:
    """Call `wait_for_namespaces`, `plan`, `prepare`, `run`, `find_other_losses`, `require_success` and `require_no_doubt`.

    The order matters. A dry run only plans.
    """

    def __init__(
        self,
        api: ApiServer,
        objects: Objects,
        wanted: Wanted,
        *,
        overwrite: Set[bytes] = frozenset(),
        wait_seconds: float,
        is_other_cluster: bool = False,
        prunes: bool = False,
        earlier: EarlierChanges | None = None,
        command: Command,
        helm_options: Command,
    ) -> None:
        """`command` restores from the same state into the same cluster, and `helm_options` make Helm use that cluster."""
        self._remedies = Remedies(command, wanted)
        self._earlier = earlier
        self._helm_options = helm_options
        self._objects = objects
        self._prunes = prunes
        self._api = api
        self._wanted = wanted
        self._wait_seconds = wait_seconds
        self._is_other_cluster = is_other_cluster
        self._served = Served(api)
        self._living = Living(api, self._served, wanted.namespace)
        self._new_planner: Callable[[], Planner] = lambda: Planner(
            objects.as_in(self._served.release),
            self._living,
            self._served,
            wanted,
            self._remedies,
            overwrite=overwrite,
            is_other_cluster=is_other_cluster or bool(wanted.copied_from),
        )
        self._planner = self._new_planner()
        self._review = UpdateReview(api, self._living, self._planner.context)
        self._may_work_later = False

    def wait_for_namespaces(self) -> None:
        """If namespaces that the restore needs are being deleted, wait until they are gone. Raises `NAMESPACE_ENDING`."""
        wanted = self._wanted.namespace
        ending = ending_namespaces(self._api, [wanted] if wanted is not None else None)
        if not ending:
            return
        steps = [step for step in self.plan().steps if step.action is not Action.LEAVE]
        needed = {step.identity.namespace or step.identity.name for step in steps}
        for name in ending:
            if name in needed:
                wait_until_gone(self._api, self._served, name, self._wait_seconds)
        self._living.forget()
        self._planner = self._new_planner()
        self._review = UpdateReview(self._api, self._living, self._planner.context)

    def plan(self) -> Plan:
        """The plan. Raises `OTHER_CLUSTER`, `PATCH_INVALID`, and `API_FORBIDDEN` if the user may not read the objects."""
        if not self._is_other_cluster:
            self._require_same_cluster()
        incomplete = why_incomplete(self._objects)
        if self._prunes and incomplete:
            raise errors.USAGE.error(
                "--prune needs a complete backup of the whole cluster",
                why=f"SOURCE is not one: {incomplete}",
                next_step="restore without --prune, or choose another backup",
            )
        plan = self._planner.plan()
        if incomplete and not is_excerpt(self._objects) and self._planner.stored(FIRST_NAMESPACE) is not None:
            plan.warnings.append(f"the backup is incomplete: {incomplete}")
        additions = Additions(self._objects, self._wanted, self._living, self._served)
        if not incomplete and not self._is_other_cluster and self._wanted.missing_in is None:
            additions.find(plan, prunes=self._prunes)
        PatchReview(self._api, self._served, self._planner.context).run(plan)
        self._review.run(plan)
        keep_releases_whole(plan, self._objects, self._living, self._helm_options)
        drop_unused_revisions(plan)
        additions.add_dependents(plan)
        Claims(plan, self._planner.volumes, is_copy=bool(self._wanted.copied_from)).settle()
        self._remedies.account_for(plan)
        plan.lacks = Lacks(plan, self._objects, self._planner.stored, self._living, self._wanted, self._remedies).find()
        earlier, before = self._earlier or EarlierChanges({}, "")
        for step in plan.steps:
            is_settled = step.was_missing or step.is_named or step.action is Action.CONFLICT
            if step.reference in earlier and not is_settled:
                step.is_in_doubt = True
                change = earlier[step.reference].value
                step.why = f"it was {change} just before the chosen state; {fragment('--at {}', before)} is before that"
        return plan

    def prepare(self, plan: Plan, undo_file: Path) -> None:
        """Check the user's rights, and save what `plan` replaces. Raises `ApiForbidden`, and the errors of writing."""
        require_rights(self._api, plan)
        if plan.replaced:
            save_replaced(plan, self._objects, self._living, undo_file, LocalDisk())

    def abandoned_plan(self) -> Plan:
        """The plan, for a restore that cannot begin: every object that is missing has a `problem`."""
        self._living.forget()
        plan = self._new_planner().plan()
        for step in plan.steps:
            if step.is_expected and step.was_missing:
                step.problem = f"{STILL_THERE}; {step.held}" if step.held else "it is missing, and nothing was written"
                step.cause = Cause.DELETION if step.held else None
        return plan

    def run(self, plan: Plan) -> None:
        """Carry out `plan`, and verify the result."""
        prune(self._api, plan.pruned, self._wait_seconds)  # first, because a new quota or webhook may refuse the writes
        writer = Writer(self._api, self._served, self._living, self._planner.judge)

        def write(steps: list[Step], wait_seconds: float = self._wait_seconds) -> None:
            writer.expect(steps)
            self._may_work_later |= carry_out(Plan(steps), writer, wait_seconds=wait_seconds)

        deleted = {step.reference for step in plan.of(Action.CREATE)}
        for survivor in (step for step in plan.steps if step.lacks_only_links):
            if not writer.unlink(survivor, deleted) and survivor.creator in (Creator.NOBODY, Creator.HISTORY):
                self._planner.take_over(survivor)  # now, before its owner
        # Without other writes, nothing is set in motion that could make an unreadable type readable.
        seconds = self._wait_seconds if plan.writing else min(self._wait_seconds, PATIENCE_SECONDS)
        write([step for step in plan.attempted if not step.lacks_only_links], seconds)
        for step in plan.of(Action.CONFLICT):
            step.is_expected = False
        fail_dependents(plan)
        self._may_work_later |= Verification(plan, self._planner, self._living, writer, write).run(self._wait_seconds)
        self._review.run(Plan(list(plan.of(Action.CONFLICT))))  # some conflicts have appeared since the plan

    def find_other_losses(self, plan: Plan, accident: LostObjects | None, command: Command) -> None:
        """Set `plan.other_losses` to what is still missing of the `accident`, or else of the whole source.

        `command` restores from the state that has these objects.
        """
        wanted, living = self._wanted, self._living
        if self._is_other_cluster or wanted.copied_from or wanted.missing_in is not None or is_excerpt(self._objects):
            return
        planned = {step.reference for step in plan.steps}
        try:
            missing = [
                obj
                for obj in (absent_objects(self._objects, living) if accident is None else accident.objects)
                if Reference.to(obj.identity) not in planned and not wanted.excluded.has(obj.identity)
                if is_missed(obj, self._planner.context) and living.lacks(Reference.to(obj.identity))
            ]
        except errors.BackstayError as problem:  # the report of the restore matters more
            plan.why_unsearched = str(problem)
            return
        if missing:
            command = fragment("{} {}", command, arguments(naming(missing)))
            plan.other_losses = OtherLosses(objects=missing, command=command, is_same_accident=accident is not None)

    def require_success(self, plan: Plan) -> None:
        """Raise `RESTORE_INCOMPLETE`, `RESTORE_REFUSED` or `RESTORE_CONFLICT` if objects are not as in the source."""
        failed = sorted((step for step in plan.steps if step.problem), key=lambda step: step.cause is Cause.OTHER_STEP)
        if failed:
            may_work_later = self._may_work_later or any(step.cause is Cause.OUTAGE for step in failed)
            kind = errors.RESTORE_INCOMPLETE if may_work_later else errors.RESTORE_REFUSED
            raise kind.error(
                f"{counted(len(failed), 'object is', 'objects are')} not restored",
                why=_reasons(failed),
                next_step=next(filter(None, map(self._remedy, failed[:_MOST_NAMED])), ""),
            )
        _require_no_conflicts(plan, has_patches=bool(self._wanted.patches))
        if altered := [step for step in plan.steps if step.lasting_differences]:
            raise errors.RESTORE_CONFLICT.error(
                f"{counted(len(altered), 'restored object differs', 'restored objects differ')} from the backup",
                why="\n".join(
                    f"{_name(step)}: {', '.join(step.lasting_differences)}" for step in altered[:_MOST_NAMED]
                ),
                next_step="the API server, a webhook or a controller has changed these fields; check that the new values are right",
            )
        self._require_nothing_added(plan)

    def require_no_doubt(self, plan: Plan) -> None:
        """Raise `RESTORE_CONFLICT` if the state may lie in the middle of an accident. Its advice names another state."""
        if self._earlier is not None and (doubted := [step for step in plan.steps if step.is_in_doubt]):
            raise errors.RestoreConflict(
                f"{counted(len(doubted), 'object was', 'objects were')} changed or added just before the restored state",
                why=", ".join(map(_name, doubted[:_MOST_NAMED])),
                next_step="if that was intended, nothing is left to do. If it was a part of the accident, repeat the command "
                f"with {fragment('--at {}', self._earlier.at)} to see the differences",
            )

    def _require_nothing_added(self, plan: Plan) -> None:
        if left := [addition for addition in plan.added if not addition.is_gone]:
            way = "the report says why each one stays" if self._prunes else "keep them, or delete them with --prune"
            raise errors.RestoreConflict(
                f"{counted(len(left), 'object was', 'objects were')} added since the backup",
                why=", ".join(map(_name, left[:_MOST_NAMED])),
                next_step="\n".join(plan.helm_advice) or way,
            )
        if self._prunes and plan.unlisted:
            raise errors.RestoreConflict(
                "some types could not be searched for added objects",
                why=", ".join(plan.unlisted[:_MOST_NAMED]),
                next_step="run the same command again when these types can be listed, or leave them out with --exclude TYPE",
            )

    def _remedy(self, step: Step) -> str:
        """What to do about one object that the server refuses; empty if nothing is known beyond the server's message."""
        if step.remedy and step.cause in (None, Cause.IN_USE):
            return advice("{}: {}", _name(step), step.remedy)
        if step.cause is Cause.DELETION:
            return advice(errors.NAMESPACE_ENDING.next_step)
        if step.cause is Cause.REFUSAL:
            return _by_patching(step)
        if step.cause is Cause.SCALE_DOWN:
            return "keep the present number of replicas with --patch, or scale the StatefulSet down yourself first"
        if step.cause is Cause.EXCLUSION:
            return "remove that --exclude, create the missing object yourself, or exclude the objects that need it too"
        if step.left is Left.NOT_READ:
            return (
                "add --encryption-config FILE if the object is encrypted. To restore the others without this type, add "
                f"{fragment('--exclude {}', step.identity.group_resource)}; operators then make new ones"
            )
        if step.cause is Cause.OUTAGE:
            backend = failed_backend(self._api, step.problem, text(step.body or step.stored, "apiVersion"))
            return backend_remedy(self._api, backend) if backend is not None else ""
        if step.is_awaited and step.cause is None:
            namespace = step.identity.namespace or "default"
            events = suggest(READ_ONLY, "kubectl get events -n {}", namespace)
            return f"check that the controller runs, and look for its errors with `{events}`; then run the same command again"
        return ""

    def _require_same_cluster(self) -> None:
        """Compare the uids of the namespace kube-system. A user who may not read it is trusted to have chosen the right context."""
        stored, living = self._planner.stored(FIRST_NAMESPACE), self._living.read(FIRST_NAMESPACE)
        uids = [text(obj, "metadata", "uid") for obj in (stored.json if stored is not None else None, living)]
        if all(uids) and uids[0] != uids[1]:
            raise errors.OTHER_CLUSTER.error(
                "the backup is not from the cluster of this kubeconfig context",
                where=f"{self._api.access.server}, context {self._api.access.context}",
            )


def _require_no_conflicts(plan: Plan, *, has_patches: bool) -> None:
    conflicts = [step for step in plan.steps if step.action is Action.CONFLICT or (step.fixed_fields and step.fields)]
    if not conflicts:
        return
    ways = []
    if replaceable := [step for step in conflicts if not step.fixed_fields]:
        first, kind = _name(replaceable[0]), replaceable[0].identity.group_resource
        all_of_kind = f", or {fragment('--overwrite {}', kind)} to replace all of this type"
        ways.append(
            f"--dry-run shows the differences; add {fragment('--overwrite {}', first)} to replace {first}"
            + (all_of_kind if len(replaceable) > 1 and not has_patches else "")  # it would patch the healthy ones too
            + ("; an object that you overwrite gets the patches too" if has_patches else "")
        )
    if fixed := [step for step in conflicts if step.fixed_fields]:
        ways.append(_by_deleting(fixed[0]) if fixed[0].needs_deletion else _by_patching(fixed[0]))
    if plan.helm_advice:  # only a named object may leave its release
        ways = [*ways, *plan.helm_advice] if conflicts[0].is_named else plan.helm_advice
    source = "patched backup" if all(step.is_patched for step in conflicts) else "backup"
    names = ", ".join(_name(conflict) for conflict in conflicts[:_MOST_NAMED])
    more = f" and {len(conflicts) - _MOST_NAMED} more" if len(conflicts) > _MOST_NAMED else ""
    raise errors.RESTORE_CONFLICT.error(
        f"existing objects differ from the {source}, and were not replaced ({len(conflicts)} in all)",
        why=f"{names}{more}",
        next_step="\n".join(ways),
    )


def _reasons(steps: Sequence[Step]) -> str:
    lines = [f"{_name(step)}: {step.problem.partition(chr(10))[0]}" for step in steps[:_MOST_NAMED]]
    return "\n".join(lines + [f"and {len(steps) - _MOST_NAMED} more"] * (len(steps) > _MOST_NAMED))


def _name(step: Step | Addition) -> str:
    return name_of(step.identity)


def _by_deleting(step: Step) -> str:
    """The decision about fields that are fixed when an object is created."""
    namespace = step.identity.namespace
    place = f" in the namespace {namespace}" if namespace else ""
    return (
        f"no update can change {step.fixed_fields[0].path}. Decide whether to keep {_name(step)}{place} as it is. "
        f"If you delete it, the same command creates it from the backup, but you lose {lost_by_deletion(step)}"
    )


def _by_patching(step: Step) -> str:
    """The ways around an object whose values the server or a webhook does not accept."""
    way = f"change what the cluster does not accept in {_name(step)} with --patch FILE"
    if step.identity.kind == "Namespace":
        return way
    return f"{way}, or leave the object out with {fragment('--exclude {}', _name(step))}"
