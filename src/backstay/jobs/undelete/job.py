"""Runs `kube restore`: selects the restore point, builds a plan and applies it. The CLI displays the plan and asks for
confirmation in between.
"""

from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from typing import NamedTuple

from backstay import errors
from backstay.durable.room import using_reserve
from backstay.durable.state_directory import StateDirectory
from backstay.errors.known_values import current_shell
from backstay.errors.suggest import advice, fragment
from backstay.jobs.backup.host_cleanup import UNDO_KEPT_FOR, remove_old_restore_files
from backstay.jobs.undelete.caller import Caller
from backstay.jobs.undelete.request import RestoreRequest
from backstay.jobs.undelete.selection_restore import OpenState, SelectionRestore
from backstay.jobs.undelete.state_finder import ChosenState, StateFinder
from backstay.jobs.undelete.state_read import StateRead
from backstay.jobs.undelete.undo import EarlierUndo, earlier_undos, undo_command
from backstay.jobs.undelete.whole_accident import covers, has_all, may_widen, steps_beyond, widened
from backstay.kube.api_server import ApiServer, Served, read_access
from backstay.kube.api_server.kubeconfig import kubeconfig_to_name
from backstay.kube.api_server.watchdog import WatchedApiServer
from backstay.kube.export.references import Reference
from backstay.kube.patches.patch_file import Patch, read_patches
from backstay.kube.resource_arguments import warn_if_absent
from backstay.kube.restore.live_objects import Living
from backstay.kube.restore.namespace_copy import NamespaceCopy
from backstay.kube.restore.related_objects import referred_objects
from backstay.kube.restore.restore import Restore
from backstay.kube.restore.steps import Action, Plan, Step
from backstay.kube.safe_access import text
from backstay.repository.record.entries import OK
from backstay.resolve.host_root import host_root
from backstay.resolve.known_keys import KnownKeys
from backstay.resolve.point_in_time import period_of_opened
from backstay.telemetry.details import log_detail
from backstay.text.escapes import escaped
lazy from backstay.jobs.undelete.restore_record import record_restore


@contextmanager
def open_job(request: RestoreRequest, caller: Caller, environment: Mapping[str, str]) -> Iterator[RestoreJob]:
    """Connect to the API server, then select and open the restore point. Raises `SourceUnclear` if the restore point is
    ambiguous; connection and read errors are propagated.
    """
    patches = tuple(patch for file in request.patch_files for patch in read_patches(file))
    root = host_root(environment)
    if request.kubeconfig is None and current_shell().user and "KUBECONFIG" in environment:
        # sudo would drop KUBECONFIG from the commands that we suggest, so pass the file explicitly.
        request = replace(request, kubeconfig=kubeconfig_to_name(environment, root))
    access = read_access(environment, file=request.kubeconfig, context=request.context, root=root)
    with WatchedApiServer(access, environment) as api, ExitStack() as opened:
        with caller.reporter.waiting("contacting the API server"):
            api.require_answer()
        yield RestoreJob(request, patches, caller, api, opened)


class Planned(NamedTuple):
    """A restore plan and the objects that execute it."""

    selection: SelectionRestore
    restore: Restore
    plan: Plan


class RestoreJob:
    """A single `kube restore` operation. Call `plan`, `carry_out` and `finish` in that order; a dry run only calls
    `plan`.

    After planning, the caller may offer the user the larger plan in `whole` and pass the answer to `choose`.
    """

    _selection: SelectionRestore
    _restore: Restore

    def __init__(
        self, request: RestoreRequest, patches: tuple[Patch, ...], caller: Caller, api: ApiServer, opened: ExitStack
    ) -> None:
        self._request = request
        self._patches = patches
        self._caller = caller
        self._reporter = caller.reporter
        self._opened = opened
        self.api = api
        self._served = Served(api)
        self._served.require_cluster()
        self._living = Living(api, self._served, request.namespace)
        self._typed = replace(request.kube, known_keys=KnownKeys(request.kube.sources, request.source))
        self._finder = StateFinder(caller, self._typed, request.source, request.cluster_options(), request.copy_options)
        self.choice = self._choose_state(opened)
        self._finder.refuse_doubtful(self.choice)
        self.state = self._open(self.choice)
        self._reminder = opened.enter_context(ExitStack())
        self.whole: Planned | None = None
        """An alternative plan that undoes more of the incident. It is offered only in interactive mode, and only if it
        does more than restore the selected objects.
        """
        self.undo_command = ""
        """The command that undoes this restore by bringing back the objects that it replaced or deleted."""
        self.earlier_undos: list[EarlierUndo] = []
        self._has_written = False

    @property
    def copy(self) -> NamespaceCopy | None:
        """The namespace copy that the restore creates, if any. Available after `plan` has been called."""
        return self._selection.copy

    @property
    def has_person(self) -> bool:
        """Whether the user can be prompted to choose a plan."""
        return self._caller.choose is not None and not self._caller.dry_run

    @property
    def namespace(self) -> str | None:
        """The namespace that the user has selected."""
        return self._request.namespace

    def plan(self) -> Plan | None:
        """Plan the restore of the selected objects. If the selected resource types or namespace do not exist at the
        restore point, warn and return None.

        Raises `NamespaceEnding` or any error from `Restore.plan`.
        """
        request = self._request
        if request.to_namespace and warn_if_absent([self.state.objects], (), request.namespace, self._reporter):
            return None
        with self._reporter.waiting("reading the selected objects"):
            self._selection = SelectionRestore(request, self.state, self._patches, self.api, self._living)
        self._reminder.enter_context(self.state.name.named_in_advice())
        self._restore = self._selection.new_restore()
        if not self._caller.dry_run:
            with self._reporter.waiting("waiting for namespace deletion to finish"):
                self._restore.wait_for_namespaces()
        with self._reporter.waiting("comparing with the cluster"):
            plan = self._restore.plan()
        if not plan.steps and not plan.added and self._warn_of_empty_selection():
            return None
        with self._reporter.waiting("looking for other objects affected by the incident"):
            wider = self._widen(plan)
            if self.has_person:
                self.whole = self._plan_whole(plan, wider)
        if any(map(_is_untouched_claim, plan.of(Action.KEEP))):
            self._reporter.note(
                "the PersistentVolumeClaim is still bound to its volume; the files on the volume are not stored in etcd"
            )
        if not plan.changes_cluster and plan.is_complete and not (plan.outside or plan.unrelated):
            self._note_period()
        return plan

    def choose(self, plan: Plan, *, takes_all: bool) -> Plan:
        """Return the plan to carry out, given the user's response to the offer to restore the whole incident.

        If the user accepted (`takes_all`), return the plan for the whole incident. Otherwise, return `plan` and record
        that the user declined to overwrite the conflicting objects that were part of the offer.
        """
        if self.whole is not None and takes_all:
            self._selection, self._restore, plan = self.whole
            self.state = self._selection.state
        elif self.whole is not None:
            offered = {step.reference for step in self.whole.plan.writing}
            for step in plan.of(Action.CONFLICT):
                step.is_declined = step.reference in offered
        plan.is_chosen = True
        return plan

    def abandoned_plan(self) -> Plan:
        """Return a plan that lists the objects that are still missing after the restore failed because a namespace is
        Terminating (`NamespaceEnding`).
        """
        return self._restore.abandoned_plan()

    def carry_out(self, plan: Plan) -> None:
        """Apply the restore plan, after saving the objects that it replaces. The results are recorded in `plan`,
        together with any other objects that are found to be missing.
        """
        self._prepare(plan)
        self._has_written = plan.changes_cluster
        try:
            with self._recorded(plan), self._reporter.waiting(f"restoring {len(plan.attempted)} objects"):
                self._restore.run(plan)
        except KeyboardInterrupt:
            way_back = advice("\nto undo the replacements, run `{}`", self.undo_command) if self.undo_command else ""
            raise errors.Interrupted(
                "the restore was interrupted",
                why="some objects have not been restored yet",
                next_step=advice("rerun the command to restore the remaining objects{}", way_back),
            ) from None
        accident = self.choice.whole_accident
        restore = self.state.name.restore_at(accident.at if accident else "")
        with self._reporter.waiting("looking for other missing objects"):
            self._restore.find_other_losses(plan, accident, fragment("{}{}", restore, self._request.target_options))
            if self._selection.request is self._request:
                self._widen(plan)

    def finish(self, plan: Plan) -> list[errors.BackstayError]:
        """Check the result of the restore, and return the remaining differences that are probably intentional. Errors
        from `ResultCheck.require_success` are propagated.

        If the restore wrote to the original cluster, the cluster is first backed up if necessary.
        """
        if self._has_written and not self._request.into_other_cluster:
            self._finder.save_result(self._living.present)
        check = self._restore.result_check(plan)
        check.require_success(plan)
        self._reminder.close()  # Stop adding this restore point to advice; the remarks refer to another one.
        return list(check.remarks(plan))

    @contextmanager
    def _recorded(self, plan: Plan) -> Iterator[None]:
        """If `plan` changes the cluster, record the number of objects written by the `with` block in the audit log,
        even if the block fails.
        """
        begun = self._caller.clock.now()
        result = errors.Interrupted.kind.code
        try:
            yield
            result = errors.RestoreIncomplete.kind.code if any(step.problem for step in plan.attempted) else OK
        except errors.BackstayError as problem:
            result = problem.kind.code
            raise
        finally:
            if plan.changes_cluster:
                written = sum(step.is_done for step in plan.attempted)
                record_restore(self._request, written, result, begun, self._reporter)

    def _choose_state(self, opened: ExitStack) -> ChosenState:
        if self._request.missing_in is not None:
            return self._finder.as_typed()
        if self._request.into_other_cluster:
            return self._finder.newest()
        return opened.enter_context(
            self._finder.for_restore(self._request.scope, self._living.present, self._request.selection)
        )

    def _open(self, choice: ChosenState) -> OpenState:
        sources = choice.kube.with_other(choice.source, self._request.missing_in, self._reporter)
        objects, later = self._opened.enter_context(sources)
        name = StateRead(self._caller, choice.source, objects, self._typed, choice.kube.sources.at)
        return OpenState(objects=objects, later=later, name=name, choice=choice)

    def _widen(self, plan: Plan) -> SelectionRestore | None:
        """Record in `plan` the objects that the incident deleted but the user did not select. If a selected object
        refers to any of them, the plan also suggests a command that restores them.
        """
        plan.outside = []
        plan.unrelated = []
        plan.whole_command = ""
        accident = self.choice.whole_accident
        if accident is None or not may_widen(self._request):
            return None
        try:
            plan.unrelated = self._restore.outside_objects(plan, accident)
            selected = (step.stored for step in plan.steps if not step.is_left_out)
            if not (outside := referred_objects(selected, plan.unrelated)):
                return None
            state = self.state
            if not has_all(state.objects, outside):  # The incident began with objects outside the selection.
                kube = replace(self.choice.kube, sources=replace(self.choice.kube.sources, at=accident.at))
                state = self._open(replace(self.choice, kube=kube))
            request = widened(self._request, plan, outside, self._selection.replaceable)
            selection = SelectionRestore(request, state, (), self.api, Living(self.api, self._served, None))
            restore = selection.new_restore()
            whole = restore.plan()
        except errors.BackstayError as problem:  # The user may only have permissions in one namespace.
            log_detail(f"cannot plan a restore of the other objects affected by the incident: {problem.what}")
            return None
        if not (beyond := steps_beyond(plan, whole)) or not covers(whole, plan):
            return None
        plan.outside = beyond
        planned = {step.reference for step in whole.steps if not step.is_withheld}
        plan.unrelated = [obj for obj in plan.unrelated if Reference.to(obj.identity) not in planned]
        plan.whole_command = whole.next_command or restore.same_command
        if plan.next_command:
            plan.next_command = plan.whole_command
        if plan.other_losses is not None and not plan.unrelated:
            plan.other_losses = plan.other_losses._replace(command=plan.whole_command)
        return selection

    def _plan_whole(self, named: Plan, wider: SelectionRestore | None) -> Planned | None:
        if wider is None and not named.next_command:
            return None
        selection = wider or self._selection
        restore = selection.new_restore()
        plan = restore.plan(takes_all=True)
        plan.outside = steps_beyond(named, plan) if wider else []
        plan.unrelated = named.unrelated
        return Planned(selection, restore, plan) if plan.changes_cluster else None

    def _note_period(self) -> None:
        if period := self.choice.period or period_of_opened(self.state.objects, self._caller.clock.now()):
            self._reporter.note(period)

    def _warn_of_empty_selection(self) -> bool:
        """Warn about an empty selection. Return True if the restore point has no objects of the requested types or namespace."""
        wanted = self._selection.wanted
        if warn_if_absent([self._selection.objects], wanted.resources, wanted.namespace, self._reporter):
            self._note_period()
            if not self.choice.period:
                self._reporter.note(
                    "another backup of this cluster may contain the missing objects; rerun the command with that "
                    "backup as SOURCE"
                )
            return True
        if wanted.labels is not None and wanted.missing_in is None:
            self._reporter.warn(
                escaped(f"none of the selected objects in the backup match the label selector {self._request.selector}")
            )
        return False

    def _prepare(self, plan: Plan) -> None:
        directory = StateDirectory(self.choice.kube.sources.access.state_directory).kube_restore
        undo_file = directory / f"{self._caller.clock.now():%Y%m%dT%H%M%S.%fZ}.db"
        remove_old_restore_files(directory)
        cluster = self._request.cluster_options()
        named = self._selection.named_for_replacement
        self.earlier_undos = list(earlier_undos(plan, named, self._living, directory, cluster))
        with using_reserve():
            self._restore.prepare(plan, undo_file)
        if plan.replaced:
            self.undo_command = undo_command(plan, undo_file, cluster)
            self._reporter.note(
                f"unencrypted copies of the replaced and deleted objects are kept in {directory} for {UNDO_KEPT_FOR.days} days"
            )


def _is_untouched_claim(step: Step) -> bool:
    """Check whether the user asked to restore a PVC that still exists. In that case, the user has probably lost files
    on the volume rather than the PVC itself.
    """
    is_same = text(step.living, "metadata", "uid") == text(step.stored, "metadata", "uid")
    return step.identity.kind == "PersistentVolumeClaim" and step.is_named and is_same
