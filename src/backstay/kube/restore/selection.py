"""Chooses the objects of a source to restore, one kind after the other, in the order in which they are written.

Events, leases and other objects that controllers create all the time are read only if the user names them.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace

from backstay.kube.export.exclusions import is_always_made
from backstay.kube.objects.cluster import Choice, Objects
from backstay.kube.printers.label_selectors import LabelSelector
from backstay.kube.resources import Resource
from backstay.kube.restore.order import rank
from backstay.kube.safe_access import mapping
from backstay.kube.values import Identity, KubernetesObject


@dataclass(frozen=True, slots=True)
class Wanted:
    """What the user wants to restore: everything, unless a field limits it."""

    resources: tuple[Resource, ...] = ()
    keys: frozenset[bytes] = frozenset()
    """Single objects, which are restored even if a controller may create them again."""
    namespace: str | None = None
    labels: LabelSelector | None = None
    missing_in: Objects | None = None
    """A later state of the cluster. If it is given, only objects that are missing there are restored."""


def choose(objects: Objects, wanted: Wanted) -> Iterator[KubernetesObject]:
    """The chosen objects of the source.

    If the user names a Namespace or a CustomResourceDefinition, its objects are included, because they were deleted with it.
    """
    for obj in _chosen(objects, wanted):
        yield obj
        if obj.key in wanted.keys:
            if obj.identity.group_resource == "namespaces":
                yield from _chosen(
                    objects, replace(wanted, resources=(), keys=frozenset(), namespace=obj.identity.name)
                )
            elif obj.identity.resource == "customresourcedefinitions":
                yield from _chosen(
                    objects, replace(wanted, resources=(objects.find(obj.identity.name),), keys=frozenset())
                )


def _chosen(objects: Objects, wanted: Wanted) -> Iterator[KubernetesObject]:
    objects.learn(objects.undefined)  # an object without a definition can still be restored if it is stored as JSON
    for resource in _in_order(objects, wanted):
        is_namespace = wanted.namespace is not None and resource.group_resource == "namespaces"
        namespace = wanted.namespace if resource.namespaced else None
        choice = Choice(resource, namespace, wanted.namespace if is_namespace else None)
        gone = None if wanted.missing_in is None else _gone(objects, wanted.missing_in, choice)
        for obj in objects.objects(choice, only=wanted.keys or gone):
            if gone is not None and obj.key not in gone:
                continue
            if wanted.labels is None or wanted.labels.fits(mapping(obj.json, "metadata", "labels")):
                yield obj


def _in_order(objects: Objects, wanted: Wanted) -> list[Resource]:
    there = {(head.identity.group, head.identity.resource) for head in objects.heads()}
    chosen = [
        resource
        for resource in wanted.resources or objects.resources
        if (resource.group, resource.resource) in there and (wanted.resources or not is_always_made(resource))
    ]
    if wanted.namespace is not None and not wanted.resources:
        chosen = [resource for resource in chosen if resource.namespaced or resource.group_resource == "namespaces"]
    return sorted(
        chosen, key=lambda resource: rank(Identity(resource.group, "", resource.resource, resource.kind, "", ""))
    )


def _gone(objects: Objects, later: Objects, choice: Choice) -> frozenset[bytes]:
    """The keys of the chosen objects that are missing in the later state."""
    return frozenset(head.key for head in objects.heads(choice)) - {head.key for head in later.heads(choice)}
