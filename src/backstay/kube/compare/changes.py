"""Computes the changes in a cluster between two sources, or between two revisions of one source.

    with open_objects(open_source("yesterday.db")) as before, open_objects(open_source("today.db")) as after:
        for change in changes(before, after):
            print(change.change.value, change.identity)

Unchanged records are not decoded, so the running time depends mostly on the number of differences. This is the only
module in `kube.compare` that reads sources.
"""

from collections.abc import Iterator, Sequence

from backstay.formats.mvcc import KeyValue
from backstay.kube.compare import Noise, ObjectChange, compare_stored
from backstay.kube.compare.sets import Pair
from backstay.kube.objects.cluster import Objects
from backstay.kube.resources import Resource
from backstay.sources.selection import Selection
from backstay.sources.source import Source
from backstay.sources.stored import StoredSource
from backstay.text.values import Revision
lazy from backstay.sources.repository.source import RepositorySource


def changes(
    before: Objects,
    after: Objects,
    *,
    resources: Sequence[Resource] = (),
    namespace: str | None = None,
    names: Sequence[str] = (),
    noise: Noise | None = None,
) -> Iterator[ObjectChange]:
    """Return the objects that differ between `before` and `after`, sorted by key.

    If `resources` is empty, all kinds are compared. With `namespace`, the Namespace object itself is included. Keys
    that do not contain an object are included unless `resources` or `namespace` is given. If Kubernetes was upgraded in
    between, both sides are compared as the newer release would return them. Errors from reading the sources are
    propagated.

    `names` contains one object name for each of `resources`; an empty name selects all objects of that resource.
    """
    for side in (before, after):
        side.learn(resources)  # A resource type may be defined in only one of the two states.
    pairs = differing(before, after, _selection(before, after, resources, namespace))
    if resources or namespace is not None:
        wanted = {
            (resource.group_resource, name)
            for resource, name in zip(resources, names or [""] * len(resources), strict=True)
        }
        pairs = (pair for pair in pairs if _fits(after, pair.key, wanted, namespace))
    release = max(before.release, after.release)
    old, new = (objects if objects.release == release else objects.as_in(release) for objects in (before, after))
    return compare_stored(pairs, old.decode, new.decode, noise=noise)


def differing(before: Objects, after: Objects, selection: Selection) -> Iterator[Pair]:
    """Return the keys whose values or revisions differ, with both values, sorted by key.

    A key that `selection.seek` skips may be read from one source but not the other, and would then look like a
    difference. The caller must ignore such keys.
    """
    at, at_after = before.settings.at, after.settings.at
    if isinstance(before.source, StoredSource) and isinstance(after.source, StoredSource):
        found = before.source.differing_items(selection, at, after.source, at_after)
        return (Pair(*row) for row in found)
    may_share = selection == Selection() and not isinstance(before.source, StoredSource)
    if may_share and isinstance(before.source, RepositorySource) and isinstance(after.source, RepositorySource):
        shared = before.source.differing_items(at, after.source, at_after, selection.seek)
        if shared is not None:
            return (Pair(*row) for row in shared)
    return _merged(before.source, at, after.source, at_after, selection)


def _merged(before: Source, at: Revision, after: Source, at_after: Revision, selection: Selection) -> Iterator[Pair]:
    """Yield the differing pairs by merging two sorted streams, so that neither side is loaded into memory."""
    left, right = before.items(selection, at), after.items(selection, at_after)
    mine, other = next(left, None), next(right, None)
    while mine is not None or other is not None:
        if other is None or (mine is not None and mine.key < other.key):
            yield Pair(_key(mine), mine, None)
            mine = next(left, None)
        elif mine is None or other.key < mine.key:
            yield Pair(other.key, None, other)
            other = next(right, None)
        else:
            if mine != other:
                yield Pair(mine.key, mine, other)
            mine, other = next(left, None), next(right, None)


def _key(item: KeyValue | None) -> bytes:
    return item.key if item is not None else b""


def _selection(before: Objects, after: Objects, resources: Sequence[Resource], namespace: str | None) -> Selection:
    """Return the range of etcd keys to read for the comparison.

    Normally this is all keys. It is narrowed to one resource's prefix if that is the only selected resource and both
    sides use the same key prefix. Within the range, kinds and namespaces that are not selected may be skipped.
    """
    kinds = {resource.group_resource for resource in resources}
    seek = None
    if len(kinds) > 1 or namespace is not None:
        namespaces = None if namespace is None else [namespace]
        seek = before.seek(namespaces, lambda resource: not kinds or resource.group_resource in kinds)
    prefixes = {*before.layout.prefixes, *after.layout.prefixes}
    if len(resources) != 1 or len(prefixes) != 1:
        return Selection(seek=seek)
    return Selection(after.layout.directory(resources[0]), seek=seek)


def _fits(objects: Objects, key: bytes, wanted: set[tuple[str, str]], namespace: str | None) -> bool:
    identity = objects.layout.identify(key)
    if identity is None:
        return False
    if wanted and wanted.isdisjoint((identity.group_resource, name) for name in ("", identity.name)):
        return False
    if namespace is None or identity.namespace == namespace:
        return True
    return identity.resource == "namespaces" and not identity.group and identity.name == namespace
