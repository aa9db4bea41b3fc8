"""The objects of the running cluster, read with one LIST for each kind.

If only one namespace is restored, only the objects in it are listed. All other objects are read one by one, so the user needs no
right to list objects in other namespaces.
"""

from __future__ import annotations

from collections.abc import Iterable

from backstay import errors
from backstay.kube.api_server import ApiServer, Endpoint, Served
from backstay.kube.export.references import Reference
from backstay.kube.resources import Resource
from backstay.kube.restore.steps import Action, Step
from backstay.kube.safe_access import text
from backstay.kube.values import Identity, JsonObject, KubernetesObject

_Name = tuple[str, str]


class Living:
    """Objects by type and name. What was read is cached until `forget` is called."""

    def __init__(self, api: ApiServer, served: Served, namespace: str | None = None) -> None:
        self._api = api
        self._served = served
        self._namespace = namespace
        self._lists: dict[tuple[str, str], dict[_Name, JsonObject]] = {}
        self._single: dict[str, JsonObject | None] = {}

    def find(self, endpoint: Endpoint, kind: str, namespace: str, name: str) -> JsonObject | None:
        """One object; None if it does not exist."""
        if self._namespace is None or (endpoint.namespaced and namespace == self._namespace):
            return self._listed(endpoint, kind).get((namespace if endpoint.namespaced else "", name))
        path = endpoint.path(namespace, name)
        if path not in self._single:
            self._single[path] = self._api.get(path)
        return self._single[path]

    def all(self, endpoint: Endpoint, kind: str) -> Iterable[JsonObject]:
        """All objects of a type, also those of other namespaces."""
        if self._namespace is None:
            return self._listed(endpoint, kind).values()
        return self._api.collection(endpoint.path())

    def of(self, step: Step) -> JsonObject | None:
        """The object of a step; None if it does not exist."""
        endpoint, identity = self.endpoint(step), step.identity
        return self.find(endpoint, identity.kind, identity.namespace, identity.name) if endpoint is not None else None

    def beside(self, step: Step) -> list[JsonObject]:
        """All objects with the type and the namespace of a step."""
        endpoint, namespace = self.endpoint(step), step.identity.namespace
        if endpoint is None:
            return []
        if self._namespace not in (None, namespace):
            return self._api.collection(endpoint.path(namespace))
        return [obj for (place, _), obj in self._listed(endpoint, step.identity.kind).items() if place == namespace]

    def endpoint(self, step: Step) -> Endpoint | None:
        """Where the object of a step is read: in the version in which it is written or was stored, if the server has that."""
        version, identity = text(step.body or step.stored, "apiVersion"), step.identity
        found = self._served.find(version, identity.kind) if version else None
        return found or self._served.in_any_version(identity.group, identity.kind)

    def referred(self, reference: Reference) -> JsonObject | None:
        """An object that another one refers to; None if it does not exist.

        An object that the user may not read counts as existing. It is usually a class or a definition, which administrators manage.
        """
        endpoint = self._served.in_any_version(reference.group, reference.kind)
        if endpoint is None or endpoint.namespaced != bool(reference.namespace):
            return None
        try:
            return self.find(endpoint, reference.kind, reference.namespace, reference.name)
        except errors.ApiForbidden:
            return {}

    def present(self, obj: KubernetesObject) -> JsonObject | None:
        """The cluster's object with the name of `obj`, in the same API version; empty if the user may not read it."""
        try:
            return self.of(Step(obj.identity, Action.LEAVE, stored=obj.json or {}))
        except errors.ApiForbidden:
            return {}

    def has(self, resource: Resource, namespace: str, name: str) -> bool:
        """Whether the cluster has an object of this name that the user may read."""
        return bool(self.referred(Reference(resource.group, resource.kind, namespace, name)))

    def in_namespace(self, endpoint: Endpoint, kind: str) -> list[JsonObject]:
        """All objects of a type. If one namespace is restored, those of other namespaces are left out."""
        return list(self._listed(endpoint, kind).values())

    def in_all_namespaces(self) -> Living:
        """The same objects, without the limit to one namespace."""
        return self if self._namespace is None else Living(self._api, self._served)

    def of_kind(self, kind: str, namespace: str) -> list[JsonObject]:
        """All objects of a kind of the core group in any one namespace."""
        step = Step(
            Identity(group="", version="v1", resource="", kind=kind, namespace=namespace, name=""), Action.LEAVE
        )
        return [{"kind": kind, **obj} for obj in self.beside(step)]

    def forget(self) -> None:
        """Clear the cache, so that every object is read again."""
        self._lists.clear()
        self._single.clear()

    def _listed(self, endpoint: Endpoint, kind: str) -> dict[_Name, JsonObject]:
        key = endpoint.api_version, kind
        if key not in self._lists:
            path = endpoint.path(self._namespace or "")
            self._lists[key] = {
                # A list names the type of its items only once.
                (obj["metadata"].get("namespace", ""), obj["metadata"]["name"]): {
                    "apiVersion": endpoint.api_version, "kind": kind, **obj,
                }
                for obj in self._api.collection(path)
            }  # fmt: skip
        return self._lists[key]
