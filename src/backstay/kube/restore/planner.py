"""Build a restore plan by comparing the selected objects with the live cluster and adding their missing dependencies.

A server-side dry run cannot replace this comparison, because the API server returns 404 for every object in a deleted
namespace.
"""

from collections.abc import Iterable, Set
from contextlib import suppress

from backstay import errors
from backstay.kube.api_server import Endpoint, Served
from backstay.kube.api_server.client import TypeUnavailable
from backstay.kube.compare import FieldChange, compare_objects
from backstay.kube.export import ExportContext, Left, left_out
from backstay.kube.export.creators import Creator, controller_of, creator_of, why_not_needed
from backstay.kube.export.drift import is_authored, written_fields
from backstay.kube.export.facts import look_up, namespaces_being_deleted, restores_pod, selects_pods, status_is_data
from backstay.kube.export.references import (
    Reference,
    api_service_of,
    called_services,
    definition_of,
    deleted_with,
    is_claim_of_a_replica,
    needs,
    pull_secrets,
    uses,
)
from backstay.kube.finalizers import is_gone, is_terminating, pending_deletion
from backstay.kube.objects.cluster import Choice, Objects
from backstay.kube.objects.excerpt import is_excerpt
from backstay.kube.objects.existence import Names
from backstay.kube.patches.patcher import Patcher
from backstay.kube.resources import is_of_kubernetes
from backstay.kube.restore.blocked_steps import (
    drop_surplus_pods,
    hold_back_blocked,
    settle_exclusions,
    settle_unreadable,
)
from backstay.kube.restore.conflicts import (
    Verdict,
    differences,
    has_come_back,
    has_lost_aggregation,
    is_recreation,
    is_unfinished,
    judge,
    without_completions,
)
from backstay.kube.restore.dependencies import Confinement
from backstay.kube.restore.former_uids import note_former_uids
from backstay.kube.restore.links import claim_of
from backstay.kube.restore.live_objects import Living
from backstay.kube.restore.order import rank
from backstay.kube.restore.ownership import Ownership
from backstay.kube.restore.recreated_objects import (
    is_extended_definition,
    keep_assigned_addresses,
    registered_node,
    with_helm_marks,
)
from backstay.kube.restore.remedies import Remedies
from backstay.kube.restore.request_bodies import body, restored_status
from backstay.kube.restore.selection import Wanted, choose, dependents
from backstay.kube.restore.service_addresses import Addresses, without
from backstay.kube.restore.step_patches import StepPatches
from backstay.kube.restore.steps import NOT_RECREATED, Action, Cause, Plan, Step
from backstay.kube.restore.storage_steps import StorageSteps
from backstay.kube.restore.stuck_deletions import report_if_stuck
from backstay.kube.restore.withheld_access import WithheldAccess
from backstay.kube.safe_access import mapping, text
from backstay.kube.values import Identity, JsonObject, KubernetesObject
from backstay.kube.volume_snapshots import (
    CONTENTS,
    OF_GROUPS,
    SNAPSHOTS,
)

_IMPOSSIBLE = (Left.NOT_READ, Left.UNKNOWN, Left.REMOVED)
_CLAIMS, _VOLUMES = "persistentvolumeclaims", "persistentvolumes"


class Planner:
    """Plans the restore of the selected objects (`wanted`) to a cluster. `living` provides the objects that are in the
    cluster now, and `served` provides the resource types that its API server supports.
    """

    def __init__(
        self,
        objects: Objects,
        living: Living,
        served: Served,
        wanted: Wanted,
        remedies: Remedies,
        *,
        overwrite: Set[bytes] = frozenset(),
        is_other_cluster: bool = False,
    ) -> None:
        self._objects = objects
        self._is_undo = is_excerpt(objects) and not is_other_cluster
        self._living = living
        self._served = served
        self._overwrite = overwrite
        self.is_other_cluster = is_other_cluster
        self._wanted, self._remedies = wanted, remedies
        self._named = self._references(wanted.keys | wanted.overwritten)
        self._storage = StorageSteps(
            living, served, wanted, remedies, stored=self.stored, require=self._require, named=self._named,
            is_other_cluster=is_other_cluster,
        )  # fmt: skip
        self.volumes = self._storage.volumes
        self._ownership = Ownership(objects, living, wanted, stored=self.stored, is_undo=self._is_undo)
        self._confinement = Confinement(objects, living, served)
        self.context = ExportContext(
            exists=Names(objects, living.namespace).has,
            has_selector=selects_pods(objects),
            restores_pod=restores_pod(objects),
            has_volume=lambda volume, *claim: bool(volume) and self.volumes.name_for(volume, *claim) == volume,
            keeps_addresses=not is_other_cluster,
            status_is_data=status_is_data(objects),
            release=served.release,
        )
        self._patcher = Patcher(wanted.patches, self._future_volume, wanted.copied_from)
        patchable = self._named | self._references(overwrite if wanted.patches else ())
        self._patches = StepPatches(self._patcher, objects, living, self.context, patchable)
        self._single_overwritten = self._references(overwrite if self._is_undo else wanted.overwritten)
        self._steps: dict[Reference, Step] = {}
        self._referred: dict[Reference, None] = {}
        """The dependencies that still have to be checked, in the order in which they were found."""
        self._called: set[Reference] = set()
        """The dependencies that are Services of webhooks or aggregated APIs."""
        self._stored: dict[Reference, KubernetesObject | None] = {}
        self._dropped: dict[Reference, bool] = {}
        self._addresses: Addresses | None = None
        self._ending = namespaces_being_deleted(objects)

    def plan(self) -> Plan:
        """Build the plan for the selected objects, the objects that were deleted with them, and their dependencies.

        Raise `PatchInvalid` if a patch cannot be applied or does not match any object.
        """
        chosen = list(choose(self._objects, self._wanted))
        self._access = WithheldAccess(chosen, self._wanted.revoked, self._named, self._living, self.context)
        for obj in chosen:
            self._consider(obj)
        self._add_dependents(self._steps.values())
        for relative in self._ownership.unfinished_relatives(self._steps):
            self._consider(relative)
        while self._referred:
            needed = self._add_needed()
            # If an owner was added to the plan as a dependency, also restore the other objects that it owns, or it
            # would create new ones in their place. Classes, volumes and CRDs are skipped because they do not own such
            # objects.
            self._add_dependents(
                (step for step in needed if step.identity.namespace or not is_of_kubernetes(step.identity.group)),
                is_dependency=True,
            )
        for second in filter(self._make_body, self._storage.second_contents):
            self._steps[second.reference] = second
        for withheld in self._access.steps():
            self._steps.setdefault(withheld.reference, withheld)
        self._add_unselected()
        self._patcher.require_all_used()
        plan = Plan(sorted(self._steps.values(), key=lambda planned: (rank(planned.identity), planned.identity)))
        if self._wanted.excluded.names:
            settle_exclusions(plan, self._stays_missing)
        settle_unreadable(plan, self._living)
        hold_back_blocked(plan)
        drop_surplus_pods(plan)
        plan.warnings += [*self._patcher.warnings(), *self._remedies.for_called_services(plan, self._called)]
        for step in plan.steps:
            self._ownership.settle_links(step, self._steps)
            self._storage.report_deleted_data(step, self._steps)
        note_former_uids(plan.of(Action.CREATE))
        return plan

    def judge(self, step: Step, living: JsonObject) -> Verdict:
        """Decide which action to take for the step's object, given its live version (`living`)."""
        if not self._is_authored(step, living):
            return Verdict(Action.KEEP)
        return self._verdict(step, living)

    def _verdict(self, step: Step, living: JsonObject | None) -> Verdict:
        if self._patches.spare(step, living) and step.body:
            self._make_body(step)
        wants_old_addresses = self.is_other_cluster or step.reference in self._wanted.replaceable
        if not wants_old_addresses and keep_assigned_addresses(step, living) and step.body:
            self._make_body(step)
        verdict = judge(step.identity, step.stored, living, self.context, is_patched=step.is_patched)
        is_replaced = verdict.action is Action.CONFLICT and is_recreation(step.stored, living or {})
        if is_replaced and is_extended_definition(step.identity, verdict.fields) and not self._may_overwrite(step):
            step.adaptation = "it was reinstalled with additional fields, which are preserved"
            return Verdict(Action.KEEP)
        return verdict

    def _may_overwrite(self, step: Step) -> bool:
        return (obj := self.stored(step.reference)) is not None and obj.key in self._overwrite

    def take_over(self, step: Step) -> None:
        """Try to change a step into a create, because its object was deleted after planning or no controller recreated it."""
        step.why = NOT_RECREATED if step.is_awaited else "it was deleted during the restore"
        step.problem, step.was_missing, step.lacks_only_links = "", True, False
        step.is_created = step.is_done = False
        step.owners = tuple(self._ownership.owners_of(step.identity, step.stored))
        step.action = Action.CREATE
        if step.is_spared:
            step.problem = f"{step.why}, and the restore plan does not contain a patched version of the object"
        elif step.identity.group_resource in (SNAPSHOTS, CONTENTS):
            step.problem = (
                f"{step.why}, and backstay has not checked whether the snapshot still exists in the storage backend"
            )
        if step.problem or not (step.body or self._make_body(step)):
            step.action, step.is_expected = Action.LEAVE, False

    def remaining(self, step: Step) -> tuple[FieldChange, ...]:
        """Return the fields in which a restored object still differs from the source. Objects that controllers maintain
        are not compared unless they were overwritten.
        """
        living = step.living or {}
        if (step.creator is not Creator.NOBODY and step.action is not Action.OVERWRITE) or step.lacks_only_links:
            return ()
        # Use the same comparison as the planning stage did, so an overwritten PVC matches only if it has its original
        # volume.
        if step.action is Action.OVERWRITE:
            fields = differences(step.identity, step.stored, living, self.context)
        else:
            fields = written_fields(step.identity, step.stored, living, self.context)
        if step.is_patched:
            fields = without_completions(step.identity, fields)
        if step.action is Action.FINISH and not self.judge(step, living).fields:
            fields = ()  # Another client created the object, so its extra fields are not reported as differences.
        wanted = restored_status(step.identity, step.stored, living)
        # Do not compare the status of a VolumeSnapshotContent, because its controller adds fields to it.
        if wanted is None or step.identity.group_resource == CONTENTS:
            return fields
        status = compare_objects({"status": wanted}, {"status": living.get("status")})
        return fields + tuple(change for change in status if change not in fields)

    def is_obsolete(self, step: Step) -> bool:
        """Check whether the object is an APIService for an API version that the server no longer serves."""
        if step.identity.resource != "apiservices":
            return False
        return not self._served.has(
            "/".join(filter(None, (text(step.stored, "spec", part) for part in ("group", "version"))))
        )

    def stored(self, reference: Reference) -> KubernetesObject | None:
        """Return an object from the source, or None if the source does not contain it."""
        if reference not in self._stored:
            self._stored[reference] = look_up(self._objects, reference)
        return self._stored[reference]

    def _references(self, keys: Iterable[bytes]) -> set[Reference]:
        # Load the CRDs, which are needed to derive the kind of a custom resource from its key.
        _ = self._objects.resources
        return {Reference.to(identity) for identity in map(self._objects.layout.identify, keys) if identity}

    def _add_dependents(self, steps: Iterable[Step], *, is_dependency: bool = False) -> None:
        deleted = [step.reference for step in steps if step.was_deleted]
        for obj in dependents(self._objects, self._wanted, deleted):
            self._consider(obj, is_dependency=is_dependency)

    def _add_unselected(self) -> None:
        """Add the objects that will be skipped to the plan. There are two kinds:
        * objects that are omitted when a namespace is copied
        * objects that the user specified by name but that another option filters out
        """
        for obj, why in self._wanted.not_copied:
            if self._wanted.selects(obj):
                remedy = (
                    "to include this object in the copy, export it with `backstay kube export` and edit it manually"
                )
                step = Step(obj.identity._replace(namespace=self._wanted.namespace or ""), Action.LEAVE, remedy=remedy)
                self._steps[step.reference] = step
                step.leave_out(f"it is not copied: {why}", self._living.referred(step.reference))
        for reference in self._named - self._steps.keys():
            if (named := self.stored(reference)) is not None:
                step = self._steps[reference] = Step(named.identity, Action.LEAVE, is_named=True)
                step.leave_out("it is not selected by -n, -l or --missing-in", self._living.referred(reference))

    def _add_needed(self) -> list[Step]:
        """Add steps to the plan for the dependencies that may need to be restored, and return the new steps. A
        dependency is added if:

        * It is missing from the cluster.
        * It is a PVC or PersistentVolume that may no longer have its original disk.
        * An earlier restore recreated it, so its own dependencies may still be missing.
        """
        known = len(self._steps)
        while self._referred:
            reference, _ = self._referred.popitem()
            if reference in self._steps:
                continue
            try:
                living = self._living.read(reference)
            except TypeUnavailable:
                # The resource type is unavailable, so treat the object as missing for now. The problem is handled when
                # the object's own step is planned.
                living = None
            if (
                is_gone(living)
                or self._storage.may_lack_old_disk(reference, living)
                or has_come_back(self.stored(reference), living or {}, self.context)
            ):
                self._require(reference)
            else:
                self._refer_to_services(reference.group, living or {})
                if reference.kind == "ServiceAccount":
                    self._referred.update(dict.fromkeys(pull_secrets(reference.namespace, living)))
        return list(self._steps.values())[known:]

    def _refer_to_services(self, group: str, obj: JsonObject) -> None:
        services = list(called_services(group, obj))
        self._called.update(services)
        self._referred.update(dict.fromkeys(services))

    def _consider(self, obj: KubernetesObject, *, is_dependency: bool = False, is_needed: bool = False) -> None:
        """Add a step for `obj` to the plan, unless it is already planned, excluded or withheld."""
        identity, reference = obj.identity, Reference.to(obj.identity)
        if reference in self._steps or self._wanted.excluded.has(identity):
            return
        if self._access.withhold(obj, is_needed=is_needed):
            return
        why, creator = self._origin(obj)
        step = self._steps[reference] = Step(identity, Action.LEAVE, stored=obj.json or {}, creator=creator)
        step.is_named, step.is_dependency = reference in self._named, is_dependency
        try:
            self._decide(step, obj, why)
        except TypeUnavailable as failure:
            self._defer(step, failure.why)

    def _decide(self, step: Step, obj: KubernetesObject, why: Left | None) -> None:
        identity, creator = step.identity, step.creator
        is_foreign = self._storage.is_foreign(step)
        is_brought = is_foreign and self._storage.is_brought(step.reference)
        if why not in _IMPOSSIBLE:
            self._adapt(step, is_brought=is_brought)
            if creator in (Creator.NOBODY, Creator.HISTORY):
                self._patches.apply(step)
        if is_foreign and not is_brought:
            self._storage.leave_foreign(step)
        elif why in _IMPOSSIBLE:
            self._give_up(step, str(why))
            version = text(self._living.referred(step.reference), "metadata", "resourceVersion")
            if version != str(obj.mod_revision):
                step.left = why
                step.problem = step.why if obj.key in self._overwrite else step.problem
        elif step.is_confined and self._confinement.is_aggregated(step.stored):
            step.leave_out(
                "this role was selected only as a dependency, and restoring it would add its rules to an aggregated "
                "role. Changing the role's labels would not prevent this",
                None,
            )
            step.adaptation, step.is_confined = "", False
        elif why is None or (creator is Creator.NOBODY and (why is not Left.DATA or is_brought or step.adaptation)):
            self._compare(step, may_overwrite=obj.key in self._overwrite)
        else:
            step.left, step.why = why, str(why)
            try:
                self._leave(step, why, may_overwrite=obj.key in self._overwrite)
            except errors.ApiForbidden:
                step.is_expected, step.is_unseen = False, True
                if creator is not Creator.NOT_NEEDED:
                    step.problem = (
                        f"you are not allowed to list {identity.group_resource}, so backstay cannot determine whether "
                        "it exists"
                    )

    def _adapt(self, step: Step, *, is_brought: bool) -> None:
        """Adjust an object that would be harmful if it were restored unchanged. This runs before the user's patches, so
        that they can override it.
        """
        if is_brought:
            self._storage.retain(step)
        elif step.is_dependency and not step.identity.namespace and is_gone(self._living.referred(step.reference)):
            step.stored, step.adaptation = self._confinement.confined(step.identity.kind, step.stored)
            step.is_confined = bool(step.adaptation)
        if not self._storage.is_foreign(step):
            self._storage.keep_retained(step)
        if step.creator is Creator.NOBODY or self._is_chosen_node(step):
            self._adapt_to_present(step)

    def _adapt_to_present(self, step: Step) -> None:
        living = self._living.referred(step.reference)
        if not living or is_terminating(living):
            return
        is_new = is_recreation(step.stored, living)
        if self._is_chosen_node(step):
            if is_new or step.reference not in self._single_overwritten:
                step.stored = registered_node(step.stored, living)
        elif is_new and (marked := with_helm_marks(step.stored, living)) != step.stored:
            step.stored = marked
            step.adaptation = (
                "Helm has reinstalled this object, so its current Helm labels and annotations are preserved"
            )

    def _is_chosen_node(self, step: Step) -> bool:
        """Check whether the step is for a Node that the user selected explicitly by name or type."""
        return step.identity.group_resource == "nodes" and (step.is_named or "nodes" in self._wanted.named_types)

    def _defer(self, step: Step, why: str) -> None:
        """Defer or skip an object that cannot be compared because its type cannot currently be read."""
        step.action, step.is_expected = Action.LEAVE, False
        if step.creator is Creator.NOT_NEEDED:
            step.is_unseen = True
            return
        depends_on_storage = step.left is Left.DATA or step.identity.group_resource in (SNAPSHOTS, CONTENTS, *OF_GROUPS)
        if depends_on_storage:
            step.body = {}
        elif step.creator in (Creator.NOBODY, Creator.HISTORY):
            # Building the request body of a PVC requires reading its volume, which can also fail.
            with suppress(TypeUnavailable):
                step.body = self._body(step)
        if not step.body:
            step.problem, step.cause = why, Cause.OUTAGE
            return
        step.action, step.why, step.is_expected = Action.DEFER, why, True
        self._refer_to_needs(step)
        self._referred[api_service_of(text(step.body, "apiVersion"))] = None

    def _refer_to_needs(self, step: Step) -> None:
        identity, stored = step.identity, step.stored
        step.owners = tuple(self._ownership.owners_of(identity, stored))
        self._referred.update(dict.fromkeys(self._access.justified(step, needs(identity, stored))))
        self._refer_to_services(identity.group, stored)
        self._referred.update(dict.fromkeys(self._access.justified(step, uses(identity, stored))))
        # Also restore the PVCs that a scale-down left behind. Otherwise, scaling the StatefulSet up again would create
        # empty ones.
        if identity.group_resource == "statefulsets.apps":
            heads = self._objects.heads(Choice(self._objects.find(_CLAIMS), identity.namespace))
            claims = (head.identity for head in heads if is_claim_of_a_replica(identity, stored, head.identity.name))
            self._referred.update(dict.fromkeys(map(Reference.to, claims)))
        if step.action is not Action.KEEP or is_recreation(stored, step.living or {}):
            self._referred.update((owner, None) for _, owner in step.owners)

    def _origin(self, obj: KubernetesObject) -> tuple[Left | None, Creator]:
        """Return the reason why `kube export` would omit the object, and the component that would recreate it.

        An object that the user specified by name is normally treated as if neither applied, so that the restore writes
        it even if a controller would recreate it.
        """
        if obj.problem is not None and obj.problem.code == "unknown-type":
            return Left.UNKNOWN, Creator.NOBODY
        why = Left.ENDING if obj.identity.namespace in self._ending else left_out(obj.identity, obj.json, self.context)
        creator = creator_of(obj.identity, obj.json or {}, why, self.context)
        if (
            obj.key in self._wanted.keys
            and why not in _IMPOSSIBLE
            and creator is not Creator.HISTORY
            and obj.identity.resource != "nodes"
        ):
            return None, Creator.NOBODY
        return why, creator

    def _compare(self, step: Step, *, may_overwrite: bool = False) -> None:
        """Decide what to do with an object that backstay restores directly, by comparing it with the live object if
        there is one.
        """
        identity = step.identity
        if not self._make_body(step):
            return
        living = step.living = self._living.of(step)
        step.action, step.why, step.fields = self._verdict(step, living)
        if step.action is Action.CONFLICT and not self._is_authored(step, living):
            step.action, step.why, step.fields = Verdict(Action.KEEP)
        if (deletion := pending_deletion(living)) is not None:
            step.held = str(deletion)
            report_if_stuck(step, self._living)
        elif living is not None and self._is_definition_ending(identity):
            step.action, step.why, step.fields = Verdict(Action.CREATE, "it will be deleted along with its CRD")
        step.was_missing = step.action is Action.CREATE
        if step.was_missing and (why := self._storage.why_without_data(step)):
            step.action, step.why, step.is_expected = Action.LEAVE, why, False
            return
        if identity.group_resource == _CLAIMS:
            self._referred.update(dict.fromkeys(self._storage.needs_of_claim(step)))
        self._refer_to_needs(step)
        if step.action is Action.CONFLICT and may_overwrite:
            self._storage.require_retention(step)
            step.action = Action.OVERWRITE
        elif step.action is Action.CREATE and identity.group_resource == "services" and not step.held:
            self._settle_addresses(step)
        step.is_expected = step.action is not Action.CONFLICT

    def _is_definition_ending(self, identity: Identity) -> bool:
        """Check whether the object's CRD is being deleted. Kubernetes marks the CRD's objects for deletion slightly later."""
        return not is_of_kubernetes(identity.group) and is_terminating(self._living.referred(definition_of(identity)))

    def _leave(self, step: Step, why: Left, *, may_overwrite: bool) -> None:
        """Plan the step for an object that `kube export` would omit, usually because Kubernetes recreates it. Whether
        it has been recreated is checked either now or after the other objects have been written.
        """
        identity, creator = step.identity, step.creator
        living = step.living = self._living.of(step)
        step.was_missing = is_gone(living)
        step.owners = tuple(self._ownership.owners_of(identity, step.stored))
        if self._was_edited(step):
            self._compare(step, may_overwrite=may_overwrite)
        elif why is Left.DATA:
            # The volume's data is not deleted while its PVC still exists.
            claim = claim_of(step.stored, self._living.referred)
            step.why, step.is_expected = (
                "its reclaim policy is Delete, so the disk is deleted along with its PVC",
                False,
            )
            if step.was_missing and not is_gone(claim):
                self._compare(step)
        elif reason := self._why_not_needed(step):
            step.why, step.is_expected = reason, False
        elif creator is Creator.COMPONENT or (identity.resource == "nodes" and not self._wanted.resources):
            step.is_expected = False
            if step.was_missing:
                comes = (
                    "the kubelet will register this node the next time the kubelet starts"
                    if identity.resource == "nodes"
                    else "it is usually not needed"
                )
                step.problem = f"{comes}; to restore it, specify it as TYPE/NAME"
        elif creator in (Creator.STARTING_SERVER, Creator.HISTORY):
            if step.was_missing or is_unfinished(living or {}) or has_lost_aggregation(step.stored, living or {}):
                self._compare(step)
        else:
            if self.is_other_cluster:
                # The backed-up object may contain the original cluster's certificate, which is wrong for this cluster.
                # Leave it to the controller to recreate the object.
                step.creator = Creator.ONLY_CONTROLLER
            step.workload = self._ownership.workload(step)
            if step.was_missing:
                self._referred.update(
                    dict.fromkeys((*needs(identity, step.stored), *deleted_with(identity, step.stored)))
                )

    def _was_edited(self, step: Step) -> bool:
        """Check whether an object that Kubernetes creates, such as a built-in role, was modified after the backup."""
        if step.was_missing or self.is_other_cluster or step.creator is Creator.NOT_NEEDED:
            return False
        changes = (Action.CONFLICT, Action.FINISH) if self._is_chosen_node(step) else (Action.CONFLICT,)
        return self.judge(step, step.living or {}).action in changes

    def _is_authored(self, step: Step, living: JsonObject | None) -> bool:
        if step.creator is Creator.NOBODY or self._is_chosen_node(step):
            return True
        # An object that had a controller in the backup is not user-managed, even if it is now orphaned.
        if controller_of(step.stored):
            return False
        if step.reference in self._single_overwritten:
            return True
        return any(is_authored(step.identity, version, self.context) for version in (step.stored, living))

    def _why_not_needed(self, step: Step) -> str:
        """For an object that `kube export` would omit, return the reason why the restore can skip it too, or an empty
        string if the cluster needs it.
        """
        identity = step.identity
        if step.creator is Creator.NOT_NEEDED:
            return why_not_needed(identity, step.left)
        is_of_cluster = (
            not identity.namespace or step.creator is Creator.STARTING_SERVER or identity.namespace == "kube-system"
        )
        if self.is_other_cluster and is_of_cluster and step.left is Left.MADE and identity.resource != "namespaces":
            step.remedy = "join the machine to this cluster" if identity.resource == "nodes" else ""
            return "it is specific to each cluster"
        parents = [parent for parent in deleted_with(identity, step.stored) if self.stored(parent) is not None]
        if parents and all(map(self._drops_children, parents)):
            return "its owner has changed since the backup or is not being restored"
        return ""

    def _drops_children(self, reference: Reference) -> bool:
        """Check whether the backed-up dependents of an owner (`reference`) are no longer needed, for example because
        the owner has changed since the backup or is not being restored.
        """
        if reference not in self._dropped:
            self._dropped[reference] = False  # Set a placeholder, because owner references can form a cycle.
            obj = self.stored(reference)
            assert obj is not None
            why, creator = self._origin(obj)
            step = Step(obj.identity, Action.LEAVE, str(why), stored=obj.json or {}, creator=creator, left=why)
            living = self._living.referred(reference)
            if self._wanted.excluded.has(obj.identity):
                drops = True
            elif why in _IMPOSSIBLE:
                drops = False
            elif creator is Creator.NOBODY:
                self._patches.preview(step)
                has_changed = bool(living) and self.judge(step, living or {}).action is Action.CONFLICT
                drops = has_changed and obj.key not in self._overwrite
            elif reference.kind in ("Pod", "Node"):
                drops = is_gone(living) and (reference.kind == "Pod" or not self._wanted.resources)
            else:
                drops = bool(self._why_not_needed(step))
            self._dropped[reference] = drops
        return self._dropped[reference]

    def _is_excluded(self, reference: Reference) -> bool:
        found = self.stored(reference)
        return found is not None and self._wanted.excluded.has(found.identity)

    def _stays_missing(self, reference: Reference) -> bool:
        return self._is_excluded(reference) and is_gone(self._living.referred(reference))

    def _make_body(self, step: Step) -> bool:
        """Build the step's request body, and return whether that succeeded.

        If the API server does not serve the object's type, the step is deferred or skipped, unless the type's CRD will
        be restored.
        """
        identity, made = step.identity, self._body(step)
        endpoint = self._endpoint(identity, made)
        if endpoint is None and self._will_be_aggregated(made):
            self._defer(
                step, "its APIService has not been restored yet"
            )  # The aggregated API server may still have the object.
            return False
        if endpoint is None and not self._will_be_defined(identity):
            self._give_up(step, f"the API server does not serve {identity.kind} in version {text(made, 'apiVersion')}")
            return False
        if endpoint is not None:
            made["apiVersion"] = endpoint.api_version
        step.body = made
        return True

    def _body(self, step: Step) -> JsonObject:
        made = body(step.identity, step.stored, self.context)
        if step.creator is Creator.HISTORY and step.identity.resource == "replicasets":
            # Restore the ReplicaSet with zero replicas, because its Deployment decides which revision runs.
            made["spec"] = {**mapping(made, "spec"), "replicas": 0}
        if step.identity.group_resource == _CLAIMS:
            old = text(step.stored, "spec", "volumeName")
            if name := self.volumes.name_for(old, step.identity.namespace, step.identity.name):
                made["spec"] = {**mapping(made, "spec"), "volumeName": name}
        return made

    def _give_up(self, step: Step, why: str) -> None:
        """Skip an object that cannot be restored. This is normally reported as a failure only if the object is missing."""
        living = self._living.referred(step.reference)
        step.why, step.is_expected, step.is_unseen = why, False, living == {}
        step.problem = why if is_gone(living) else ""

    def _endpoint(self, identity: Identity, made: JsonObject) -> Endpoint | None:
        """Return the API endpoint for creating the object, or None if the API server does not serve a compatible
        version of its type.
        """
        found = self._served.find(text(made, "apiVersion"), identity.kind)
        if found is not None or is_of_kubernetes(identity.group):
            return found
        definition = self._living.referred(definition_of(identity))
        if text(definition, "spec", "conversion", "strategy") == "Webhook":
            return None  # Another version cannot be used, because only the conversion webhook can convert the object.
        return self._served.in_any_version(identity.group, identity.kind)

    def _will_be_defined(self, identity: Identity) -> bool:
        """Check whether the plan includes the CRD of a custom resource, or would do so without `--exclude`."""
        step = self._require(definition_of(identity))
        return (step is not None and step.action is not Action.LEAVE) or self._stays_missing(definition_of(identity))

    def _will_be_aggregated(self, made: JsonObject) -> bool:
        """Check whether the object belongs to an aggregated API whose APIService is missing."""
        reference = api_service_of(text(made, "apiVersion"))
        found = self.stored(reference)
        is_aggregated = found is not None and any(called_services(reference.group, found.json or {}))
        return is_aggregated and is_gone(self._living.referred(reference))

    def _require(self, reference: Reference) -> Step | None:
        """Add a dependency to the plan and return its step. Return None if the dependency is not in the source, is
        excluded, or is restored only when the user specifies it by name, as with a role binding outside the selection.
        """
        if reference not in self._steps and (found := self.stored(reference)) is not None:
            self._consider(found, is_dependency=not self._is_selected(found), is_needed=True)
        return self._steps.get(reference)

    def _is_selected(self, obj: KubernetesObject) -> bool:
        """Check whether a cluster-scoped dependency is also selected in its own right."""
        wanted = self._wanted
        is_in_reach = not obj.identity.namespace and (wanted.namespace is None or bool(wanted.resources))
        return obj.key in wanted.keys or (is_in_reach and wanted.missing_in is None and wanted.selects(obj))

    def _future_volume(self, name: str) -> JsonObject | None:
        if living := self.volumes.with_disk_of(name):
            return living
        found = self._storage.restored_volume(name)
        return self._patcher.preview(found.identity, found.json) if found is not None and found.json else None

    def _settle_addresses(self, step: Step) -> None:
        """Drop the automatically assigned addresses that other Services now use. Mark the step as a conflict if an
        explicitly requested address is in use.
        """
        if self._addresses is None:
            self._addresses = Addresses(self._living.visible_like(step))
        taken = self._addresses.taken(step.stored)
        if not taken:
            return
        step.why = "; ".join(map(str, taken))
        if any(address.is_requested for address in taken):
            step.action = Action.CONFLICT
        else:
            step.body = without(step.body, (address.field for address in taken))
