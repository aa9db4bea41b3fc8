"""Coordinate the planning, execution and verification stages of `backstay kube restore`. Output is handled by the caller."""

from collections.abc import Callable, Set
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from backstay import errors
from backstay.durable import LocalDisk
from backstay.errors.suggest import Command, fragment
from backstay.kube.api_server import ApiServer, Served
from backstay.kube.export.creators import Creator
from backstay.kube.export.drift import drift
from backstay.kube.export.facts import namespaces_being_deleted
from backstay.kube.export.references import FIRST_NAMESPACE, Reference
from backstay.kube.finalizers import is_gone
from backstay.kube.history.accidents import EarlierChanges, Reach
from backstay.kube.history.whole_state import LostObjects
from backstay.kube.objects.cluster import Objects
from backstay.kube.objects.excerpt import is_excerpt
from backstay.kube.restore.access_review import require_rights
from backstay.kube.restore.additions import Additions, prune, why_incomplete
from backstay.kube.restore.blocked_steps import drop_unused_revisions, fail_dependents
from backstay.kube.restore.claims import Claims
from backstay.kube.restore.conflicts import STILL_THERE, is_recreation
from backstay.kube.restore.dependencies import Lacks
from backstay.kube.restore.executor import carry_out
from backstay.kube.restore.helm_releases import keep_releases_whole
from backstay.kube.restore.live_objects import Forecast, Living
from backstay.kube.restore.object_writer import Writer
from backstay.kube.restore.obstacles import ObstacleSearch, after_removal, hold_outgrown_claims
from backstay.kube.restore.other_losses import absent_objects, is_missed, with_commands, without_leftovers
from backstay.kube.restore.overwrites import mark_later_work, offered_overwrites
from backstay.kube.restore.patch_review import PatchReview
from backstay.kube.restore.pending_deletions import end_deletions, retain_volumes
from backstay.kube.restore.planner import Planner
from backstay.kube.restore.remedies import Remedies
from backstay.kube.restore.result_check import ResultCheck
from backstay.kube.restore.selection import Wanted
from backstay.kube.restore.steps import Action, Cause, Obstacle, Plan, Step
from backstay.kube.restore.terminating_namespaces import ending_namespaces, wait_until_gone
from backstay.kube.restore.undo_file import save_replaced
from backstay.kube.restore.update_review import UpdateReview
from backstay.kube.restore.verification import WAIT_SECONDS, Verification
from backstay.kube.safe_access import text
from backstay.kube.values import KubernetesObject


class Restore:
    """A single restore operation.

    Call `wait_for_namespaces`, `plan`, `prepare`, `run`, `find_other_losses` and `result_check`, in that order. A dry
    run only builds the plan.
    """

    _planner: Planner
    _review: UpdateReview

    def __init__(
        self,
        api: ApiServer,
        objects: Objects,
        wanted: Wanted,
        *,
        overwrite: Set[bytes] = frozenset(),
        wait_seconds: float,
        finalizer_seconds: float,
        is_other_cluster: bool = False,
        prunes: bool = False,
        earlier: EarlierChanges | None = None,
        reach: Reach | None = None,
        command: Command,
        selection: Command,
        helm_options: Command,
    ) -> None:
        """Set up a restore.

        `command` and `selection` are used to suggest follow-up commands: `command` specifies the source, restore point
        and cluster, and `selection` contains the user's remaining arguments. `helm_options` are the options that point
        Helm at the same cluster.
        """
        self._remedies = Remedies(command, selection, wanted)
        self._finalizer_seconds = finalizer_seconds
        self._earlier = earlier
        self._reach = reach
        self._helm_options = helm_options
        self._objects = objects
        self._overwrite = set(overwrite)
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
            overwrite=self._overwrite,
            is_other_cluster=is_other_cluster or bool(wanted.copied_from),
        )
        self._may_work_later = False

    def wait_for_namespaces(self) -> None:
        """Wait for terminating namespaces to be deleted, so that the restore can recreate them. The wait is skipped if
        the restore first has to retain volumes or deal with objects that block it.

        Raise `NamespaceEnding` if a namespace is still terminating after the timeout.
        """
        if not self._ending_namespaces():
            return
        plan = self.plan()
        if not plan.retained and not plan.obstacles:
            for name in plan.ending_namespaces:
                wait_until_gone(self._api, self._served, name, self._wait_seconds)
        self._living.forget()

    def plan(self, *, takes_all: bool = False) -> Plan:
        """Build the restore plan. If the user has allowed a blocking object to be replaced, the plan is built as if
        that object had already been removed.

        If `takes_all` is set, the plan also includes the replacements and overwrites that would otherwise only be
        suggested.

        Raise `OtherCluster` if the backup is unexpectedly from another cluster, `PatchInvalid` if a patch fails, or
        `ApiForbidden` if the user cannot read the objects.
        """
        search = ObstacleSearch(
            self._api, self._served, self._living, self._wanted.excluded, is_other_cluster=self._is_other_cluster
        )
        forecast = Forecast(namespaces=self._ending_namespaces())
        plan = self._plan_for(forecast)
        if at_risk := search.volumes_at_risk(plan, self._planner.volumes):
            forecast.objects |= at_risk
            plan = self._plan_for(forecast)
        plan.obstacles = search.find(plan)
        for obstacle in plan.obstacles:
            names = {obstacle.reference, Reference.to(obstacle.container or obstacle.identity)}
            obstacle.is_allowed = bool(names & self._wanted.replaceable)
        hold_outgrown_claims(plan.obstacles)
        has_more = takes_all and self._allow_offered(plan)
        if plan.removed or has_more:
            plan = self._plan_after_removal(plan.removed, forecast, search)
        needed = {
            step.identity.namespace or step.identity.name for step in plan.steps if step.action is not Action.LEAVE
        }
        plan.ending_namespaces = [name for name in forecast.namespaces if name in needed]
        existing = {volume.name for volume in at_risk if self._living.referred(volume)}
        plan.retained = sorted(existing.union(search.volumes_behind(plan.removed)))
        plan.next_command = self._next_command(plan)
        return plan

    def _allow_offered(self, plan: Plan) -> bool:
        """Approve every replacement and overwrite that the plan suggests. Return True if this adds any overwrites.

        They are approved together because restoring only some of the objects could, for example, combine old data with
        a new password.
        """
        stored = [self._planner.stored(step.reference) for step in self.offered_overwrites(plan)]
        self._overwrite.update(obj.key for obj in stored if obj is not None)
        for obstacle in plan.obstacles:
            obstacle.is_allowed |= obstacle.is_offered
        return bool(stored)

    def _ending_namespaces(self) -> list[str]:
        wanted = self._wanted.namespace
        try:
            return ending_namespaces(self._api, [wanted] if wanted is not None else None)
        except errors.ApiForbidden:
            return []  # Missing permissions are reported when the plan is built.

    def _plan_after_removal(self, allowed: list[Obstacle], forecast: Forecast, search: ObstacleSearch) -> Plan:
        forecast.objects |= {obstacle.reference: after_removal(obstacle) for obstacle in allowed}
        self._wanted = replace(self._wanted, replaceable=self._wanted.replaceable | {one.reference for one in allowed})
        plan = self._plan_for(forecast)
        created = {step.reference: step for step in plan.of(Action.CREATE)}
        for obstacle in allowed:
            if (step := created.get(obstacle.reference)) is not None:
                step.obstacle = obstacle
                step.held = ""
            if obstacle.container and (container := created.get(Reference.to(obstacle.container))):
                container.held = ""
        # Do not remove an object that the restore could not recreate.
        plan.obstacles = [obstacle for obstacle in allowed if obstacle.reference in created or obstacle.container]
        known = {obstacle.reference for obstacle in allowed}
        staying = [obstacle for obstacle in search.find(plan) if obstacle.reference not in known]
        plan.obstacles += staying
        for claim in staying:
            if claim.outgrown_by in known:
                claim.outgrown_by = None
        hold_outgrown_claims(staying)
        return plan

    def _next_command(self, plan: Plan) -> str:
        return self._remedies.replacing(plan, self.offered_overwrites(plan))

    def offered_overwrites(self, plan: Plan) -> list[Step]:
        """Return the conflicting objects that the user should be advised to overwrite.

        Overwriting is not suggested in a different cluster or in a copy of a namespace, because the objects there are
        not the ones that were backed up. Nor is it suggested if the user supplied patches, because an overwrite would
        apply the patches to the existing objects.
        """
        if self._is_other_cluster or self._wanted.patches or self._wanted.copied_from:
            return []
        return offered_overwrites(plan, knows_accident=self._reach is not None)

    def _plan_for(self, forecast: Forecast) -> Plan:
        self._planner = self._new_planner()
        self._review = UpdateReview(self._api, self._living, self._planner.context)
        with self._living.assuming(forecast):
            return self._compare()

    def _compare(self) -> Plan:
        if not self._is_other_cluster:
            self._require_same_cluster()
        incomplete = why_incomplete(self._objects)
        if self._prunes and incomplete:
            raise errors.Usage(
                "--prune requires a complete backup of the entire cluster",
                why=f"SOURCE is not a complete backup: {incomplete}",
                next_step="restore without --prune, or select a different backup",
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
        mark_later_work(plan, self._reach)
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
                step.why = (
                    f"the object was {change} just before the selected restore point; to restore the state before "
                    f"that change, use {fragment('--at {}', before)}"
                )
        return plan

    def prepare(self, plan: Plan, undo_file: Path) -> None:
        """Check the user's permissions and save the objects that `plan` replaces to the undo file.

        Raise `ApiForbidden` if a permission is missing. Errors from writing the file are propagated.
        """
        require_rights(self._api, plan)
        if plan.replaced:
            save_replaced(plan, self._objects, self._living, undo_file, LocalDisk())

    def abandoned_plan(self) -> Plan:
        """Return the plan to report if the restore could not start. In this plan, every missing object that should have
        been restored is marked as failed.
        """
        self._living.forget()
        plan = self.plan()
        plan.retained = []
        for step in plan.steps:
            if step.is_expected and step.was_missing:
                step.problem = (
                    f"{STILL_THERE}; {step.held}" if step.held else "it is missing, and no objects were restored"
                )
                step.cause = Cause.DELETION if step.held else None
        return plan

    def run(self, plan: Plan) -> None:
        """Execute `plan` and verify the result."""
        retain_volumes(self._api, plan.retained, self._remedies.same_command)
        unsettled = _unsettled(plan)
        # Delete the objects selected for pruning first. One of them may be a newly added quota or webhook that would
        # reject the writes.
        prune(self._api, plan.pruned, self._wait_seconds)
        writer = Writer(self._api, self._served, self._living, self._planner.judge)

        def write(steps: list[Step], wait_seconds: float = self._wait_seconds) -> None:
            writer.expect(steps)
            self._may_work_later |= carry_out(Plan(steps), writer, wait_seconds=wait_seconds)

        deleted = {step.reference for step in plan.of(Action.CREATE)}
        for survivor in (step for step in plan.steps if step.lacks_only_links):
            if not writer.unlink(survivor, deleted) and survivor.creator in (Creator.NOBODY, Creator.HISTORY):
                # This dependent has been deleted or is Terminating, so it can no longer be relinked. Recreate it in the
                # first round of writes, before its owner is restored.
                self._planner.take_over(survivor)
        end_deletions(
            self._api, self._served, plan, wait_seconds=self._wait_seconds, finalizer_seconds=self._finalizer_seconds
        )
        # Restoring other objects may make an unavailable resource type available again, so it is normally worth
        # waiting. If there is nothing else to write, use a short timeout.
        seconds = self._wait_seconds if plan.writing else min(self._wait_seconds, WAIT_SECONDS)
        write([step for step in plan.attempted if not step.lacks_only_links], seconds)
        for step in plan.of(Action.CONFLICT):
            step.is_expected = False
        fail_dependents(plan)
        self._may_work_later |= Verification(plan, self._planner, self._living, writer, write).run(self._wait_seconds)
        # Review the conflicts again, because new ones may have appeared since planning.
        self._review.run(Plan(list(plan.of(Action.CONFLICT))))
        plan.next_command = self._next_command(plan)
        if _unsettled(plan) - unsettled:
            self._find_new_obstacles(plan)

    def _find_new_obstacles(self, plan: Plan) -> None:
        """Recheck the cluster for blocking objects that controllers created during the restore, and update the
        suggested command.
        """
        self._living.forget()
        with suppress(errors.BackstayError):  # Ignore errors so that the restore's result is still reported.
            fresh = self.plan()
            done = [obstacle for obstacle in plan.removed if obstacle.is_gone]
            plan.obstacles = done + [obstacle for obstacle in fresh.obstacles if not obstacle.is_allowed]
            plan.next_command = fresh.next_command
            if not plan.next_command and done and fresh.replaced:
                # The restore removed an object that was in the way, but a controller has recreated it. Suggest running
                # the same command again.
                plan.next_command = self._remedies.same_command

    @property
    def same_command(self) -> Command:
        """The command that repeats this restore from the same restore point."""
        return self._remedies.same_command

    def outside_objects(self, plan: Plan, accident: LostObjects) -> list[KubernetesObject]:
        """Return the objects lost in the incident that `plan` does not cover and that will not be recreated
        automatically.

        API server errors may propagate.
        """
        planned = {step.reference for step in plan.steps}
        context = self._planner.context
        self._living.forget()

        def is_lost(obj: KubernetesObject) -> bool:
            living = self._living.referred(Reference.to(obj.identity))
            if is_gone(living):
                return True
            is_replaced = is_recreation(obj.json or {}, living or {})
            return is_replaced and bool(drift(obj.identity, obj.json or {}, living or {}, context))

        others = (obj for obj in accident.objects if Reference.to(obj.identity) not in planned)
        wanted = (obj for obj in others if not self._wanted.excluded.has(obj.identity) and is_missed(obj, context))
        return without_leftovers(list(filter(is_lost, wanted)), namespaces_being_deleted(self._objects))

    def find_other_losses(self, plan: Plan, accident: LostObjects | None, command: Command) -> None:
        """Find the objects that the incident deleted and that are still missing but not part of the plan, and store
        them in `plan.other_losses`.

        `accident` lists the objects that the incident deleted. If it is None, the whole source is searched instead.
        `command` is the restore command for the restore point that contains these objects.

        The search is skipped when restoring into a different cluster, into a copy of a namespace, from a partial
        snapshot or with `--missing-in`.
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
        except errors.BackstayError as problem:
            # Record the error instead of raising it, so that the restore's result is still reported.
            plan.why_unsearched = str(problem)
            return
        if missing := without_leftovers(missing, namespaces_being_deleted(self._objects)):
            plan.other_losses = with_commands(missing, command, wanted.revoked, is_same_accident=accident is not None)

    def result_check(self, plan: Plan) -> ResultCheck:
        """Return the `ResultCheck` that determines the exit status. Call this after `run`."""
        return ResultCheck(
            api=self._api,
            remedies=self._remedies,
            offered=frozenset(self.offered_overwrites(plan)),
            earlier=self._earlier,
            prunes=self._prunes,
            has_patches=bool(self._wanted.patches),
            may_work_later=self._may_work_later,
        )

    def _require_same_cluster(self) -> None:
        """Raise `OtherCluster` if the `kube-system` namespace has different UIDs in the source and the cluster.

        The check is skipped if the user is not allowed to read that namespace.
        """
        stored, living = self._planner.stored(FIRST_NAMESPACE), self._living.read(FIRST_NAMESPACE)
        uids = [text(obj, "metadata", "uid") for obj in (stored.json if stored is not None else None, living)]
        if all(uids) and uids[0] != uids[1]:
            raise errors.OtherCluster(
                "the backup was not taken from the cluster that this kubeconfig context points to",
                where=f"{self._api.access.server}, context {self._api.access.context}",
            )


def _unsettled(plan: Plan) -> set[Step]:
    """Return the restore steps that may be blocked by an existing object. These are the conflicts and the PVCs that
    failed to restore.
    """
    claims = (step for step in plan.steps if step.problem and step.identity.kind == "PersistentVolumeClaim")
    return {*plan.of(Action.CONFLICT), *claims}
