"""The objects of the running cluster, read with one LIST for each kind.

If only one namespace is restored, only the objects in it are listed. All other objects are read one by one, so the user needs no
right to list objects in other namespaces.
"""

from __future__ import annotations

from collections.abc import Iterable

from backstay import errors
from backstay.kube.api_server import ApiServer, Endpoint, Served
from backstay.kube.export.references import Reference
from backstay.kube.values import JsonObject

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
