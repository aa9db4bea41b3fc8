"""One `kube restore`: chooses the state, plans, and carries the plan out. The command shows and confirms in between."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import replace

from backstay import errors
from backstay.durable.room import using_reserve
from backstay.durable.state_directory import StateDirectory
from backstay.errors.known_values import current_shell
from backstay.errors.suggest import fragment
from backstay.kube.api_server import ApiServer, Served, read_access
from backstay.kube.api_server.kubeconfig import kubeconfig_to_name
from backstay.kube.api_server.watchdog import WatchedApiServer
from backstay.kube.export.references import CONTAINERS, Reference
from backstay.kube.objects import Objects
from backstay.kube.patches.patch_file import Patch, read_patches
from backstay.kube.resource_arguments import chosen, excluded_by, refuse_excluded, replaced, warn_if_absent
from backstay.kube.restore.live_objects import Living
from backstay.kube.restore.namespace_copy import NamespaceCopy, copy_namespace
from backstay.kube.restore.restore import Restore
from backstay.kube.restore.selection import Wanted
from backstay.kube.restore.steps import Action, Plan
from backstay.resolve.host_cleanup import UNDO_KEPT_FOR, remove_old_restore_files
from backstay.resolve.host_root import host_root
from backstay.resolve.known_keys import KnownKeys
from backstay.text.escapes import escaped
from backstay.text.values import duration_seconds
from backstay.undelete.caller import Caller
from backstay.undelete.request import RestoreRequest
from backstay.undelete.state_finder import ChosenState, StateFinder
from backstay.undelete.state_read import StateRead
from backstay.undelete.undo import EarlierUndo, earlier_undos, undo_command

_WAIT = "5m"
_WAIT_FOR_FINALIZERS = "30s"


@contextmanager
def open_job(request: RestoreRequest, caller: Caller, environment: Mapping[str, str]) -> Iterator[RestoreJob]:
    """Connect to the API server, and choose and open the state. Raises the errors of both, and `SourceUnclear`."""
    patches = tuple(patch for file in request.patch_files for patch in read_patches(file))
    root = host_root(environment)
    if request.kubeconfig is None and current_shell().user and "KUBECONFIG" in environment:
        # sudo removes the variable from our next commands.
        request = replace(request, kubeconfig=kubeconfig_to_name(environment, root))
    access = read_access(environment, file=request.kubeconfig, context=request.context, root=root)
    with WatchedApiServer(access, environment) as api, ExitStack() as opened:
        with caller.reporter.waiting("asking the API server"):
            api.require_answer()
        yield RestoreJob(request, patches, caller, api, opened)


class RestoreJob:
    """Call `plan`, `carry_out` and `finish`, in this order. A dry run only plans."""

    _restore: Restore

    def __init__(
        self, request: RestoreRequest, patches: tuple[Patch, ...], caller: Caller, api: ApiServer, opened: ExitStack
    ) -> None:
        self._request = request
        self._patches = patches
        self._caller = caller
        self._reporter = caller.reporter
        self.api = api
        served = Served(api)
        served.require_cluster()
        self._living = Living(api, served, request.namespace)
        typed = replace(request.kube, known_keys=KnownKeys(request.kube.sources, request.source))
        self._finder = StateFinder(caller, typed, request.source, request.cluster_options(), request.copy_options)
        self.choice = choice = self._choose_state(opened)
        sources = choice.kube.with_other(choice.source, request.missing_in, self._reporter)
        self.stored, self._later = opened.enter_context(sources)
        self.state = StateRead(caller, choice.source, self.stored, typed, choice.kube.sources.at)
        self._excluded = excluded_by(request.exclude, self.stored, request.namespace, self._living.has_anywhere)
        self._reminder = opened.enter_context(ExitStack())
        self.copy: NamespaceCopy | None = None
        self.undo_command = ""
        """Puts back what `carry_out` has replaced or deleted."""
        self.earlier_undos: list[EarlierUndo] = []
        self._named_for_replacement: frozenset[Reference] = frozenset()
        self._has_written = False

    def plan(self) -> Plan | None:
        """The plan; None, after a warning, if the state has nothing that the user has asked for.

        Raises the errors of `Restore.plan`, and `NamespaceEnding`.
        """
        request = self._request
        if request.namespace is not None and request.to_namespace is not None:
            if warn_if_absent([self.stored], (), request.namespace, self._reporter):
                return None
            with self._reporter.waiting("reading the namespace"):
                self.copy = copy_namespace(self.stored, request.namespace, request.to_namespace, self._excluded)
        wanted, overwritten = self._selection()
        self._reminder.enter_context(self.state.named_in_advice())
        self._restore = self._new_restore(wanted, overwritten)
        if not self._caller.dry_run:
            with self._reporter.waiting("waiting until deleted namespaces are gone"):
                self._restore.wait_for_namespaces()
        with self._reporter.waiting("comparing with the cluster"):
            plan = self._restore.plan(asks=self._caller.choose is not None and not self._caller.dry_run)
        if not plan.steps and not plan.added and self._warn_of_empty_selection(wanted):
            return None
        if wanted.keys and any(step.identity.kind == "PersistentVolumeClaim" for step in plan.of(Action.KEEP)):
            self._reporter.note(
                "the PersistentVolumeClaim already exists. A backup of etcd does not contain the volume's files: restore them "
                "from a backup of your storage"
            )
        return plan

    def abandoned_plan(self) -> Plan:
        """What is missing after `NamespaceEnding`."""
        return self._restore.abandoned_plan()

    def carry_out(self, plan: Plan) -> None:
        """Save what `plan` replaces, write it, and record in it what has happened and what else is missing."""
        self._prepare(plan)
        self._has_written = plan.changes_cluster
        try:
            with self._reporter.waiting(f"restoring {len(plan.attempted)} objects"):
                self._restore.run(plan)
        except KeyboardInterrupt:
            raise errors.INTERRUPTED.error(
                "the restore was interrupted",
                why="some objects are not restored yet",
                next_step="run the same command again to restore the others",
            ) from None
        accident = self.choice.found.whole_accident if self.choice.found else None
        restore = self.state.restore_at(accident.at if accident else "")
        with self._reporter.waiting("looking for other missing objects"):
            self._restore.find_other_losses(plan, accident, fragment("{}{}", restore, self._request.target_options))

    def finish(self, plan: Plan) -> None:
        """Back the result up. Raises an error unless the selection is as in the chosen state."""
        if self._has_written and not self._request.into_other_cluster:
            self._finder.back_up_result(self._living.present)
        check = self._restore.result_check()
        check.require_success(plan)
        self._reminder.close()  # the next advice names another state
        check.require_no_doubt(plan)

    @property
    def _objects(self) -> Objects:
        return self.stored if self.copy is None else self.copy.objects

    def _choose_state(self, opened: ExitStack) -> ChosenState:
        if self._request.missing_in is not None:
            return self._finder.as_typed()
        if self._request.into_other_cluster:
            return self._finder.newest()
        return opened.enter_context(self._finder.for_restore(self._request.scope, self._living.present))

    def _selection(self) -> tuple[Wanted, frozenset[bytes]]:
        """What the words of the request mean in the chosen state, and the keys of all objects that may be overwritten."""
        request = self._request
        objects = self._objects
        namespace = request.to_namespace or request.namespace
        named = chosen(request.words, objects, namespace, self._living.has if request.prune else None)
        single, whole_types = replaced(request.overwrite, objects, namespace)
        replaceable = {key: objects.layout.identify(key) for key in replaced(request.replace, objects, namespace)[0]}
        self._named_for_replacement = self._references(single.union(replaceable))
        # An update is enough for most objects. A namespace or a definition stands for the finalizers in it.
        single |= {key for key, identity in replaceable.items() if identity and identity.kind not in CONTAINERS}
        refuse_excluded(self._excluded, objects, named.resources, named.keys | single)
        types = () if named.keys or "all" in request.words else named.resources
        wanted = Wanted(
            resources=named.resources,
            keys=named.keys | single if named.keys else named.keys,
            namespace=namespace,
            labels=request.labels,
            missing_in=self._later,
            overwritten=single,
            replaceable=self._references(replaceable),
            excluded=self._excluded,
            patches=self._patches,
            copied_from=self.copy.original if self.copy else "",
            not_copied=self.copy.left_out if self.copy else (),
            named_types=frozenset(resource.group_resource for resource in types),
            with_volumes=request.with_volumes,
        )
        return wanted, single | whole_types

    def _references(self, keys: Iterable[bytes]) -> frozenset[Reference]:
        return frozenset(Reference.to(identity) for identity in map(self._objects.layout.identify, keys) if identity)

    def _new_restore(self, wanted: Wanted, overwritten: frozenset[bytes]) -> Restore:
        request = self._request
        return Restore(
            self.api,
            self._objects,
            wanted,
            overwrite=overwritten,
            wait_seconds=duration_seconds(request.wait or _WAIT),
            finalizer_seconds=duration_seconds(request.wait or _WAIT_FOR_FINALIZERS),
            selection=request.selection,
            is_other_cluster=request.into_other_cluster,
            prunes=request.prune,
            earlier=self.choice.found.earlier if self.choice.found else None,
            command=fragment("{}{}", self.state.restore, request.target_options),
            helm_options=request.cluster_options("--kube-context"),
        )

    def _warn_of_empty_selection(self, wanted: Wanted) -> bool:
        """Returns whether the state lacks the very types or the namespace."""
        if warn_if_absent([self._objects], wanted.resources, wanted.namespace, self._reporter):
            self._reporter.note(
                "another backup of this cluster may have the missing objects: run the same command with that backup as SOURCE"
            )
            return True
        if wanted.labels is not None and wanted.missing_in is None:
            self._reporter.warn(escaped(f"no selected object of the backup has the labels {self._request.selector}"))
        return False

    def _prepare(self, plan: Plan) -> None:
        directory = StateDirectory(self.choice.kube.sources.access.state_directory).kube_restore
        undo_file = directory / f"{self._caller.clock.now():%Y%m%dT%H%M%S.%fZ}.db"
        remove_old_restore_files(directory)
        cluster = self._request.cluster_options()
        self.earlier_undos = list(earlier_undos(plan, self._named_for_replacement, self._living, directory, cluster))
        with using_reserve():
            self._restore.prepare(plan, undo_file)
        if plan.replaced:
            self.undo_command = undo_command(plan, undo_file, cluster)
            self._reporter.note(
                f"the objects that are replaced or deleted are saved for {UNDO_KEPT_FOR.days} days, without encryption; "
                f"`{self.undo_command}` puts them back"
            )
