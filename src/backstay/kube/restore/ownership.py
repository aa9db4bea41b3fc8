"""Follow owner references for a restore plan, and plan the relinking of surviving objects to their restored owners."""

from collections.abc import Callable, Iterator, Mapping

from backstay.kube.export import Left
from backstay.kube.export.creators import Creator, controller_of
from backstay.kube.export.references import Reference, owners
from backstay.kube.objects.cluster import Objects
from backstay.kube.resources import is_of_kubernetes
from backstay.kube.restore.conflicts import is_unfinished
from backstay.kube.restore.links import link_patch
from backstay.kube.restore.live_objects import Living
from backstay.kube.restore.selection import Wanted, dependents
from backstay.kube.restore.steps import Action, Step
from backstay.kube.safe_access import text
from backstay.kube.values import Identity, JsonObject, KubernetesObject

_ADOPTED = ("pods", "endpointslices.discovery.k8s.io")
"""Resource types that the built-in controllers adopt by label, so their owner references do not need to be restored."""


class Ownership:
    """The owner references of the objects in one restore plan. `stored` looks up an object in the source."""

    def __init__(
        self,
        objects: Objects,
        living: Living,
        wanted: Wanted,
        *,
        stored: Callable[[Reference], KubernetesObject | None],
        is_undo: bool,
    ) -> None:
        self._objects = objects
        self._living = living
        self._wanted = wanted
        self._stored = stored
        self._is_undo = is_undo

    def owners_of(self, identity: Identity, stored: JsonObject) -> Iterator[tuple[JsonObject, Reference]]:
        """Yield the object's owners that exist in the source.

        When restoring from an undo file, which may not contain the owner, the live cluster is also checked.
        """
        for owner, references in owners(identity, stored):
            for reference in references:
                found, uid = self._stored(reference), text(owner, "uid")
                known = found.json if found is not None else None
                if known is None and self._is_undo:
                    known = self._living.referred(reference)
                if uid and text(known, "metadata", "uid") == uid:
                    yield owner, reference
                    break

    def unfinished_relatives(self, steps: Mapping[Reference, Step]) -> Iterator[KubernetesObject]:
        """Yield the related objects that an interrupted restore left unfinished. These are the owners of the selected
        objects and the other dependents of those owners.
        """
        ancestors: dict[Reference, KubernetesObject] = {}
        waiting = [owner for step in steps.values() if step.was_deleted for _, owner in step.owners]
        while waiting:
            reference = waiting.pop()
            if reference not in ancestors and reference not in steps and (obj := self._stored(reference)):
                ancestors[reference] = obj
                waiting += [owner for _, owner in self.owners_of(obj.identity, obj.json or {})]
        for obj in (*ancestors.values(), *dependents(self._objects, self._wanted, ancestors)):
            if is_unfinished(self._living.present(obj) or {}):
                yield obj

    def workload(self, step: Step) -> Reference | None:
        """Return the workload that controls the pod's replica count, or None for static pods, standalone pods and
        objects that are not pods.
        """
        controller = controller_of(step.stored) if step.identity.group_resource == "pods" else {}
        direct = next((reference for owner, reference in step.owners if owner is controller), None)
        if direct is None or direct.kind == "Node":
            return None
        found = self._stored(direct)
        above = controller_of(found.json if found is not None and direct.kind == "ReplicaSet" else None)
        is_deployed = text(above, "kind") == "Deployment"
        return direct._replace(kind="Deployment", name=text(above, "name")) if is_deployed else direct

    def settle_links(self, step: Step, steps: Mapping[Reference, Step]) -> None:
        """Plan to relink an object that still exists to its owner or PVC, if that owner or PVC is being restored."""
        if step.action not in (Action.KEEP, Action.LEAVE) or step.left is Left.OF_POD:
            return
        is_adopted = step.identity.group_resource in _ADOPTED and step.creator is not Creator.NOBODY
        step.owners = tuple(
            (owner, reference)
            for owner, reference in step.owners
            if (planned := steps.get(reference)) is not None
            and planned.is_expected
            and planned.was_deleted
            and not (is_adopted and is_of_kubernetes(reference.group))
        )
        if step.was_missing or step.problem or not step.living:
            return
        comes = any(steps[reference].action is Action.CREATE for _, reference in step.owners)
        if comes or link_patch(step, step.living, self._living.referred):
            step.action, step.why = Action.FINISH, "it must be relinked to its owner or PVC"
            step.lacks_only_links = step.is_expected = True
            step.workload = None
