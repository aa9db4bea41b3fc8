"""Select the objects to restore from a source, one kind at a time, in write order.

Events, Leases and similar transient objects are read only if the user requests them explicitly.
"""

from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace

from backstay.kube.excluded import NOTHING, Excluded
from backstay.kube.export.exclusions import is_record
from backstay.kube.export.references import Reference, deleted_with
from backstay.kube.finalizers import is_terminating
from backstay.kube.objects.cluster import Choice, Objects
from backstay.kube.patches.patch_file import Patch
from backstay.kube.printers.label_selectors import LabelSelector
from backstay.kube.resources import Resource, is_of_kubernetes
from backstay.kube.restore.order import rank
from backstay.kube.safe_access import mapping
from backstay.kube.values import Identity, KubernetesObject


@dataclass(frozen=True, slots=True)
class Wanted:
    """The user's selection of objects to restore. By default, everything is selected."""

    resources: tuple[Resource, ...] = ()
    keys: frozenset[bytes] = frozenset()
    """The etcd keys of individually selected objects, which are restored even if a controller might recreate them."""
    namespace: str | None = None
    labels: LabelSelector | None = None
    missing_in: Objects | None = None
    """The cluster's objects at a later point in time (`--missing-in`). If set, only objects deleted by then are
    normally selected.
    """
    overwritten: frozenset[bytes] = frozenset()
    """The etcd keys of the objects to overwrite or replace, given as TYPE/NAME. They are restored regardless of other filters."""
    replaceable: frozenset[Reference] = frozenset()
    """The objects given to `--replace`."""
    excluded: Excluded = NOTHING
    """The excluded objects, which are not restored, even as dependencies, and are not pruned."""
    patches: tuple[Patch, ...] = ()
    copied_from: str = ""
    """The name of the original namespace, if the restore copies a namespace."""
    not_copied: tuple[tuple[KubernetesObject, str], ...] = ()
    """The objects of the original namespace that are not copied, each with the reason."""
    named_types: frozenset[str] = frozenset()
    """The resource types that the user requested by name, thereby selecting all of their objects. Types that are
    selected only through a category such as `all` are not included.
    """
    with_volumes: bool = False
    """Whether to restore PersistentVolumes and VolumeSnapshotContents from another cluster."""
    revoked: frozenset[Reference] = frozenset()
    """Objects that granted access, such as role bindings, and were deleted just before the incident. The deletion was
    presumably deliberate, so they are restored only if the user specifies them or a restored object needs them.
    """

    def selects(self, obj: KubernetesObject) -> bool:
        """Check whether an object matches the type and label filters and is not excluded.

        The namespace is not checked. The result is always False if the user selected individual objects (`keys`).
        """
        types = {resource.group_resource for resource in self.resources}
        has_labels = self.labels is None or self.labels.fits(mapping(obj.json, "metadata", "labels"))
        has_type = not self.keys and (not types or obj.identity.group_resource in types)
        return has_type and has_labels and not self.excluded.has(obj.identity)


def choose(objects: Objects, wanted: Wanted) -> Iterator[KubernetesObject]:
    """Yield the selected objects from the source.

    Specifying a namespace or CRD also selects its objects, because they were deleted with it.
    """
    yield from filter(None, map(objects.read, sorted(wanted.overwritten)))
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


def dependents(objects: Objects, wanted: Wanted, deleted: Collection[Reference]) -> Iterator[KubernetesObject]:
    """Yield the objects that Kubernetes deletes or orphans, directly or indirectly, when the objects in `deleted` are
    deleted. The result may omit objects that the user's selection (`wanted`) already includes or rules out.

    If an object cannot be decoded, its owners are unknown. It is then treated as a dependent of any custom resource
    that could own it.
    """
    if not (wanted.resources or wanted.labels):
        # Without a type or label filter, the user has selected the whole namespace or cluster, including the dependents
        # in it. Only the deleted objects outside that scope need to be searched for dependents.
        deleted = [reference for reference in deleted if wanted.namespace not in (None, reference.namespace)]
    if not deleted:
        return
    places = {reference.namespace for reference in deleted}
    is_anywhere = any(not reference.namespace and reference.kind != "Namespace" for reference in deleted)
    seek = objects.seek(
        None if is_anywhere else places - {""}, lambda resource: not is_record(resource.group, resource.resource)
    )
    keys = {
        head.key
        for head in objects.heads(seek=seek)
        if (is_anywhere or head.identity.namespace in places)
        and head.identity.resource
        and not is_record(head.identity.group, head.identity.resource)
    }
    children: dict[Reference, list[KubernetesObject]] = {}
    unreadable: dict[str, list[KubernetesObject]] = {}
    for obj in objects.objects(only=keys):
        if obj.json is None:
            unreadable.setdefault(obj.identity.namespace, []).append(obj)
        for reference in deleted_with(obj.identity, obj.json or {}):
            children.setdefault(reference, []).append(obj)
    later, waiting = wanted.missing_in, list(deleted)
    while waiting:
        parent = waiting.pop()
        found = children.pop(parent, [])
        for namespace in [namespace for namespace in unreadable if is_possible_custom_owner(parent, namespace)]:
            found += unreadable.pop(namespace)
        for obj in found:
            if wanted.excluded.has(obj.identity):
                continue
            waiting.append(Reference.to(obj.identity))
            if later is None or later.read(obj.key) is None:
                yield obj


def is_possible_custom_owner(owner: Reference, namespace: str) -> bool:
    """Check whether `owner` is a custom resource that can own objects in `namespace`."""
    return not is_of_kubernetes(owner.group) and owner.namespace in ("", namespace)


def _chosen(objects: Objects, wanted: Wanted) -> Iterator[KubernetesObject]:
    objects.learn(objects.undefined)  # An object whose CRD is missing can still be restored if it is stored as JSON.
    for resource in _in_order(objects, wanted):
        is_namespace = wanted.namespace is not None and resource.group_resource == "namespaces"
        namespace = wanted.namespace if resource.namespaced else None
        choice = Choice(resource, namespace, wanted.namespace if is_namespace else None)
        gone = None if wanted.missing_in is None else _gone(objects, wanted.missing_in, choice)
        for obj in objects.objects(choice, only=wanted.keys or gone):
            if gone is not None and obj.key not in gone:
                continue
            labels = mapping(obj.json, "metadata", "labels")
            # Include undecodable objects, because their labels might match.
            if wanted.labels is None or obj.json is None or wanted.labels.fits(labels):
                yield obj


def _in_order(objects: Objects, wanted: Wanted) -> list[Resource]:
    kinds = {resource.group_resource for resource in wanted.resources}

    def is_chosen(resource: Resource) -> bool:
        if kinds:
            return resource.group_resource in kinds
        is_in_reach = wanted.namespace is None or resource.namespaced or resource.group_resource == "namespaces"
        return is_in_reach and not is_record(resource.group, resource.resource)

    seek = objects.seek(None if wanted.namespace is None else [wanted.namespace], is_chosen)
    there = {(head.identity.group, head.identity.resource) for head in objects.heads(seek=seek)}
    chosen = [
        resource
        for resource in wanted.resources or objects.resources
        if (resource.group, resource.resource) in there and is_chosen(resource)
    ]
    return sorted(
        chosen, key=lambda resource: rank(Identity(resource.group, "", resource.resource, resource.kind, "", ""))
    )


def _gone(objects: Objects, later: Objects, choice: Choice) -> frozenset[bytes]:
    """Return the keys of the selected objects that are missing or terminating in `later`."""
    before = {head.key: head.mod_revision for head in objects.heads(choice)}
    after = {head.key: head.mod_revision for head in later.heads(choice)}
    changed = {key for key, revision in after.items() if before.get(key, revision) != revision}
    ending = {obj.key for obj in later.objects(choice, only=changed) if is_terminating(obj.json)} if changed else set()
    return frozenset((before.keys() - after.keys()) | ending)
