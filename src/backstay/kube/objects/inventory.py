"""Summarise the contents of a source, for error messages about objects that it does not contain.

    inventory(entries, layout).text(["deployments.apps"], "shop")
    -> "deployments.apps are in web (3), api (1)"
    -> "the source contains pods (120), configmaps (30)"
    -> "the keys in the source begin with /kubernetes.io/ (210), /calico/ (12)"

Only keys are read, not values.
"""

import difflib
from collections import Counter
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field

from backstay.kube.key_counts import Sized, directories
from backstay.kube.keys import Layout

_MOST_NAMED = 5


@dataclass(frozen=True, slots=True)
class Inventory:
    """Counts of Kubernetes objects by resource and namespace, and of other etcd keys by their first path segment."""

    objects: Counter[tuple[str, str]] = field(default_factory=Counter)
    others: Counter[str] = field(default_factory=Counter)

    def has(self, resources: Collection[str], namespace: str | None) -> bool:
        """Check whether `namespace` contains an object of one of the given resources.

        An empty `resources` matches any resource, and a `namespace` of None matches any namespace. Cluster-scoped
        objects match every namespace.
        """
        return any(
            (not resources or resource in resources) and (namespace is None or namespace in (scope, ""))
            for resource, scope in self.objects
        )

    def text(self, resources: Collection[str] = (), namespace: str | None = None) -> str:
        """Describe what the source contains instead of the requested `resources` in `namespace`. Return an empty string
        if the source is empty.
        """
        if not self.objects:
            return f"the keys in the source begin with {_named(self.others)}" if self.others else ""
        if namespace is not None and (namespaces := self._by_namespace(resources)):
            if resources:
                return f"{' and '.join(resources)} are in {_named(namespaces)}"
            near = difflib.get_close_matches(namespace, namespaces, 1)
            return f"the source contains objects in the namespaces {_named(namespaces)}" + (
                f"; did you mean {near[0]}?" if near else ""
            )
        kinds: Counter[str] = Counter()
        for (resource, _), count in self.objects.items():
            kinds[resource] += count
        return f"the source contains {_named(kinds)}"

    def _by_namespace(self, resources: Collection[str]) -> Counter[str]:
        found: Counter[str] = Counter()
        for (resource, scope), count in self.objects.items():
            if scope and (not resources or resource in resources):
                found[scope] += count
        return found


def inventory(entries: Iterable[Sized], layout: Layout) -> Inventory:
    """Count the objects and other keys in `entries`, which must be sorted by key."""
    found = Inventory()
    for directory in directories(entries):
        identity = layout.identify(directory.example)
        if identity is not None and identity.resource:
            found.objects[identity.group_resource, identity.namespace] += directory.keys
        else:
            found.others[beginning(directory.example)] += directory.keys
    return found


def beginnings(entries: Iterable[Sized]) -> str:
    """Format the most common first path segments of the keys with their counts, or return an empty string if there are no keys."""
    found: Counter[str] = Counter()
    for directory in directories(entries):
        found[beginning(directory.example)] += directory.keys
    return _named(found)


def beginning(key: bytes) -> str:
    """Return the first path segment of a key, such as `/registry/`."""
    text = key.decode("utf-8", "backslashreplace")
    start, slash, _ = text.removeprefix("/").partition("/")
    return f"/{start}{slash}" if text.startswith("/") else start + slash


def _named(counts: Counter[str]) -> str:
    first = [f"{name} ({count})" for name, count in counts.most_common(_MOST_NAMED)]
    more = len(counts) - len(first)
    return ", ".join(first) + (f" and {more} more" if more else "")
