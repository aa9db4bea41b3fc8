"""Find the objects that block a restore plan, and the volumes that pending deletions would destroy. This module does
not modify the cluster.

After an incident, controllers may create empty replacements or keep objects in the Terminating state. The `removal`
module removes these objects.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress

from backstay import errors
from backstay.kube.api_server import ApiServer, Endpoint, Served
from backstay.kube.api_server.client import TypeUnavailable
from backstay.kube.disks import loses_data
from backstay.kube.excluded import Excluded
from backstay.kube.export.creators import Creator
from backstay.kube.export.exclusions import is_record
from backstay.kube.export.references import CONTAINERS, Reference, claims_of_replicas, storage_of
from backstay.kube.finalizers import PendingDeletion, cleanup_finalizers, foreign_finalizers, is_terminating
from backstay.kube.helm import release_of
from backstay.kube.quantities import quantity
from backstay.kube.restore.additions import HOLD_DATA
from backstay.kube.restore.live_objects import Living, identity_of
from backstay.kube.restore.service_addresses import Addresses, has_addresses
from backstay.kube.restore.steps import Action, Cause, Obstacle, ObstacleKind, Plan, Step
from backstay.kube.restore.stuck_deletions import runs_on
from backstay.kube.restore.update_review import DRY_RUN, deleted_claims
from backstay.kube.restore.volumes import Volumes, with_policy_retain
from backstay.kube.safe_access import mapping, mappings, text
from backstay.kube.values import Identity, JsonObject

_CLAIM = "PersistentVolumeClaim"
_ROLLED_OUT = ("deployments.apps", "daemonsets.apps", "statefulsets.apps")
_MOST_NAMED = 5


class ObstacleSearch:
    """A search of the live cluster for objects that block a restore."""

    def __init__(
        self, api: ApiServer, served: Served, living: Living, excluded: Excluded, *, is_other_cluster: bool
    ) -> None:
        self._api = api
        self._served = served
        self._living = living
        self._excluded = excluded
        self._is_other_cluster = is_other_cluster

    def find(self, plan: Plan) -> list[Obstacle]:
        """Return the existing objects that block `plan`. If such an object must not be replaced, the reason is stored
        in its step's `remedy`.
        """
        found = [obstacle for step in plan.steps if (obstacle := self._of_step(step, plan))]
        for step in plan.of(Action.CREATE):
            if step.identity.kind in CONTAINERS and is_terminating(step.living):
                found += self._inside(step)
        return list({obstacle.reference: obstacle for obstacle in found}.values())

    def volumes_at_risk(self, plan: Plan, volumes: Volumes) -> dict[Reference, JsonObject]:
        """Return the volumes whose disks would be deleted when the deletion of a PVC in `plan` completes.

        Each volume is returned with its reclaim policy changed to Retain.
        """
        found = {}
        for step in plan.steps:
            if step.identity.kind != _CLAIM or not step.was_missing or step.creator is not Creator.NOBODY:
                continue
            claim = self._living.referred(step.reference) or {}
            for reference in storage_of(step.identity, claim):
                volume = self._living.referred(reference)
                if volume is None and is_terminating(claim) and (stored := volumes.stored(reference.name)):
                    # Only the PersistentVolume object was deleted. The disk is not deleted while the PVC still exists.
                    deletion = {"deletionTimestamp": text(claim, "metadata", "deletionTimestamp"), "finalizers": []}
                    volume = {**stored, "metadata": {**stored["metadata"], **deletion}}
                is_bound = text(volume, "spec", "claimRef", "uid") == text(claim, "metadata", "uid")
                if volume and is_bound and loses_data(volume):
                    found[reference] = with_policy_retain(volume)
        return found

    def volumes_behind(self, obstacles: Sequence[Obstacle]) -> Iterator[str]:
        """Yield the volumes whose disks would be deleted if the blocking objects in `obstacles` were removed.

        A blocking object may be what keeps its namespace in the Terminating state. Removing it lets the deletion
        finish, which deletes all PVCs in the namespace, including those that the user did not select.
        """
        namespaces = {obstacle.identity.namespace for obstacle in obstacles if obstacle.holds_namespace}
        for claim in (claim for namespace in namespaces for claim in self._living.of_kind(_CLAIM, namespace)):
            name = text(claim, "spec", "volumeName")
            if name and loses_data(self._living.referred(Reference("", "PersistentVolume", "", name))):
                yield name

    def _of_step(self, step: Step, plan: Plan) -> Obstacle | None:
        differs = step.action in (Action.CONFLICT, Action.OVERWRITE) and bool(step.living)
        if step.identity.kind == _CLAIM and (differs or step.cause is Cause.IN_USE):
            return self._of_claim(step)
        if step.cause is Cause.IN_USE:
            return self._obstacle(step, ObstacleKind.IN_USE, "it is being deleted but is still in use")
        if step.action is Action.CREATE and is_terminating(step.living) and foreign_finalizers(step.living):
            return self._obstacle(step, ObstacleKind.FINALIZER, _held_by(step.living))
        return self._of_fixed_field(step, plan) if differs and step.needs_deletion else None

    def _of_claim(self, step: Step) -> Obstacle | None:
        old, present = (text(claim, "spec", "volumeName") for claim in (step.body, step.living))
        if old == present and step.cause is Cause.IN_USE:
            return self._obstacle(step, ObstacleKind.IN_USE, "it is being deleted but is still in use")
        if not old or old == present:
            if not step.remedy and (step.needs_deletion or step.cause is Cause.IN_USE):
                step.remedy = (
                    "this PVC is left unchanged; backstay deletes and recreates a PVC only if the replacement can be "
                    "bound to the original volume"
                )
            return None
        if step.action is Action.OVERWRITE and not step.fixed_fields:
            return None  # The PVC is not bound yet, so an update can assign the original volume.
        obstacle = self._obstacle(step, ObstacleKind.NEW_CLAIM, "it is not bound to its original volume")
        obstacle.displaced_volume = present
        self._compare_sizes(obstacle, old)
        with suppress(errors.ApiForbidden, TypeUnavailable):  # Missing permissions are reported by `access_review`.
            pods = self._living.of_kind("Pod", step.identity.namespace)
            obstacle.pods = tuple({"apiVersion": "v1", **pod} for pod in pods if runs_on(pod, step.identity.name))
        return obstacle

    def _compare_sizes(self, claim: Obstacle, old_volume: str) -> None:
        """Check whether a StatefulSet now requests more storage for this PVC than the original volume has, and record
        the result in `claim`.

        The StatefulSet may recreate the PVC before the restore does. The original volume would then be too small, and
        Kubernetes would not bind it even though it is reserved for the PVC.
        """
        volume = self._living.referred(Reference("", "PersistentVolume", "", old_volume))
        capacity = text(volume, "spec", "capacity", "storage")
        endpoint = self._served.find("apps/v1", "StatefulSet")
        if endpoint is None or not capacity:
            return
        with suppress(errors.ApiForbidden, TypeUnavailable):
            for statefulset in self._api.collection(endpoint.path(claim.identity.namespace)):
                identity = identity_of("StatefulSet", endpoint, statefulset)
                size = requested_size(identity, statefulset, claim.reference)
                if (quantity(size) or 0) > (quantity(capacity) or 0) and not is_terminating(statefulset):
                    claim.outgrown_by = Reference.to(identity)
                    claim.size_problem = (
                        f"delete statefulsets.apps/{identity.name} with --cascade=orphan. Its PVC template requests "
                        f"{size}, but the original volume provides only {capacity}. If the StatefulSet recreates the "
                        "PVC, the PVC will not fit the original volume and will get an empty one again"
                    )

    def _of_fixed_field(self, step: Step, plan: Plan) -> Obstacle | None:
        why = _why_fixed(step)
        if reason := self._why_irreplaceable(step):
            step.remedy = f"{why}, and the object is not replaced because {reason}"
            return None
        obstacle = self._obstacle(step, ObstacleKind.FIXED_FIELD, why)
        obstacle.caution = ", and ".join(filter(None, (obstacle.caution, *self._cautions(step, plan))))
        has_other_template = any(field.path.startswith("spec.template") for field in step.fields)
        obstacle.starts_rollout = has_other_template and step.identity.group_resource in _ROLLED_OUT
        return obstacle

    def _cautions(self, step: Step, plan: Plan) -> Iterator[str]:
        """Yield the checks that the user must make before the live object is deleted and recreated.

        Most reasons to confirm an overwrite also apply to recreating an object.
        """
        if step.stops_replicas:
            yield "check that the replicas added since the backup can be stopped safely"
        if step.identity.group_resource == "services" and has_addresses(step.living or {}):
            yield "check that its clients do not depend on its current addresses"
        if self._is_other_cluster:
            yield "check that this cluster no longer needs the object that will be replaced"
        if plan.helm_advice and release_of(step.living):
            yield "check that the old version is compatible with the rest of its Helm release"

    def _why_irreplaceable(self, step: Step) -> str:
        if step.identity.kind in (*HOLD_DATA, "Node"):
            return "data or other objects would be deleted with it"
        if claims := deleted_claims(step, step.body):
            return f"reducing the replica count would cause Kubernetes to delete {', '.join(claims)}"
        endpoint = self._endpoint(step)
        if step.identity.group_resource == "services":
            uid = text(step.living, "metadata", "uid")
            # The error is reported when the replacement is planned.
            with suppress(errors.ApiForbidden, TypeUnavailable):
                others = (obj for obj in self._living.all(endpoint, "Service") if text(obj, "metadata", "uid") != uid)
                if taken := Addresses(others).taken(step.stored):
                    return str(taken[0])
        # The object already exists, but a dry-run create is still useful, because the API server validates the object
        # before it checks for name, address and quota conflicts.
        answer = self._api.call("POST", endpoint.path(step.identity.namespace) + DRY_RUN, step.body)
        is_taken = any(words in answer.message for words in ("already allocated", "exceeded quota"))
        is_accepted = answer.is_success or answer.reason == "AlreadyExists" or is_taken
        return "" if is_accepted else f"it could not be recreated: {answer.message}"

    def _obstacle(self, step: Step, kind: ObstacleKind, why: str) -> Obstacle:
        identity = step.identity
        living = step.living or {}
        path = self._endpoint(step).path(identity.namespace, identity.name)
        obstacle = Obstacle(kind=kind, identity=identity, living=living, path=path, why=why)
        if not is_terminating(living) and (finalizers := cleanup_finalizers(living)):
            obstacle.caution = (
                f"stop the controller for {', '.join(finalizers)}, because it may delete the underlying resources"
            )
        return obstacle

    def _endpoint(self, step: Step) -> Endpoint:
        endpoint = self._living.endpoint(step)
        assert endpoint is not None  # The live object was read from this endpoint.
        return endpoint

    def _inside(self, container: Step) -> Iterator[Obstacle]:
        """Yield the objects whose finalizers block the deletion of a namespace or CRD, including objects that are not
        yet marked for deletion.
        """
        namespace = container.identity.name if container.identity.kind == "Namespace" else ""
        for kind, endpoint in self._types_in(container):
            # Any remaining objects are reported while waiting for the namespace or CRD to be deleted.
            with suppress(errors.ApiForbidden, TypeUnavailable):
                for obj in filter(foreign_finalizers, self._api.collection(endpoint.path(namespace))):
                    identity = identity_of(kind, endpoint, obj)
                    if not self._excluded.has(identity):
                        yield Obstacle(
                            kind=ObstacleKind.FINALIZER,
                            identity=identity,
                            living={"apiVersion": endpoint.api_version, "kind": kind, **obj},
                            path=endpoint.path(identity.namespace, identity.name),
                            why=_held_by(obj),
                            container=container.identity,
                        )

    def _types_in(self, container: Step) -> Iterator[tuple[str, Endpoint]]:
        spec = mapping(container.living, "spec")
        if container.identity.kind != "Namespace":
            kind = text(spec, "names", "kind")
            if endpoint := self._served.in_any_version(text(spec, "group"), kind):
                yield kind, endpoint
            return
        for group in self._served.groups():
            with suppress(errors.ApiForbidden, TypeUnavailable):
                for kind, endpoint in self._served.stored_types(group):
                    if endpoint.namespaced and not is_record(group, endpoint.resource):
                        yield kind, endpoint


def hold_outgrown_claims(obstacles: Sequence[Obstacle]) -> None:
    """Disallow replacing a PVC on its own if its StatefulSet now requests more storage than the original volume has.

    Such a PVC can only be replaced together with the StatefulSet, even if the user has allowed the PVC to be replaced.
    """
    others = {obstacle.reference: obstacle for obstacle in obstacles}
    for claim in obstacles:
        if claim.outgrown_by is None:
            continue
        statefulset = others.get(claim.outgrown_by)
        if statefulset is not None and statefulset.is_allowed:
            continue
        claim.is_allowed = False
        if statefulset is None or not statefulset.is_offered:
            claim.caution = ", and ".join(filter(None, (claim.caution, claim.size_problem)))


def requested_size(identity: Identity, statefulset: JsonObject, claim: Reference) -> str:
    """Return the storage size that a StatefulSet would request for `claim`, or an empty string if the PVC does not
    belong to it.
    """
    if claim not in claims_of_replicas(identity, statefulset):
        return ""
    prefix = claim.name.rpartition("-")[0].removesuffix(f"-{identity.name}")
    templates = mappings(statefulset, "spec", "volumeClaimTemplates")
    template = next(template for template in templates if text(template, "metadata", "name") == prefix)
    return text(template, "spec", "resources", "requests", "storage")


def after_removal(obstacle: Obstacle) -> JsonObject | None:
    """Return a blocking object as the plan should assume it to be after its removal, or None to treat it as deleted.

    A PersistentVolume is treated as still existing, because the plan would otherwise conclude that its disk had been
    deleted.
    """
    if obstacle.identity.kind not in ("PersistentVolume", *CONTAINERS):
        return None
    released = {**obstacle.living, "metadata": {**obstacle.living["metadata"], "finalizers": []}}
    return released if obstacle.identity.kind in CONTAINERS else with_policy_retain(released)


def _why_fixed(step: Step) -> str:
    """Describe the fields that an update cannot change. The API server does not always report which field is immutable."""
    paths = [field.path for field in step.fixed_fields]
    if len(paths) == 1:
        return f"{paths[0]} cannot be changed by an update"
    more = f" and {len(paths) - _MOST_NAMED} more" if len(paths) > _MOST_NAMED else ""
    return f"at least one of these fields cannot be changed by an update: {', '.join(paths[:_MOST_NAMED])}{more}"


def _held_by(obj: JsonObject | None) -> str:
    return str(PendingDeletion(since="", finalizers=foreign_finalizers(obj)))
