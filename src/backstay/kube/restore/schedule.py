"""Schedule the writes of individual objects according to their dependencies.

An object is normally written after its dependencies, and an owner after its dependents. Otherwise the owner's
controller would create fresh dependents, such as a Secret with a new password, an empty PVC or a first revision. A
dependent is therefore created without its owner reference, so that it is not garbage-collected, and is linked once the
owner exists:

    create Secret, create PVC, create StatefulSet, link PVC, create Database, link Secret, link StatefulSet
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from backstay.kube.export.creators import Creator
from backstay.kube.export.references import (
    Reference,
    api_service_of,
    called_services,
    definition_of,
    deleted_with,
    needs,
    storage_of,
    uses,
)
from backstay.kube.resources import is_of_kubernetes
from backstay.kube.restore.order import ADMISSION, CUSTOM, rank
from backstay.kube.restore.steps import Action, ObstacleKind, Step
from backstay.kube.safe_access import text

_Priority = tuple[int, ...]
_LINK: _Priority = (0,)
_DEFERRED: _Priority = (ADMISSION - 1,)
_CLAIM = "PersistentVolumeClaim"


class Task(NamedTuple):
    """A unit of work: either writing an object or linking it to its restored owners."""

    step: Step
    is_link: bool = False


class Schedule:
    """The tasks for a set of restore steps, grouped into ordered batches. The tasks in one batch can run concurrently."""

    def __init__(self, steps: Sequence[Step]) -> None:
        self._steps = {step.reference: step for step in steps}
        self._after: dict[Task, set[Task]] = {Task(step): set() for step in steps}
        self._blockers: dict[Task, list[Step]] = {}
        for step in steps:
            self._follow_needs(step)
        # Add ownership constraints second, so that dependencies take precedence if the two would form a cycle.
        for step in steps:
            self._precede_owners(step)
        self._follow_names(steps)
        self.batches = list(self._batches())

    def blockers(self, task: Task) -> Sequence[Step]:
        """Return the steps whose objects must exist before the task can run."""
        return self._blockers.get(task, ())

    def _follow_needs(self, step: Step) -> None:
        required = list(requirements(step))
        others = (*needs(step.identity, step.stored), *uses(step.identity, step.stored))
        parents = deleted_with(step.identity, step.stored) if _is_token(step) else ()
        accounts = (parent for parent in parents if parent.kind == "ServiceAccount")
        for reference in dict.fromkeys((*required, *others, *accounts)):
            if (needed := self._steps.get(reference)) is not None:
                self._order(needed, Task(step), blocks=reference in required or _depends_on(step, needed))

    def _precede_owners(self, step: Step) -> None:
        for owner in self._owners(step):
            is_custom = not is_of_kubernetes(owner.identity.group)
            # Dependents are normally created before their owner, but a webhook whose owner is a built-in type is an
            # exception. Such an owner is often the Deployment or role of the webhook's server. While that server is
            # down, the webhook could reject the request that creates the owner.
            if is_custom or not _intercepts(step):
                self._order(step, Task(owner), blocks=is_custom and step.creator is not Creator.HISTORY)
            if owner.may_be_created and step.action is not Action.OVERWRITE:
                link = Task(step, is_link=True)
                self._after.setdefault(link, set()).update((Task(step), Task(owner)))
                self._blockers.setdefault(link, []).append(owner)

    def _follow_names(self, steps: Sequence[Step]) -> None:
        """Schedule each namespaced custom resource after any cluster-scoped custom resources that are named in its
        spec.

        Otherwise, its Kubernetes operator would find those resources missing and create empty ones.
        """
        custom = [step for step in steps if not is_of_kubernetes(step.identity.group)]
        cluster_wide: dict[str, list[Step]] = {}
        for step in custom:
            if not step.identity.namespace and step.may_be_created:
                cluster_wide.setdefault(step.identity.name, []).append(step)
        for step in custom:
            if not cluster_wide or not step.identity.namespace:
                continue
            for name in set(_strings(step.stored.get("spec"))) & cluster_wide.keys():
                for named in cluster_wide[name]:
                    if self._order(named, Task(step), blocks=False):
                        self._blockers.setdefault(Task(step), []).append(named)

    def _order(self, first: Step, second: Task, *, blocks: bool) -> bool:
        """Order `first` before `second`. Return False if that would create a cycle."""
        seen, waiting = set[Task](), [Task(first)]
        while waiting:
            if (task := waiting.pop()) == second:
                return False
            waiting += self._after[task] - seen
            seen |= self._after[task]
        self._after[second].add(Task(first))
        if blocks and first.may_be_created and second.step.may_be_created:
            self._blockers.setdefault(second, []).append(first)
        return True

    def _batches(self) -> Iterator[list[Task]]:
        """Yield batches in topological order, using Kahn's algorithm. Among the ready tasks, the lowest priority number
        goes first.
        """
        unmet = {task: len(earlier) for task, earlier in self._after.items()}
        followers: dict[Task, list[Task]] = {}
        for task, earlier in self._after.items():
            for other in earlier:
                followers.setdefault(other, []).append(task)
        ready: dict[_Priority, list[Task]] = {}
        released = [task for task, count in unmet.items() if not count]
        while released or ready:
            for task in released:
                ready.setdefault(self._priority(task), []).append(task)
            batch, released = ready.pop(min(ready)), []
            yield batch
            for follower in (follower for task in batch for follower in followers.get(task, ())):
                unmet[follower] -= 1
                released += [] if unmet[follower] else [follower]

    def _priority(self, task: Task) -> _Priority:
        step, own = task.step, rank(task.step.identity)
        if task.is_link:
            return _LINK
        if step.action is Action.DEFER:
            return _DEFERRED
        if own[0] > CUSTOM and not _intercepts(step) and self._has_custom_ancestor(step):
            # Write the dependents of a custom resource early. The custom resource has to wait for them, and it should
            # be restored before the Kubernetes operator that manages it.
            return CUSTOM, *own
        return own

    def _has_custom_ancestor(self, step: Step) -> bool:
        ancestors = [step]
        for child in ancestors:
            ancestors += [owner for owner in self._owners(child) if owner not in ancestors]
        return any(not is_of_kubernetes(owner.identity.group) for owner in ancestors[1:])

    def _owners(self, step: Step) -> list[Step]:
        return [self._steps[reference] for _, reference in step.owners if reference in self._steps]


def requirements(step: Step) -> Iterator[Reference]:
    """Yield the hard dependencies of a step, without which its object cannot be created or would cause API server errors."""
    identity = step.identity
    if identity.namespace:
        yield Reference("", "Namespace", "", identity.namespace)
    yield definition_of(identity)
    if step.action is Action.DEFER:
        yield api_service_of(text(step.body, "apiVersion"))
    yield from called_services(identity.group, step.stored)
    yield from storage_of(identity, step.body)


def _depends_on(step: Step, used: Step) -> bool:
    """Check whether the object in `step` must wait until an object that it uses (`used`) exists.

    A StatefulSet waits for its PVCs, because it would otherwise create empty ones. A pod waits for its ServiceAccount,
    because the pod would otherwise be rejected.

    If a StatefulSet and its PVCs are both being replaced, the StatefulSet does not wait. Otherwise, the old StatefulSet
    would still be running and would recreate the PVCs from its template, which may not match the original volumes.
    """
    obstacles = [each.obstacle.kind for each in (step, used) if each.obstacle is not None]
    if obstacles == [ObstacleKind.FIXED_FIELD, ObstacleKind.NEW_CLAIM]:
        return False
    return (step.identity.kind, used.identity.kind) in (("StatefulSet", _CLAIM), ("Pod", "ServiceAccount"))


def _strings(value: object) -> Iterator[str]:
    if isinstance(value, str):
        yield value
    elif isinstance(value, dict):
        yield from _strings(list(value.values()))
    elif isinstance(value, list):
        for element in value:
            yield from _strings(element)


def _is_token(step: Step) -> bool:
    """Check whether the object is a service account token, which Kubernetes deletes if its ServiceAccount does not exist."""
    return text(step.stored, "type") == "kubernetes.io/service-account-token"


def _intercepts(step: Step) -> bool:
    """Check whether the object intercepts API requests, as admission webhooks, admission policies and APIServices do."""
    return rank(step.identity)[0] == ADMISSION or step.identity.resource == "apiservices"
