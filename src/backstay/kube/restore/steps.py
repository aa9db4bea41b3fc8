"""The data model of a restore plan. Each object has one step, which records the planned action, the outcome and the reason."""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import NamedTuple

from backstay.kube.compare import FieldChange
from backstay.kube.export import Left
from backstay.kube.export.creators import Creator, controller_of
from backstay.kube.export.references import Reference, claims_of_replicas
from backstay.kube.finalizers import is_gone, without_deletion
from backstay.kube.restore.service_addresses import AddressChange, changed_addresses
from backstay.kube.restore.volumes import Data, Fate
from backstay.kube.safe_access import text
from backstay.kube.values import Identity, JsonObject, KubernetesObject

NOT_RECREATED = "its controller did not create it"
"""The reason that is reported when the restore creates an object itself because its controller did not do so in time."""
_ADDRESS = re.compile(r"clusterIP|[nN]odePort")


class Action(Enum):
    """The action that a restore takes for an object. The values appear in the JSON output."""

    CREATE = "create"
    FINISH = "finish"
    """The object exists but must be completed. This happens if an earlier restore was interrupted, if another client
    recreated the object without some fields, or if the object must be relinked to its owner or PVC.
    """
    OVERWRITE = "overwrite"
    CONFLICT = "conflict"
    """The object is not written, usually because the live object differs from the source or a requested address is in use."""
    KEEP = "keep"
    """The live object already matches the source."""
    LEAVE = "leave"
    """The object is not written, for example because a controller recreates it or it cannot be restored."""
    DEFER = "defer"
    """The object is postponed because the API server cannot currently read objects of its type. After the other writes,
    the restore creates the object if it is missing.
    """

    @property
    def writes(self) -> bool:
        return self in (Action.CREATE, Action.FINISH, Action.OVERWRITE)


class ObjectResult(Enum):
    """The result of verifying an object after a restore. The values appear in the JSON output."""

    RESTORED = "restored"
    PRESENT = "present"
    BY_CONTROLLER = "by-controller"
    """A controller has recreated the object or created a replacement."""
    NOT_NEEDED = "not-needed"
    """The object is missing, and the plan skipped it intentionally."""
    DIFFERENT = "different"
    FAILED = "failed"
    """The object is missing or unhealthy."""
    UNKNOWN = "unknown"
    """The restore skipped the object and could not determine whether it exists."""


class Cause(Enum):
    """The category of a step's failure, which determines the suggested fix."""

    REFUSAL = auto()
    """The API server rejected the object. The step's `problem` is the server's error message."""
    OUTAGE = auto()
    """A request failed but may succeed later. The step's `problem` is the server's error message."""
    DELETION = auto()
    """The live object with the same name is still being deleted."""
    EXCLUSION = auto()
    """The object depends on an object that is missing from the cluster and excluded by the user."""
    SCALE_DOWN = auto()
    """Reducing the replica count would cause the StatefulSet controller to delete PVCs."""
    IN_USE = auto()
    """The live object's deletion cannot complete because another object is using it."""
    OTHER_STEP = auto()
    """The object depends on another object that failed to restore."""


class ObstacleKind(Enum):
    """The reason a live object blocks a restore. The values appear in the JSON output."""

    NEW_CLAIM = "new-claim"
    """The object is a PVC that is not bound to its original volume, which exists or can be restored."""
    FINALIZER = "finalizer"
    """The object's deletion is waiting for a third-party finalizer."""
    IN_USE = "in-use"
    """The object is a terminating PVC, PersistentVolume or VolumeSnapshotContent that Kubernetes keeps while it is in use."""
    FIXED_FIELD = "fixed-field"
    """The object differs from the backup in an immutable field."""


@dataclass(slots=True, kw_only=True, eq=False)
class Obstacle:
    """A live object that must be removed before the restore can complete. `path` is its API path."""

    kind: ObstacleKind
    identity: Identity
    living: JsonObject
    path: str
    why: str
    container: Identity | None = None
    """The namespace or CRD whose deletion this object blocks."""
    pods: tuple[JsonObject, ...] = ()
    """The pods that use the recreated PVC."""
    displaced_volume: str = ""
    starts_rollout: bool = False
    """Whether replacing this workload triggers a rollout because its pod template differs in the source."""
    caution: str = ""
    """A warning about what the user must check before the object is replaced. An object with such a warning is replaced
    only if the user specifies it by name.
    """
    outgrown_by: Reference | None = None
    """The StatefulSet that would recreate this PVC with a size that exceeds the original volume."""
    size_problem: str = ""
    is_allowed: bool = False
    is_gone: bool = False

    @property
    def reference(self) -> Reference:
        return Reference.to(self.identity)

    @property
    def holds_namespace(self) -> bool:
        """Whether the object blocks the deletion of its namespace. If so, the object's dependents are deleted too."""
        return self.container is not None and self.container.kind == "Namespace"

    @property
    def is_offered(self) -> bool:
        """Whether backstay offers to replace this object, both in the interactive prompt and in the command that it suggests."""
        return not (self.is_allowed or self.is_gone or self.caution)

    @property
    def saved(self) -> list[tuple[Identity, JsonObject]]:
        """The objects to save before removal: the blocking object itself and any of its pods that have no controller."""
        pod = self.identity._replace(resource="pods", kind="Pod")
        bare = [(pod._replace(name=text(obj, "metadata", "name")), obj) for obj in self.pods if not controller_of(obj)]
        return [(self.identity, without_deletion(self.living)), *bare]


@dataclass(slots=True, eq=False)
class Step:
    """The restore step for one object. Executing the plan updates `action`, `why`, `fields` and `problem` with the
    actual outcome.
    """

    identity: Identity
    action: Action
    why: str = ""
    stored: JsonObject = field(default_factory=dict)
    """The object from the source with the user's patches applied, or an empty mapping if it cannot be read."""
    unpatched: JsonObject | None = None
    """The object as it was before patching, or None if no patch changed it."""
    patched_fields: tuple[FieldChange, ...] = ()
    body: JsonObject = field(default_factory=dict)
    """The request body to send to the API server, without owner references."""
    owners: tuple[tuple[JsonObject, Reference], ...] = ()
    """The owner references to restore. Each entry pairs the backed-up `ownerReferences` item with a `Reference` that
    identifies the owner.
    """
    former_uids: tuple[Reference, ...] = ()
    """The restored objects whose old UIDs appear in this object. Restoring gives them new UIDs, so these references
    will be stale.
    """
    living: JsonObject | None = None
    fields: tuple[FieldChange, ...] = ()
    fixed_fields: tuple[FieldChange, ...] = ()
    """The differences from the backup that an update cannot revert, such as changes to immutable fields. If the object
    is being overwritten, they are not repeated in `fields`.
    """
    refusal: str = ""
    """The reason the API server would reject the entire update."""
    needs_deletion: bool = False
    """Whether deleting and recreating the object would restore its `fixed_fields`."""
    problem: str = ""
    """The reason the object could not be restored, which is often the API server's error message."""
    cause: Cause | None = None
    is_created: bool = False
    """Whether this restore created the object. Its owner references may not have been added yet."""
    is_done: bool = False
    """Whether the restore has finished writing the object."""
    creator: Creator = Creator.NOBODY
    left: Left | None = None
    """The reason an export would omit the object."""
    is_expected: bool = True
    """Whether the object, or a replacement for it, must exist after the restore."""
    was_missing: bool = False
    workload: Reference | None = None
    """The workload that is expected to recreate this pod: its Deployment, or otherwise its direct controller."""
    lacks_only_links: bool = False
    """Whether the object exists and only needs to be relinked to its owner or PVC (see `links`)."""
    held: str = ""
    """A description of what is blocking the deletion of the live object, and what will happen when the deletion proceeds."""
    is_in_doubt: bool = False
    """Whether the object was changed or added just before the restore point, possibly as part of the same incident."""
    is_later_work: bool = False
    """Whether the conflict was caused by a change unrelated to the incident, such as a later upgrade."""
    is_declined: bool = False
    """Whether the user reviewed this conflict and chose not to overwrite the object."""
    with_old_addresses: JsonObject | None = None
    """The Service as it was backed up, with its original addresses. Set only if the addresses in `stored` have been
    replaced with newer ones that Kubernetes assigned.
    """
    is_named: bool = False
    """Whether the user specified this object by name, as an argument or in an option."""
    is_dependency: bool = False
    """Whether the object is in the plan only as a dependency of another object."""
    is_withheld: bool = False
    """Whether the object is not restored because it could grant access or intercept requests."""
    is_confined: bool = False
    """Whether the restore removed the markers that make this object a default class, or its role aggregation labels.
    They are removed so that the object does not affect objects that the user did not select.
    """
    is_unseen: bool = False
    """Whether the restore could not determine if the object exists in the cluster."""
    is_spared: bool = False
    """Whether a matching patch was skipped because the object already exists."""
    is_validated: bool = False
    """Whether the API server has checked the patched object for unknown fields."""
    adaptation: str = ""
    """A description of how and why the restore deliberately changed the object from its backed-up version."""
    remedy: str = ""
    """Advice on how to restore an object that was skipped or adapted."""
    fate: Fate | None = None
    """What is expected to happen to the data of this PVC or volume snapshot after the restore."""
    prospect: Fate | None = None
    """What happened to the original volume of a PVC that is no longer bound to it."""
    obstacle: Obstacle | None = None
    """The live object with the same name that is removed just before this object is created."""
    volume: str = ""
    """The volume to which the PVC must be bound for its data to be as predicted in `fate`."""
    unretained: str = ""
    """The PersistentVolume or VolumeSnapshotContent (as TYPE/NAME) through which the original cluster could delete this
    object's data. Set only if its backed-up reclaim or deletion policy does not retain the data.
    """

    def leave_out(self, why: str, living: JsonObject | None) -> None:
        """Mark the object as skipped, whether or not it exists in the cluster. `living` is the live object, or an empty
        mapping if the live object cannot be read.
        """
        self.action, self.why, self.is_expected, self.living = Action.LEAVE, why, False, living
        self.was_missing, self.is_unseen = is_gone(living), living == {}

    @property
    def was_deleted(self) -> bool:
        """Whether the backed-up object may have been deleted from the cluster, even if a new object with the same name
        exists now.
        """
        uid = text(self.living, "metadata", "uid")
        return self.was_missing or self.action is Action.DEFER or uid not in ("", text(self.stored, "metadata", "uid"))

    @property
    def is_left_out(self) -> bool:
        """Whether the object is missing and is intentionally not restored."""
        return self.action is Action.LEAVE and self.was_missing and not self.is_expected and not self.problem

    @property
    def is_as_in_source(self) -> bool:
        """Whether the restore wrote the object, and its fields and data match the patched source."""
        return (
            self.is_done
            and self.has_old_data
            and not (self.fields or self.problem or self.adaptation or self.new_addresses)
        )

    @property
    def new_addresses(self) -> list[AddressChange]:
        """The addresses of a Service, Ingress or Gateway that differ from the backup because the object was recreated."""
        if (
            not self.living
            or self.problem
            or text(self.living, "metadata", "uid") == text(self.stored, "metadata", "uid")
        ):
            return []
        return changed_addresses(self.identity, self.with_old_addresses or self.stored, self.living)

    @property
    def has_old_data(self) -> bool:
        """Whether the object will have its original data. This is also true for objects that do not represent stored data."""
        return self.fate is None or self.fate.data is Data.OLD

    @property
    def stops_replicas(self) -> bool:
        """Whether restoring the StatefulSet would remove replicas that have PVCs."""
        return set(claims_of_replicas(self.identity, self.living or {})) > set(
            claims_of_replicas(self.identity, self.body)
        )

    @property
    def is_patched(self) -> bool:
        return self.unpatched is not None

    @property
    def may_be_created(self) -> bool:
        """Whether the restore will create the object, either unconditionally or if it turns out to be missing."""
        return self.action in (Action.CREATE, Action.DEFER)

    @property
    def is_awaited(self) -> bool:
        """Whether a controller is expected to create the object."""
        return self.action is Action.LEAVE and self.creator in (Creator.CONTROLLER, Creator.ONLY_CONTROLLER)

    @property
    def outcome(self) -> ObjectResult:
        """The final result of the step, which is available after verification."""
        if self.problem:
            return ObjectResult.FAILED
        if self.action is Action.CONFLICT or self.lasting_differences or self.is_in_doubt:
            return ObjectResult.DIFFERENT
        if self.is_done:
            return ObjectResult.RESTORED
        if self.was_missing:
            return ObjectResult.BY_CONTROLLER if self.is_expected else ObjectResult.NOT_NEEDED
        return ObjectResult.UNKNOWN if self.is_unseen else ObjectResult.PRESENT

    @property
    def lasting_differences(self) -> list[str]:
        """The fields of a restored object that still differ from the source. The status is ignored, as are address
        changes that were already reported.
        """
        is_readdressed = self.identity.group_resource == "services" and bool(self.why)
        paths = [change.path for change in self.fields if self.is_done and not change.path.startswith("status")]
        return [path for path in paths if not (is_readdressed and _ADDRESS.search(path))]

    @property
    def reference(self) -> Reference:
        return Reference.to(self.identity)


@dataclass(slots=True, kw_only=True)
class Addition:
    """A live object, normally one that is selected but is not in the source. `path` is its API path."""

    identity: Identity
    living: JsonObject
    path: str
    is_pruned: bool = False
    """Whether the plan deletes the object."""
    is_dependent: bool = False
    """Whether Kubernetes deletes the object along with another pruned object."""
    is_gone: bool = False
    why: str = ""
    """The reason `--prune` did not delete the object."""

    @property
    def reference(self) -> Reference:
        return Reference.to(self.identity)


class Lack(NamedTuple):
    """A dependency that the restored object `user` needs but that will still be missing."""

    reference: Reference
    user: Reference
    why: str
    remedy: str
    is_revoked: bool = False
    """Whether the missing dependency is a role binding that the restore skips on purpose.

    The binding is among the selected objects and grants permissions to a restored workload's ServiceAccount, but it had
    already been deleted before the incident.
    """


class OtherLosses(NamedTuple):
    """The missing objects outside the selection, and the command that restores them."""

    objects: list[KubernetesObject]
    command: str
    is_same_accident: bool
    """Whether the objects were deleted in the same incident. False if the history does not show when they were deleted."""
    withheld: list[tuple[Identity, str]]
    """The objects that `command` does not restore because they could grant access or intercept requests. Each is paired
    with a separate command that restores it.
    """


@dataclass(slots=True)
class Plan:
    """A restore plan, with its steps sorted by resource type in write order."""

    steps: list[Step]
    obstacles: list[Obstacle] = field(default_factory=list)
    retained: list[str] = field(default_factory=list)
    """The volumes whose reclaim policy is set to Retain before the restore, because their PVCs are being deleted."""
    ending_namespaces: list[str] = field(default_factory=list)
    """The namespaces that must finish terminating before they can be restored."""
    next_command: str = ""
    """The suggested command that repeats the restore and replaces the blocking objects."""
    outside: list[Step] = field(default_factory=list)
    """The steps for related objects outside the selection, such as objects that were lost in the same incident and that
    selected objects refer to.
    """
    unrelated: list[KubernetesObject] = field(default_factory=list)
    """The objects deleted at about the same time that neither the plan nor `whole_command` restores. Most are unrelated
    to the selection.
    """
    whole_command: str = ""
    """The command that restores the selection together with the related objects in `outside`."""
    is_chosen: bool = False
    """Whether the user reviewed and chose this plan interactively."""
    lacks: list[Lack] = field(default_factory=list)
    other_losses: OtherLosses | None = None
    why_unsearched: str = ""
    """The reason the search for `other_losses` failed."""
    takes_over_disks: bool = False
    """Whether the restore makes this cluster take over disks that were used by another cluster."""
    added: list[Addition] = field(default_factory=list)
    unlisted: list[str] = field(default_factory=list)
    """The resource types that could not be listed when searching for objects added since the backup."""
    unknown_dependents: list[str] = field(default_factory=list)
    """The resource types that could not be listed when searching for the dependents of pruned objects."""
    helm_advice: list[str] = field(default_factory=list)
    """Advice for each Helm release that the plan does not roll back."""
    warnings: list[str] = field(default_factory=list)
    """Warnings for the user, such as objects that are missing from the source or the selection."""

    def of(self, *actions: Action) -> Iterator[Step]:
        """Yield the steps that have one of the given actions."""
        return (step for step in self.steps if step.action in actions)

    @property
    def writing(self) -> list[Step]:
        """The steps that write to the cluster."""
        return [step for step in self.steps if step.action.writes]

    @property
    def attempted(self) -> list[Step]:
        """The steps that write to the cluster, including deferred steps that may do so."""
        return [step for step in self.steps if step.action.writes or step.action is Action.DEFER]

    @property
    def revoked_bindings(self) -> list[Lack]:
        """The role bindings that a restored workload may need, but that are not restored because they were deleted
        before the incident.
        """
        return [lack for lack in self.lacks if lack.is_revoked]

    @property
    def is_complete(self) -> bool:
        """Whether the plan has no known failures or unresolved differences."""
        return (
            self.added == self.pruned
            and not self.revoked_bindings
            and self.obstacles == self.removed
            and not any(
                step.problem
                or step.held
                or step.is_in_doubt
                or step.fixed_fields
                or step.action in (Action.CONFLICT, Action.DEFER)
                for step in self.steps
            )
        )

    @property
    def unretained(self) -> list[str]:
        """The PersistentVolumes and VolumeSnapshotContents whose data this cluster takes over, but which the original
        cluster could still delete because their policy there is not Retain.
        """
        taking = (step for step in self.steps if step.action is not Action.LEAVE)
        return sorted({step.unretained for step in taking} - {""})

    @property
    def pruned(self) -> list[Addition]:
        """The added objects that the plan deletes."""
        return [addition for addition in self.added if addition.is_pruned]

    @property
    def removed(self) -> list[Obstacle]:
        """The objects that stand in the way of the restore and that the user has allowed it to remove."""
        return [obstacle for obstacle in self.obstacles if obstacle.is_allowed]

    @property
    def changes_cluster(self) -> bool:
        return bool(self.attempted or self.pruned or self.removed or self.retained)

    @property
    def replaced(self) -> list[tuple[Identity, JsonObject]]:
        """The live objects that the plan overwrites or deletes."""
        overwritten = [(step.identity, step.living or {}) for step in self.of(Action.OVERWRITE)]
        pruned = [(addition.identity, addition.living) for addition in self.pruned]
        return overwritten + pruned + [saved for obstacle in self.removed for saved in obstacle.saved]
