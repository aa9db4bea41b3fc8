"""Answers whether an object exists, by kind and name. Only kinds that are asked for are kept in memory."""

from __future__ import annotations

from backstay.kube.objects.cluster import Choice, Objects


class Names:
    """The names in a source. With `by_key`, each object is looked up by its key, which is faster in a file that was listed."""

    def __init__(self, objects: Objects, *, by_key: bool = False) -> None:
        self._objects, self._by_key = objects, by_key
        self._known: dict[tuple[str, str], set[str]] = {}

    def has(self, group: str, kind: str, namespace: str, name: str) -> bool:
        """Whether the object exists. The first call for a kind reads the keys of all its objects."""
        if self._by_key:
            objects, resource = self._objects, self._objects.resources.of_kind(group, kind)
            if resource is None or resource.namespaced is not bool(namespace):
                return False
            keys = (objects.layout.key(resource, name, namespace, prefix=prefix) for prefix in objects.layout.prefixes)
            return any(objects.source.get(key, objects.settings.at) is not None for key in keys)
        known = self._known.get((group, kind))
        if known is None:
            resource = self._objects.resources.of_kind(group, kind)
            heads = self._objects.heads(Choice(resource)) if resource is not None else ()
            known = self._known[group, kind] = {f"{head.identity.namespace}/{head.identity.name}" for head in heads}
        return f"{namespace}/{name}" in known
