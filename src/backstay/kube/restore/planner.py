"""Makes the plan of a restore: compares the chosen objects with the running cluster, and adds missing objects that they need.

A server-side dry run cannot replace this plan: the server answers 404 for every object in a deleted namespace.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Set
from dataclasses import replace

from backstay.kube.api_server import Endpoint, Served
from backstay.kube.export import ExportContext, Left, left_out
from backstay.kube.export.facts import selects_pods, status_is_data
from backstay.kube.export.references import Reference, needs, owners, uses
from backstay.kube.export.strip_by_kind import LAST_APPLIED
from backstay.kube.objects.cluster import Choice, Objects
from backstay.kube.objects.existence import Names
from backstay.kube.resources import is_of_kubernetes
from backstay.kube.restore.conflicts import Verdict, judge
from backstay.kube.restore.live_objects import Living
from backstay.kube.restore.order import rank
from backstay.kube.restore.request_bodies import body
from backstay.kube.restore.selection import Wanted, choose
from backstay.kube.restore.service_addresses import Addresses, without
from backstay.kube.restore.steps import Action, Plan, Step
from backstay.kube.restore.volumes import Volumes
from backstay.kube.safe_access import group_of, is_true, mapping, mappings, text
from backstay.kube.values import Identity, JsonObject, KubernetesObject

_IMPOSSIBLE = (Left.NOT_READ, Left.UNKNOWN, Left.REMOVED)


class Planner:
    """Plans one restore from `objects` into the cluster that `living` and `served` describe."""

    def __init__(
        self,
        objects: Objects,
        living: Living,
        served: Served,
        *,
        overwrite: Set[bytes] = frozenset(),
        is_other_cluster: bool = False,
    ) -> None:
        self._objects = objects
        self._living = living
        self._served = served
        self._overwrite = overwrite
        self._is_other_cluster = is_other_cluster
        self._volumes = Volumes(self._living_volume, self._stored_volume, is_other_cluster=is_other_cluster)
        self.context = ExportContext(
            exists=Names(objects).has,
            has_selector=selects_pods(objects),
            has_volume=self._volumes.is_kept,
            keeps_addresses=not is_other_cluster,
            status_is_data=status_is_data(objects),
            release=served.release,
        )
        self._compared = replace(self.context, keeps_addresses=False)
        self._steps: dict[Reference, Step] = {}
        self._referred: dict[Reference, None] = {}
        """The objects that other objects need, in the order in which they were found."""
        self._adds_used = False
        self._new_deployments: set[Reference] = set()
        self._addresses: Addresses | None = None
        self._ending = {
            obj.identity.name
            for obj in objects.objects(Choice(objects.find("namespaces")))
            if text(obj.json, "metadata", "deletionTimestamp")
        }
        """The namespaces that were being deleted when the source was saved."""

    def plan(self, wanted: Wanted) -> Plan:
        """The steps for the chosen objects, and for what they need."""
        self._adds_used = bool(wanted.keys or wanted.resources)
        for obj in choose(self._objects, wanted):
            self._consider(obj, is_named=obj.key in wanted.keys)
        while self._referred:
            reference, _ = self._referred.popitem()
            if reference not in self._steps and self._living.referred(reference) is None:
                self._from_source(reference)
        self._add_rollouts()
        plan = Plan(sorted(self._steps.values(), key=lambda planned: (rank(planned.identity), planned.identity)))
        for step in plan.of(Action.CREATE):
            volume = text(step.stored, "spec", "volumeName")
            if step.identity.group_resource == "persistentvolumeclaims" and volume:
                plan.volumes[f"{step.identity.namespace}/{step.identity.name}"] = self._volumes.fate(
                    volume, step.identity.namespace, step.identity.name
                )
        note_former_uids(plan.of(Action.CREATE))
        return plan

    def judge(self, step: Step, living: JsonObject) -> Verdict:
        """What to do about an object that somebody created since the plan was made."""
        return judge(step.identity, step.stored, living, self._compared)

    def stored(self, reference: Reference) -> KubernetesObject | None:
        """An object of the source; None if the source does not have it."""
        resource = self._objects.resources.of_kind(reference.group, reference.kind)
        if resource is None or resource.namespaced != bool(reference.namespace):
            return None
        return self._objects.get(resource, reference.name, reference.namespace)

    def _consider(self, obj: KubernetesObject, *, is_named: bool = False) -> None:
        """Add the step for one object."""
        identity, stored = obj.identity, obj.json or {}
        reference = Reference.to(identity)
        if reference in self._steps:
            return
        if self._is_other_cluster and identity.group_resource == "persistentvolumes":
            self._steps[reference] = Step(identity, Action.LEAVE, "its disk belongs to another cluster")
            return
        why = self._left_out(obj)
        if why in _IMPOSSIBLE:
            self._give_up(identity, str(why))
            return
        if why is not None and not is_named:
            self._steps[reference] = Step(identity, Action.LEAVE, str(why))
            return
        made = body(identity, stored, self.context)
        endpoint = self._endpoint(identity, made)
        if endpoint is None and not self._will_be_defined(identity):
            self._give_up(identity, f"the server has no {identity.kind} in version {text(made, 'apiVersion')}")
            return
        living = None
        if endpoint is not None:
            made["apiVersion"] = endpoint.api_version
            living = self._living.find(endpoint, identity.kind, identity.namespace, identity.name)
        verdict = judge(identity, stored, living, self._compared)
        step = Step(identity, verdict.action, verdict.why, fields=verdict.fields)
        self._steps[reference] = step
        self._referred.update(dict.fromkeys(needs(identity, stored)))
        if self._adds_used:
            self._referred.update(dict.fromkeys(uses(identity, stored)))
        if reference.kind == "Deployment" and text(living, "metadata", "uid") != text(stored, "metadata", "uid"):
            self._new_deployments.add(reference)
        if step.action is Action.KEEP:
            return
        step.stored, step.body, step.living = stored, made, living
        step.owners = tuple(self._owners(identity, stored))
        self._referred.update((owner, None) for _, owner in step.owners)
        if identity.group_resource == "persistentvolumeclaims" and (volume := text(made, "spec", "volumeName")):
            self._referred[Reference("", "PersistentVolume", "", volume)] = None
        if step.action is Action.CONFLICT and obj.key in self._overwrite:
            step.action = Action.OVERWRITE
        elif step.action is Action.CREATE and identity.group_resource == "services":
            self._settle_addresses(step)

    def _give_up(self, identity: Identity, why: str) -> None:
        """Leave an object that cannot be restored. That is a problem only if the cluster lacks it."""
        is_missing = self._living.referred(Reference.to(identity)) is None
        self._steps[Reference.to(identity)] = Step(identity, Action.LEAVE, why, problem=why if is_missing else "")

    def _left_out(self, obj: KubernetesObject) -> Left | None:
        if obj.problem is not None and obj.problem.code == "unknown-type":
            return Left.UNKNOWN
        if obj.identity.namespace in self._ending:
            return Left.ENDING
        why = left_out(obj.identity, obj.json, self.context)
        if why is Left.OWNED and obj.identity.group_resource != "pods":
            # The operator of a custom object may be gone, or would create a Secret with another password.
            found = mappings(obj.json, "metadata", "ownerReferences")
            groups = [group_of(text(owner, "apiVersion")) for owner in found if is_true(owner, "controller")]
            if not any(map(is_of_kubernetes, groups)):
                return None
        return why

    def _endpoint(self, identity: Identity, made: JsonObject) -> Endpoint | None:
        """Where the object can be created; None if the server does not have its type in a version that fits."""
        found = self._served.find(text(made, "apiVersion"), identity.kind)
        if found is not None or is_of_kubernetes(identity.group):
            return found
        definition = self._living.referred(
            Reference("apiextensions.k8s.io", "CustomResourceDefinition", "", identity.group_resource)
        )
        if text(definition, "spec", "conversion", "strategy") == "Webhook":
            return None  # only its webhook can convert the object
        return self._served.in_any_version(identity.group, identity.kind)

    def _will_be_defined(self, identity: Identity) -> bool:
        """Whether the restore also creates the definition of a custom object."""
        return not is_of_kubernetes(identity.group) and self._from_source(
            Reference("apiextensions.k8s.io", "CustomResourceDefinition", "", identity.group_resource)
        )

    def _owners(self, identity: Identity, stored: JsonObject) -> Iterable[tuple[JsonObject, Reference]]:
        """The owners that the source contains.

        A StatefulSet does not count as the owner of its claims, so the claims are created first. Otherwise the
        controller of the StatefulSet would create new, empty claims. The controller also sets the owner of the restored claims.
        """
        is_claim = identity.group_resource == "persistentvolumeclaims"
        for owner, references in owners(identity, stored):
            if is_claim and text(owner, "kind") == "StatefulSet":
                continue
            for reference in references:
                found, uid = self.stored(reference), text(owner, "uid")
                if found is not None and uid and text(found.json, "metadata", "uid") == uid:
                    yield owner, reference
                    break

    def _from_source(self, reference: Reference) -> bool:
        """Add an object that another object needs. Returns False if the source lacks it, or if the plan leaves it out."""
        if reference not in self._steps and (found := self.stored(reference)) is not None:
            self._consider(found)
        step = self._steps.get(reference)
        return step is not None and step.action is not Action.LEAVE

    def _add_rollouts(self) -> None:
        """Add the old ReplicaSets of the Deployments that were deleted: `kubectl rollout undo` needs them."""
        resource = self._objects.find("replicasets.apps")
        for namespace in sorted({reference.namespace for reference in self._new_deployments}):
            for found in self._objects.objects(Choice(resource, namespace)):
                owner = next((reference for _, reference in self._owners(found.identity, found.json or {})), None)
                if owner in self._new_deployments and not mapping(found.json, "spec").get("replicas"):
                    self._steps.pop(Reference.to(found.identity), None)
                    self._consider(found, is_named=True)

    def _settle_addresses(self, step: Step) -> None:
        """Drop assigned addresses that other Services have now. If a requested address is taken, the step is a conflict."""
        if self._addresses is None:
            endpoint = self._served.find("v1", "Service")
            self._addresses = Addresses(self._living.all(endpoint, "Service") if endpoint is not None else ())
        taken = self._addresses.taken(step.stored)
        if not taken:
            return
        step.why = "; ".join(map(str, taken))
        if any(address.is_requested for address in taken):
            step.action = Action.CONFLICT
        else:
            step.body = without(step.body, (address.field for address in taken))

    def _stored_volume(self, name: str) -> JsonObject | None:
        found = self.stored(Reference("", "PersistentVolume", "", name))
        return found.json if found is not None else None

    def _living_volume(self, name: str) -> JsonObject | None:
        endpoint = self._served.find("v1", "PersistentVolume")
        return self._living.find(endpoint, "PersistentVolume", "", name) if endpoint is not None else None


# --- former uids ---
#
# Finds restored objects that still name the former uid of another restored object, in an annotation or anywhere else.
#
# The API server gives every object a new uid. The restore writes the new uid into `ownerReferences`. It does not change uids in
# other places, because it does not know what they are used for.


_UID = re.compile(r"(?<![\w-])[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}(?![\w-])")
"""Matches only a whole word: `pvc-` followed by a uid is the name of a volume, which stays valid."""


def note_former_uids(steps: Iterable[Step]) -> None:
    """Set `former_uids` of every object that is created."""
    created = list(steps)
    by_uid: dict[str, Reference] = {
        text(creation.stored, "metadata", "uid"): creation.reference for creation in created
    }
    for step in created:
        metadata = mapping(step.body, "metadata")
        annotations = {name: value for name, value in mapping(metadata, "annotations").items() if name != LAST_APPLIED}
        content = json.dumps({**step.body, "metadata": {**metadata, "annotations": annotations}})
        named = (by_uid.get(match) for match in _UID.findall(content))
        step.former_uids = tuple(dict.fromkeys(uid_key for uid_key in named if uid_key is not None))
