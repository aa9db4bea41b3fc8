"""Compute the key ranges that can contain the selected objects, so that a repository can skip the other ranges.

For example, the objects in the namespace `shop` occupy one range per resource:

    /registry/pods/ ... /registry/pods/shop/       skipped
    /registry/pods/shop/ ... /registry/pods/shop0  read
    /registry/pods/shop0 ... /registry/pods0       skipped

Only the directories of known resources are skipped, so unrecognised keys are always read.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Collection, Iterator
from functools import cached_property

from backstay.kube.keys import Layout
from backstay.kube.resources import Resource, Resources
from backstay.text.values import after_prefix


class KeyRanges:
    """The etcd key ranges of the resource types that `is_wanted` accepts. If `namespaces` is given, the ranges of
    namespaced types cover only those namespaces.

    The resource types are loaded lazily, on the first call to `seek`, because most sources never call it.
    """

    def __init__(
        self,
        prefixes: Collection[str],
        resources: Callable[[], Resources],
        is_wanted: Callable[[Resource], bool],
        namespaces: Collection[str] | None,
    ) -> None:
        self._prefixes, self._resources = prefixes, resources
        self._is_wanted, self._namespaces = is_wanted, namespaces

    def seek(self, key: bytes) -> bytes:
        """Return the first key at or after `key` that is not in a skipped range."""
        index = bisect_right(self._bounds, key)
        return self._bounds[index] if index % 2 else key

    @cached_property
    def _bounds(self) -> list[bytes]:
        """The start and end keys of the skipped ranges, as a flat sorted list."""
        layout = Layout(self._prefixes, self._resources())
        directories = {
            layout.directory(resource, prefix=prefix): (resource, prefix)
            for prefix in layout.prefixes
            for resource in layout.resources
            if layout.resources.stored_at(resource.stored_below) is resource
        }
        starts = sorted([*directories, *(f"{prefix}/".encode() for prefix in layout.prefixes)])
        bounds: list[bytes] = []
        for directory, (resource, prefix) in sorted(directories.items()):
            # Never skip a key prefix that may also hold objects of another resource. This is possible if the prefix
            # contains another resource's prefix, or if it falls under two of the API server's root prefixes.
            contained = bisect_left(starts, after_prefix(directory)) - bisect_left(starts, directory)
            below = sum(directory.startswith(f"{each}/".encode()) for each in layout.prefixes)
            if contained == below == 1:
                bounds += _gaps(directory, self._wanted_in(layout, resource, prefix))
        return bounds

    def _wanted_in(self, layout: Layout, resource: Resource, prefix: str) -> list[bytes]:
        if not self._is_wanted(resource):
            return []
        namespaces = self._namespaces if resource.namespaced and self._namespaces is not None else ("",)
        return sorted(layout.directory(resource, namespace, prefix=prefix) for namespace in namespaces)


def _gaps(directory: bytes, wanted: list[bytes]) -> Iterator[bytes]:
    """Yield the start and end keys of the ranges in `directory` that are outside the `wanted` subdirectories."""
    start = directory
    for first, end in (*((each, after_prefix(each)) for each in wanted), (after_prefix(directory), b"")):
        if start < first:
            yield from (start, first)
        start = max(start, end)
