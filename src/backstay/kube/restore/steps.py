"""The plan of a restore: one step for each object, with what will happen, what happened, and why."""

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
"""The `why` of an object that the restore creates after waiting for a controller in vain."""
_ADDRESS = re.compile(r"clusterIP|[nN]odePort")


class Action(Enum):
    """What happens to an object. The values are part of the JSON output."""

    CREATE = "create"
    FINISH = "finish"
    """The object exists, but lacks parts: an earlier run was interrupted, or somebody created it again without them."""
    OVERWRITE = "overwrite"
    CONFLICT = "conflict"
    """The cluster has a different object of this name, or an address is taken. Nothing is written."""
    KEEP = "keep"
    """The cluster has the object as it is in the source."""
    LEAVE = "leave"
    """The object is not written: a controller takes care of it, nobody needs it, or it cannot be restored."""
    DEFER = "defer"
    """The server cannot read the object's type now. After the other writes, the object is created if it is missing."""

    @property
    def writes(self) -> bool:
        return self in (Action.CREATE, Action.FINISH, Action.OVERWRITE)


class ObjectResult(Enum):
    """What the verification has seen of an object. The values are part of the JSON output."""

    RESTORED = "restored"
    PRESENT = "present"
    BY_CONTROLLER = "by-controller"
    """A controller has created the object again, or a successor."""
    NOT_NEEDED = "not-needed"
    """The object is missing, and the plan has left it out."""
    DIFFERENT = "different"
    FAILED = "failed"
    """The object is missing, or does not work."""
    UNKNOWN = "unknown"
    """The restore does not need the object, and could not read whether the cluster has it."""


class Cause(Enum):
    """The kind of a step's problem, which decides the advice."""

    REFUSAL = auto()
    """The API server has rejected the object. The problem is the server's message."""
    OUTAGE = auto()
    """A request has failed, and may succeed later. The problem is the server's message."""
    DELETION = auto()
    """The cluster's object of this name is still being deleted."""
    EXCLUSION = auto()
    """The object needs one that the cluster lacks and the user has excluded."""
    SCALE_DOWN = auto()
    """With fewer replicas, the StatefulSet's controller would delete claims."""
    IN_USE = auto()
    """The deletion of the cluster's object cannot end, because another object uses it."""
    OTHER_STEP = auto()
    """The object waits for another one, which has a problem."""


class ObstacleKind(Enum):
    """Why an object of the cluster is in the way. The values are part of the JSON output."""

    NEW_CLAIM = "new-claim"
    """It is a claim without the old volume, which still exists."""
    FINALIZER = "finalizer"
    """Its deletion waits for another program."""
    IN_USE = "in-use"
    """It is a deleted claim, volume or snapshot content, which Kubernetes keeps as long as it is used."""
    FIXED_FIELD = "fixed-field"
    """It differs in a field that no update can change."""


@dataclass(slots=True, kw_only=True, eq=False)
class Obstacle:
    """An object that the cluster has at `path`, and that must go before the restore can finish."""

    kind: ObstacleKind
    identity: Identity
    living: JsonObject
    path: str
    why: str
    container: Identity | None = None
    """The namespace or the definition whose deletion it holds up."""
    pods: tuple[JsonObject, ...] = ()
    """The Pods that run on a new claim."""
    displaced_volume: str = ""
    starts_rollout: bool = False
    """Whether it is a workload whose Pods have another template in the source."""
    caution: str = ""
    """What a person must check first. Such an object is replaced only if the user types its name."""
    outgrown_by: Reference | None = None
    """The StatefulSet that would create a claim which is too large for the old volume, as soon as this one is gone."""
    size_problem: str = ""
    is_allowed: bool = False
    is_gone: bool = False

    @property
    def reference(self) -> Reference:
        return Reference.to(self.identity)

    @property
    def holds_namespace(self) -> bool:
        """Whether it goes with its namespace, like all its dependents."""
        return self.container is not None and self.container.kind == "Namespace"

    @property
    def is_offered(self) -> bool:
        """Whether the question on a terminal, and the printed command, would allow it."""
        return not (self.is_allowed or self.is_gone or self.caution)

    @property
    def saved(self) -> list[tuple[Identity, JsonObject]]:
        """What goes with it, and no controller creates again."""
        pod = self.identity._replace(resource="pods", kind="Pod")
        bare = [(pod._replace(name=text(obj, "metadata", "name")), obj) for obj in self.pods if not controller_of(obj)]
        return [(self.identity, without_deletion(self.living)), *bare]


@dataclass(slots=True, eq=False)
class Step:
    """One object of the source. A run changes `action`, `why`, `fields` and `problem` to what has happened."""

    identity: Identity
    action: Action
    why: str = ""
    stored: JsonObject = field(default_factory=dict)
    """The object in the source, with the user's patches; empty if it cannot be read."""
    unpatched: JsonObject | None = None
    """The object in the source, if a patch has changed it."""
    patched_fields: tuple[FieldChange, ...] = ()
    body: JsonObject = field(default_factory=dict)
    """The object as the server gets it, without owners."""
    owners: tuple[tuple[JsonObject, Reference], ...] = ()
    """Each owner reference that the object must get, as in the source, and the object that it refers to."""
    former_uids: tuple[Reference, ...] = ()
    """The restored objects whose former uids this object still contains."""
    living: JsonObject | None = None
    fields: tuple[FieldChange, ...] = ()
    fixed_fields: tuple[FieldChange, ...] = ()
    """The differences that no update takes back. In an overwrite, `fields` has only the others."""
    refusal: str = ""
    """Why the server would refuse the whole update."""
    needs_deletion: bool = False
    """Whether a new object would get the `fixed_fields` of the source."""
    problem: str = ""
    """Why the cluster does not get the object, often in the server's words."""
    cause: Cause | None = None
    is_created: bool = False
    """Whether this run has created the object, which may still lack its owners."""
    is_done: bool = False
    """Whether the restore has written all of the object."""
    creator: Creator = Creator.NOBODY
    left: Left | None = None
    """Why an export would leave the object out."""
    is_expected: bool = True
    """Whether the cluster must have the object, or a successor, in the end."""
    was_missing: bool = False
    workload: Reference | None = None
    """For a Pod that is left to its controller: the Deployment, or the controller itself."""
    lacks_only_links: bool = False
    """Whether the object exists, and only has to be connected with its owner or its claim (`links`)."""
    held: str = ""
    """What delays the deletion of the cluster's object of this name, and what happens when the deletion goes on."""
    is_in_doubt: bool = False
    """Whether somebody changed or added the object just before the state of the source, perhaps in the same accident."""
    is_later_work: bool = False
    """Whether it is a conflict that the accident does not explain, such as an upgrade since."""
    is_declined: bool = False
    """Whether a person has seen this conflict, and has chosen to leave it."""
    with_old_addresses: JsonObject | None = None
    """The Service in the source, if `stored` has taken over the addresses that Kubernetes has assigned since."""
    is_named: bool = False
    """Whether the user has named this very object, as an argument or with --overwrite."""
    is_dependency: bool = False
    """Whether the object is in the plan only because another one needs it."""
    is_withheld: bool = False
    """Whether the object is not restored because it could grant access or intercept requests."""
    is_confined: bool = False
    """Whether it has lost the marks by which it would act on objects outside the selection."""
    is_unseen: bool = False
    """Whether it is unknown if the cluster has the object."""
    is_spared: bool = False
    """Whether a patch fits the object, and is not applied because the object exists."""
    is_validated: bool = False
    """Whether the server has checked the patched object for unknown fields."""
    adaptation: str = ""
    """How the restore itself makes the object differ from the source, and why."""
    remedy: str = ""
    """The way to get an object that is left out or adapted."""
    fate: Fate | None = None
    """What happens to the data of a claim or a snapshot."""
    prospect: Fate | None = None
    """For a claim that has another volume now: what has become of its old one."""
    obstacle: Obstacle | None = None
    """The object of this name that is removed just before this one is created."""
    volume: str = ""
    """The volume to which a claim must be bound in the end, for its `fate` to be true."""
    unretained: str = ""
    """The other cluster's volume or content, as TYPE/NAME, whose policy in the source deletes the data that this object gets."""

    def leave_out(self, why: str, living: JsonObject | None) -> None:
        """Do not write the object, whether the cluster has it or not. `living` is empty if it cannot be read."""
        self.action, self.why, self.is_expected, self.living = Action.LEAVE, why, False, living
        self.was_missing, self.is_unseen = is_gone(living), living == {}

    @property
    def was_deleted(self) -> bool:
        """Whether the object of the source may have been deleted, also if the cluster has another one of its name by now."""
        uid = text(self.living, "metadata", "uid")
        return self.was_missing or self.action is Action.DEFER or uid not in ("", text(self.stored, "metadata", "uid"))

    @property
    def is_left_out(self) -> bool:
        """Whether the object stays missing on purpose."""
        return self.action is Action.LEAVE and self.was_missing and not self.is_expected and not self.problem

    @property
    def is_as_in_source(self) -> bool:
        """Whether the restore has written the object, and neither its fields nor its data differ from the patched source."""
        return (
            self.is_done
            and self.has_old_data
            and not (self.fields or self.problem or self.adaptation or self.new_addresses)
        )

    @property
    def new_addresses(self) -> list[AddressChange]:
        """The addresses of the source that an object has lost, because it was created again."""
        if (
            not self.living
            or self.problem
            or text(self.living, "metadata", "uid") == text(self.stored, "metadata", "uid")
        ):
            return []
        return changed_addresses(self.identity, self.with_old_addresses or self.stored, self.living)

    @property
    def has_old_data(self) -> bool:
        """Whether the object has its old data in the end, or stands for none."""
        return self.fate is None or self.fate.data is Data.OLD

    @property
    def stops_replicas(self) -> bool:
        """Whether the cluster's StatefulSet has replicas with claims that the one of the source does not have."""
        return set(claims_of_replicas(self.identity, self.living or {})) > set(
            claims_of_replicas(self.identity, self.body)
        )

    @property
    def is_patched(self) -> bool:
        return self.unpatched is not None

    @property
    def may_be_created(self) -> bool:
        """Whether the restore creates the object, or will do so if it turns out to be missing."""
        return self.action in (Action.CREATE, Action.DEFER)

    @property
    def is_awaited(self) -> bool:
        """Whether a controller is expected to create the object."""
        return self.action is Action.LEAVE and self.creator in (Creator.CONTROLLER, Creator.ONLY_CONTROLLER)

    @property
    def outcome(self) -> ObjectResult:
        """The result, after the verification."""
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
        """The fields of a written object that differ from the source, without its status and the announced new addresses."""
        is_readdressed = self.identity.group_resource == "services" and bool(self.why)
        paths = [change.path for change in self.fields if self.is_done and not change.path.startswith("status")]
        return [path for path in paths if not (is_readdressed and _ADDRESS.search(path))]

    @property
    def reference(self) -> Reference:
        return Reference.to(self.identity)


@dataclass(slots=True, kw_only=True)
class Addition:
    """An object of the selection that the cluster has at `path`, and the source lacks."""

    identity: Identity
    living: JsonObject
    path: str
    is_pruned: bool = False
    """Whether the plan deletes it."""
    is_dependent: bool = False
    """Whether Kubernetes deletes it together with another pruned object."""
    is_gone: bool = False
    why: str = ""
    """Why --prune leaves it."""

    @property
    def reference(self) -> Reference:
        return Reference.to(self.identity)


class Lack(NamedTuple):
    """An object that the restored `user` needs, and will not have."""

    reference: Reference
    user: Reference
    why: str
    remedy: str
    is_revoked: bool = False
    """Whether it is a withheld binding of the selection for the ServiceAccount of a restored workload."""


class OtherLosses(NamedTuple):
    """Missing objects outside the selection, and the command that restores them."""

    objects: list[KubernetesObject]
    command: str
    is_same_accident: bool
    """False if no history tells when they were deleted."""
    withheld: list[tuple[Identity, str]]
    """The `objects` that `command` omits because they could grant access or intercept requests, each with its own command."""


@dataclass(slots=True)
class Plan:
    """All steps, in the order of their types."""

    steps: list[Step]
    obstacles: list[Obstacle] = field(default_factory=list)
    retained: list[str] = field(default_factory=list)
    """The volumes that get the policy Retain first, because their claims are being deleted."""
    ending_namespaces: list[str] = field(default_factory=list)
    """The namespaces whose deletion must end before they can be restored."""
    next_command: str = ""
    """Repeats the restore, and replaces what is in its way."""
    outside: list[Step] = field(default_factory=list)
    """The objects of the same incident that selected objects refer to. They are steps of the whole plan."""
    unrelated: list[KubernetesObject] = field(default_factory=list)
    """The objects that were deleted at about the same time, but that no selected object needs, owns or refers to."""
    whole_command: str = ""
    """Restores the selection together with the objects `outside` of it."""
    is_chosen: bool = False
    """Whether a person at a terminal has seen this plan, and has chosen it."""
    lacks: list[Lack] = field(default_factory=list)
    other_losses: OtherLosses | None = None
    why_unsearched: str = ""
    """Why the `other_losses` are unknown."""
    takes_over_disks: bool = False
    """Whether this cluster gets disks that another cluster has used."""
    added: list[Addition] = field(default_factory=list)
    unlisted: list[str] = field(default_factory=list)
    """The types that could not be searched for added objects."""
    unknown_dependents: list[str] = field(default_factory=list)
    """The types that could not be searched for objects that Kubernetes deletes together with the pruned ones."""
    helm_advice: list[str] = field(default_factory=list)
    """What to do about each Helm release that the plan does not take back."""
    warnings: list[str] = field(default_factory=list)
    """What the source or the selection lacks."""

    def of(self, *actions: Action) -> Iterator[Step]:
        """The steps with one of these actions."""
        return (step for step in self.steps if step.action in actions)

    @property
    def writing(self) -> list[Step]:
        """The steps that change the cluster."""
        return [step for step in self.steps if step.action.writes]

    @property
    def attempted(self) -> list[Step]:
        """The steps that change the cluster, or may do so."""
        return [step for step in self.steps if step.action.writes or step.action is Action.DEFER]

    @property
    def revoked_bindings(self) -> list[Lack]:
        """The withheld bindings without which a restored workload may not work."""
        return [lack for lack in self.lacks if lack.is_revoked]

    @property
    def is_complete(self) -> bool:
        """Whether the plan is known to make the selection equal to the source."""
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
        """The volumes and contents by which the other cluster would delete data that this one takes over."""
        taking = (step for step in self.steps if step.action is not Action.LEAVE)
        return sorted({step.unretained for step in taking} - {""})

    @property
    def pruned(self) -> list[Addition]:
        """The objects that are deleted."""
        return [addition for addition in self.added if addition.is_pruned]

    @property
    def removed(self) -> list[Obstacle]:
        """The obstacles that may be removed."""
        return [obstacle for obstacle in self.obstacles if obstacle.is_allowed]

    @property
    def changes_cluster(self) -> bool:
        return bool(self.attempted or self.pruned or self.removed or self.retained)

    @property
    def replaced(self) -> list[tuple[Identity, JsonObject]]:
        """The objects of the cluster that are overwritten or deleted."""
        overwritten = [(step.identity, step.living or {}) for step in self.of(Action.OVERWRITE)]
        pruned = [(addition.identity, addition.living) for addition in self.pruned]
        return overwritten + pruned + [saved for obstacle in self.removed for saved in obstacle.saved]
