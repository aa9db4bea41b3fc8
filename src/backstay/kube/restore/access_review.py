"""Ask the API server whether the user has the main permissions that the restore plan needs, before any changes are made."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from backstay import errors
from backstay.kube.api_server import ApiServer
from backstay.kube.restore.steps import Action, ObstacleKind, Plan

_REVIEWS = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"
_VERBS = {Action.CREATE: ("create", "patch"), Action.FINISH: ("patch",), Action.OVERWRITE: ("update", "patch")}
_THREADS = 8
_MOST_NAMED = 5


class Right(NamedTuple):
    """An RBAC permission: a verb on a resource, in one namespace or cluster-wide."""

    verb: str
    group: str
    resource: str
    namespace: str

    def __str__(self) -> str:
        name = f"{self.resource}.{self.group}" if self.group else self.resource
        return f"{self.verb} {name}" + (f" in {self.namespace}" if self.namespace else "")


def require_rights(api: ApiServer, plan: Plan) -> None:
    """Raise `ApiForbidden` if the user is missing a permission that the plan needs.

    A permission is assumed to be granted if its review gets an HTTP error.
    """
    needed: dict[Right, list[Right]] = {}
    for right in sorted(set(_needed(plan))):
        needed.setdefault(right._replace(namespace=""), []).append(right)
    with ThreadPoolExecutor(_THREADS) as pool:
        missing = [
            request for found in pool.map(lambda request: _missing(api, *request), needed.items()) for request in found
        ]
    if missing:
        named = ", ".join(map(str, missing[:_MOST_NAMED]))
        more = f" and {len(missing) - _MOST_NAMED} more" if len(missing) > _MOST_NAMED else ""
        raise errors.ApiForbidden(
            "you do not have the permissions that this restore requires, so no changes were made",
            where=f"context {api.access.context}",
            why=f"you are not allowed to {named}{more}",
        )


def _missing(api: ApiServer, everywhere: Right, rights: list[Right]) -> list[Right]:
    """Return the permissions in `rights` that the user does not have. The cluster-wide permission (`everywhere`) is
    checked first, because it includes all of the others.
    """
    if _is_allowed(api, everywhere):
        return []
    return [right for right in rights if right == everywhere or not _is_allowed(api, right)]


def _needed(plan: Plan) -> Iterator[Right]:
    for identity in (addition.identity for addition in plan.pruned if not addition.is_dependent):
        yield Right("delete", identity.group, identity.resource, identity.namespace)
    for obstacle in plan.removed:
        identity = obstacle.identity
        yield from (Right(verb, identity.group, identity.resource, identity.namespace) for verb in ("delete", "patch"))
        if obstacle.kind is ObstacleKind.NEW_CLAIM:
            yield from (Right(verb, "", "pods", identity.namespace) for verb in ("list", "delete"))
    if plan.retained or any(obstacle.identity.kind == "PersistentVolumeClaim" for obstacle in plan.removed):
        yield Right("patch", "", "persistentvolumes", "")
    for step in plan.writing:
        identity = step.identity
        for verb in _VERBS[step.action]:
            yield Right(verb, identity.group, identity.resource, identity.namespace)


def _is_allowed(api: ApiServer, right: Right) -> bool:
    attributes = {name: value for name, value in right._asdict().items() if value}
    answer = api.call("POST", _REVIEWS, {"spec": {"resourceAttributes": attributes}})
    return not answer.is_success or bool((answer.body.get("status") or {}).get("allowed"))
