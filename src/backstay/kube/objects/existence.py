"""Check whether objects exist by kind and name. Names are cached only for the kinds that are queried."""

from backstay.kube.objects.cluster import Choice, Objects


class Names:
    """An index of the object names in a source.

    With `by_key`, objects are looked up individually by etcd key instead, which is faster if the source is a file whose
    keys have already been listed. With `namespace`, lookups in that namespace do not read any other namespace.
    """

    def __init__(self, objects: Objects, namespace: str | None = None, *, by_key: bool = False) -> None:
        self._objects, self._namespace, self._by_key = objects, namespace, by_key
        self._known: dict[tuple[str, str, str | None], set[str]] = {}

    def has(self, group: str, kind: str, namespace: str, name: str) -> bool:
        """Check whether an object exists.

        By default, the first call for a kind lists the etcd keys of that kind, and later calls reuse the list. If
        `by_key` was set, each object is looked up individually instead.
        """
        if self._by_key:
            objects, resource = self._objects, self._objects.resources.of_kind(group, kind)
            if resource is None or resource.namespaced is not bool(namespace):
                return False
            keys = (objects.layout.key(resource, name, namespace, prefix=prefix) for prefix in objects.layout.prefixes)
            return any(objects.source.get(key, objects.settings.at) is not None for key in keys)
        resource = self._objects.resources.of_kind(group, kind)
        place = None
        if self._namespace and resource is not None and resource.namespaced:
            if not namespace:
                return False
            place = namespace if namespace == self._namespace else None
        known = self._known.get((group, kind, place))
        if known is None:
            heads = self._objects.heads(Choice(resource, place)) if resource is not None else ()
            known = {f"{head.identity.namespace}/{head.identity.name}" for head in heads}
            self._known[group, kind, place] = known
        return f"{namespace}/{name}" in known
