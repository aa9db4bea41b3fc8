"""Handle pending deletions before a restore starts writing: retain the affected volumes, then complete the deletions or
wait for them.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress

from backstay import errors
from backstay.errors.suggest import Command, advice
from backstay.kube.api_server import ApiServer, Served
from backstay.kube.api_server.client import ONLY_METADATA, TypeUnavailable
from backstay.kube.export.exclusions import is_record
from backstay.kube.export.references import CONTAINERS
from backstay.kube.finalizers import foreign_finalizers
from backstay.kube.restore.backends import Backend, failed_backend
from backstay.kube.restore.blocked_steps import hold_back_for_finalizers
from backstay.kube.restore.remedies import by_replacing, name_of
from backstay.kube.restore.removal import Remover
from backstay.kube.restore.steps import Action, Obstacle, ObstacleKind, Plan
from backstay.kube.restore.terminating_namespaces import wait_until_gone
from backstay.kube.restore.volume_writes import reserve_volume, retain_volume
from backstay.kube.restore.write_failures import WriteFailure
from backstay.kube.safe_access import mappings, text

_MOST_NAMED = 5


def retain_volumes(api: ApiServer, names: Iterable[str], again: Command) -> None:
    """Set the reclaim policy of the given volumes to Retain.

    All volumes are attempted. Raise `RestoreIncomplete` if any of them fails, because the plan relies on its data.
    """
    if failures := list(_retain_each(api, names)):
        raise errors.RestoreIncomplete(
            "no objects were restored, because backstay could not ensure that a volume would be retained when its "
            "PVC is deleted",
            why="\n".join(failures[:_MOST_NAMED]),
            next_step=advice("restore what remains with `{}`", again),
        )


def end_deletions(api: ApiServer, served: Served, plan: Plan, *, wait_seconds: float, finalizer_seconds: float) -> None:
    """Remove the finalizers that the user allowed to be removed, and wait for the remaining deletions.

    Raise `RestoreIncomplete` if a finalizer cannot be removed, or `NamespaceEnding` if a namespace is still being
    deleted.
    """
    held = [obstacle for obstacle in plan.obstacles if obstacle.kind is ObstacleKind.FINALIZER]
    if held or plan.ending_namespaces:
        _reserve_volumes(api, plan)
    allowed = [obstacle for obstacle in held if obstacle.is_allowed]
    owners = _with_dependents(api, served, allowed)
    for obstacle in allowed:
        _release(api, obstacle, has_dependents=obstacle in owners)
    staying = Remover(api).await_controllers(held, finalizer_seconds)
    for name in plan.ending_namespaces:
        if inside := [one for one in staying if (one.identity.namespace or one.identity.name) == name]:
            names = (
                f"{name_of(one.identity)} ({', '.join(foreign_finalizers(one.living))})" for one in inside[:_MOST_NAMED]
            )
            raise errors.NamespaceEnding(
                f"the namespace {name} is still being deleted",
                why=f"these objects are blocked by finalizers: {', '.join(names)}",
                next_step=by_replacing(plan),
            )
        wait_until_gone(api, served, name, wait_seconds)
    if staying:
        hold_back_for_finalizers(plan, staying)


def _reserve_volumes(api: ApiServer, plan: Plan) -> None:
    """Reserve the original volumes for the missing PVCs, in case a controller creates the PVCs while the restore is waiting."""
    for step in plan.of(Action.CREATE, Action.FINISH):
        volume = text(step.body, "spec", "volumeName")
        if volume and step.identity.kind == "PersistentVolumeClaim" and step.obstacle is None:
            # Ignore errors for now. When the PVC is written, the volume is reserved again and any error is reported.
            with suppress(WriteFailure, TypeUnavailable):
                reserve_volume(api, volume, step.identity)


def _retain_each(api: ApiServer, names: Iterable[str]) -> Iterator[str]:
    for name in names:
        try:
            if not retain_volume(api, name):
                yield f"{name}: the deletion of its disk was requested after the restore was planned"
        except (WriteFailure, TypeUnavailable) as failure:
            yield f"{name}: {failure}"


def _with_dependents(api: ApiServer, served: Served, obstacles: Sequence[Obstacle]) -> list[Obstacle]:
    """Return the blocking objects that may own other objects, which Kubernetes could garbage-collect when their owner
    is deleted.

    If a resource type cannot be listed, every object that was to be checked is assumed to have dependents.
    """
    candidates = [one for one in obstacles if not one.holds_namespace and one.identity.kind not in CONTAINERS]
    if not candidates:
        return []
    namespaces = {one.identity.namespace for one in candidates}
    try:
        uids = set(_owner_uids(api, served, namespaces.pop() if len(namespaces) == 1 else ""))
    except errors.ApiForbidden, TypeUnavailable:
        return candidates
    return [one for one in candidates if text(one.living, "metadata", "uid") in uids]


def _owner_uids(api: ApiServer, served: Served, namespace: str) -> Iterator[str]:
    for endpoint in (endpoint for group in served.groups() for _, endpoint in served.stored_types(group)):
        if (endpoint.namespaced or not namespace) and not is_record(endpoint.group, endpoint.resource):
            for obj in api.collection(endpoint.path(namespace), accept=ONLY_METADATA):
                yield from (text(owner, "uid") for owner in mappings(obj, "metadata", "ownerReferences"))


def _release(api: ApiServer, obstacle: Obstacle, *, has_dependents: bool) -> None:
    try:
        Remover(api).release(obstacle, has_dependents=has_dependents)
    except (WriteFailure, TypeUnavailable) as failure:
        text = failure.why if isinstance(failure, TypeUnavailable) else str(failure)
        backend = failed_backend(api, text)
        raise errors.RestoreIncomplete(
            f"the finalizer on {obstacle.reference} cannot be removed",
            why=text,
            next_step=_without(backend) if backend is not None else "",
        ) from failure


def _without(backend: Backend) -> str:
    """Return advice on how to continue when a webhook is unreachable.

    The advice is not to start the webhook's backend, because that is often the controller that handles the finalizer,
    and it would then run its cleanup and delete resources.
    """
    return advice(
        "{} is not responding. Do not start its backend, because the backend might then run the finalizer's cleanup "
        "and delete resources. Instead, {}. Then rerun the command",
        backend.title,
        backend.last_resort,
    )
