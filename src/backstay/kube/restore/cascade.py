"""Cascading deletion: what Kubernetes deletes together with an owner, a namespace, a definition, a Service or an account."""

from collections.abc import Iterable

from backstay.kube.export.references import CONTAINERS, Reference, deleted_with, needs, owners
from backstay.kube.restore.steps import Addition


class Cascade:
    """The dependencies between some objects of the running cluster."""

    def __init__(self, objects: Iterable[Addition]) -> None:
        self._dependents: dict[Reference, list[Addition]] = {}
        for obj in objects:
            containers = (needed for needed in needs(obj.identity, obj.living) if needed.kind in CONTAINERS)
            for parent in (*containers, *deleted_with(obj.identity, obj.living)):
                self._dependents.setdefault(parent, []).append(obj)

    def at_risk(self, deleted: Addition) -> list[Addition]:
        """The objects that go with `deleted`, or would go if their other owners were deleted too."""
        return self._follow([deleted], spares_shared=False)

    def taken(self, deleted: Iterable[Addition]) -> list[Addition]:
        """The other objects that go with all of `deleted`."""
        return self._follow(deleted, spares_shared=True)

    def _follow(self, deleted: Iterable[Addition], *, spares_shared: bool) -> list[Addition]:
        waiting = [obj.reference for obj in deleted]
        gone, found = set(waiting), []
        while waiting:
            parent = waiting.pop()
            for obj in self._dependents.get(parent, ()):
                if obj.reference not in gone and not (spares_shared and _outlives(obj, parent, gone)):
                    gone.add(obj.reference)
                    waiting.append(obj.reference)
                    found.append(obj)
        return found


def _outlives(obj: Addition, parent: Reference, gone: set[Reference]) -> bool:
    """Whether `parent` is an owner of the object, and another owner stays."""
    all_owners = [references for _, references in owners(obj.identity, obj.living)]
    return any(parent in owner for owner in all_owners) and any(map(gone.isdisjoint, all_owners))
