"""Wait for terminating namespaces to be deleted, and diagnose what is delaying them.

The API server rejects new objects in a terminating namespace. A finalizer that is never removed, or a webhook whose
server no longer exists, can block the deletion indefinitely.
"""

import re
import time
from collections.abc import Callable, Collection
from contextlib import suppress

from backstay import errors
from backstay.errors.suggest import READ_ONLY, suggest
from backstay.kube.api_server import ApiServer, Served
from backstay.kube.api_server.client import TypeUnavailable
from backstay.kube.finalizers import is_terminating
from backstay.kube.restore.backends import backend_remedy, failed_backend
from backstay.kube.safe_access import mapping, mappings, text

_REMAINING = re.compile(r"([a-z0-9-]+)\.([a-z0-9.-]*) has \d+ resource")
_PAUSE_SECONDS = 0.5
_MOST_NAMED = 5


def ending_namespaces(api: ApiServer, names: Collection[str] | None) -> list[str]:
    """Return the namespaces in `names` that are being deleted. If `names` is None, all namespaces are checked."""
    found = (
        api.collection("/api/v1/namespaces")
        if names is None
        else [api.get(f"/api/v1/namespaces/{name}") for name in names]
    )
    return [text(obj, "metadata", "name") for obj in found if text(obj, "metadata", "deletionTimestamp")]


def wait_until_gone(
    api: ApiServer,
    served: Served,
    name: str,
    wait_seconds: float,
    *,
    pause: Callable[[float], None] = time.sleep,
    now: Callable[[], float] = time.monotonic,
) -> None:
    """Wait until the namespace has been deleted or recreated.

    Raise `NamespaceEnding` if its status conditions do not change for `wait_seconds`.
    """
    moved, before = now(), None
    while is_terminating(namespace := api.get(f"/api/v1/namespaces/{name}")):
        conditions = [
            text(condition, "message")
            for condition in mappings(namespace, "status", "conditions")
            if text(condition, "status") == "True"
        ]
        if conditions != before:
            moved, before = now(), conditions
        elif now() - moved >= wait_seconds:
            raise _still_there(api, served, name, "; ".join(conditions))
        pause(_PAUSE_SECONDS)


def _still_there(api: ApiServer, served: Served, name: str, text: str) -> errors.BackstayError:
    if (backend := failed_backend(api, text)) is not None:
        return errors.NamespaceEnding(
            f"the namespace {name} is still being deleted because {backend.title} is not responding",
            why=text,
            next_step=backend_remedy(api, backend),
        )
    held: dict[str, str] = {}
    for plural, group in _REMAINING.findall(text):
        with suppress(TypeUnavailable):
            held |= _held(api, served, plural, group, name)
    if not held:
        return errors.NamespaceEnding(
            f"the namespace {name} is still being deleted",
            why=text,
            next_step="find out what is blocking the deletion with "
            f"`{suggest(READ_ONLY, 'kubectl get namespace {} -o yaml', name)}`, and rerun the command once the "
            "namespace has been deleted",
        )
    objects = [f"{object_name} ({finalizers})" for object_name, finalizers in held.items()]
    more = f" and {len(held) - _MOST_NAMED} more" if len(held) > _MOST_NAMED else ""
    return errors.NamespaceEnding(
        f"the namespace {name} is still being deleted",
        why=f"these objects are blocked by finalizers: {', '.join(objects[:_MOST_NAMED])}{more}",
    )


def _held(api: ApiServer, served: Served, plural: str, group: str, namespace: str) -> dict[str, str]:
    """Return the objects of one resource type that are blocked by finalizers, mapped to those finalizers."""
    endpoint = served.of_resource(group, plural)
    found = api.collection(endpoint.path(namespace)) if endpoint is not None else []
    resource = f"{plural}.{group}" if group else plural
    return {
        f"{resource}/{text(obj, 'metadata', 'name')}": ", ".join(map(str, finalizers))
        for obj in found
        if (finalizers := mapping(obj, "metadata").get("finalizers"))
    }
