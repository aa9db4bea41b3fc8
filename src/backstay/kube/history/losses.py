"""The losses in the history of a cluster: the revisions at which objects stopped being whole.

An object is whole until its deletion begins, which may be long before its key is removed. Objects that come and go by themselves,
such as the Pods of a Deployment, are no loss.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import NamedTuple

from backstay import errors
from backstay.formats import deletion_timestamp
from backstay.kube.compare.changes import differing
from backstay.kube.export import ExportContext, left_out
from backstay.kube.export.creators import Creator, creator_of
from backstay.kube.export.exclusions import is_record
from backstay.kube.export.facts import look_up, selects_pods
from backstay.kube.export.references import Reference, deleted_with, needs
from backstay.kube.finalizers import is_terminating
from backstay.kube.objects.cluster import Choice, Objects
from backstay.kube.printers.label_selectors import LabelSelector
from backstay.kube.resources import Resource
from backstay.kube.safe_access import mapping
from backstay.kube.values import Identity, KubernetesObject
from backstay.sources.selection import Selection
from backstay.text.values import Revision

_CONTAINERS = ("Namespace", "CustomResourceDefinition")
_NEAR, _NEAR_WRITES = timedelta(minutes=1), 100
"""The longest pause within one accident: in time, or in writes if the times are unknown."""


@dataclass(frozen=True, slots=True)
class Scope:
    """The objects that a user asks about, in words that fit every state. Without `requests`, all types."""

    requests: tuple[tuple[str, str], ...] = ()
    """Pairs of a type, as typed, and a name; the name is empty for all objects of the type."""
    namespace: str | None = None
    labels: LabelSelector | None = None
    with_other_keys: bool = False
    """Whether keys that are not objects of Kubernetes count too."""


class Loss(NamedTuple):
    """An object in its last whole version, and the last revision that has this version. `time` is None if unknown."""

    object: KubernetesObject
    revision: Revision
    losses: Losses
    time: datetime | None = None

    def follows(self, earlier: Loss) -> bool:
        """Whether both losses are close enough to be one accident."""
        if self.time is None or earlier.time is None:
            return self.losses is earlier.losses and self.revision - earlier.revision <= _NEAR_WRITES
        return self.time - earlier.time <= _NEAR


def beginning(found: Iterable[Loss]) -> Loss | None:
    """The first loss of the last accident; None if the scope has no loss. `found` are all losses, newest first.

    An accident deletes many objects, one after the other. So the search goes on from the newest loss:

    * while there is another loss shortly before, and the lost objects already existed then,
    * while the namespace, the definition or the owner of a lost object was already being deleted,
    * while an object that the user has named is missing.
    """
    first: Loss | None = None
    causes: set[Reference] = set()
    has_named, created = True, 0
    for loss in found:
        reference = Reference.to(loss.object.identity)
        is_near = first is None or (first.follows(loss) and loss.revision >= created)
        if not is_near:
            # An owner that was missing for long is no cause. A namespace may be Terminating for any time.
            causes = {cause for cause in causes if cause.kind in _CONTAINERS}
            if has_named and not causes:
                break
        if reference in causes or ((is_near or not has_named) and loss.losses.includes(loss.object)):
            first, causes = loss, (causes - {reference}) | loss.losses.causes(loss)
            has_named, created = loss.losses.has_named(loss.revision), max(created, loss.object.create_revision)
    return first


class Losses:
    """The losses of a scope in one source with its history."""

    def __init__(self, objects: Objects, scope: Scope) -> None:
        self.objects = objects
        self._scope = scope
        self._requests = [(self._resources(word), name) for word, name in scope.requests]
        if self._requests[1:] and not all(resources or name for resources, name in self._requests[1:]):
            self._requests = [(self._requests[0][0], word) for word, _ in scope.requests[1:]]  # `configmap app web`
        self._context = ExportContext(
            exists=lambda *_: True, has_selector=selects_pods(objects), release=objects.release
        )

    def includes(self, obj: KubernetesObject) -> bool:
        """Whether the object is in the scope, and is missed when it is gone."""
        identity, labels = obj.identity, self._scope.labels
        if not identity.resource:
            return self._scope.with_other_keys
        if not self._fits(identity) or (
            labels is not None and not labels.fits(mapping(obj.json, "metadata", "labels"))
        ):
            return False
        creator = creator_of(identity, obj.json or {}, left_out(identity, obj.json, self._context), self._context)
        return creator in (Creator.NOBODY, Creator.STARTING_SERVER) or bool(self._requests)

    def since_end(self, is_whole: Callable[[KubernetesObject], bool]) -> Iterator[Loss]:
        """The first object of the scope that the source has, and that is not whole in the running cluster."""
        keys = {head.key for head in self.objects.heads() if self._fits(head.identity)}
        for obj in self.objects.objects(only=keys):
            if not is_terminating(obj.json) and self.includes(obj) and not is_whole(obj):
                yield Loss(obj, self.objects.revision, self)
                return

    def until(self, later: Objects) -> Iterator[Loss]:
        """The losses between the end of the source and a later state, of any scope."""
        _ = self.objects.resources
        for key, before, after in differing(self.objects, later, Selection()):
            if before is None or not self._may_matter(key):
                continue
            is_same = after is not None and after.create_revision == before.create_revision
            if after is not None and is_same and deletion_timestamp.is_terminating(after) is False:
                continue
            obj = self.objects.decode(before)
            if not is_terminating(obj.json) and (
                after is None or not is_same or is_terminating(later.decode(after).json)
            ):
                yield Loss(obj, self.objects.revision, self)

    def after(self, first: Revision) -> Iterator[Loss]:
        """The losses in the history since the revision `first`, of any scope, newest first."""
        source, _ = self.objects.source, self.objects.resources
        endings = [
            (revision.main, item.key)
            for revision, item in source.records(Selection(), Revision(first + 1))
            if revision.main <= self.objects.revision
            and self._may_matter(item.key)
            and (
                revision.tombstone
                or (
                    deletion_timestamp.is_terminating(item) is not False
                    and is_terminating(self.objects.decode(item).json)
                )
            )
        ]
        for main, key in reversed(endings):
            item = source.get(key, Revision(main - 1))
            if item is not None and not is_terminating((obj := self.objects.decode(item)).json):
                yield Loss(obj, Revision(main - 1), self)

    def causes(self, loss: Loss) -> set[Reference]:
        """The owners, the namespace and the definition of a lost object whose own deletion had begun before."""
        identity, json = loss.object.identity, loss.object.json or {}
        then = self.objects.at(loss.revision)
        containers = (reference for reference in needs(identity, json) if reference.kind in _CONTAINERS)
        return {reference for reference in containers if is_terminating(_json(then, reference))} | {
            reference
            for reference in deleted_with(identity, json)
            if _is_scoped_right(then, reference)
            and ((owner := look_up(then, reference)) is None or is_terminating(owner.json))
        }

    def has_named(self, revision: Revision) -> bool:
        """Whether every object that the user has named is whole at `revision`."""
        then = self.objects.at(revision) if any(name for _, name in self._requests) else self.objects
        return all(
            any(not is_terminating(obj.json) for obj in self._named(then, resources, name))
            for resources, name in self._requests
            if name
        )

    def _named(self, objects: Objects, resources: Iterable[Resource], name: str) -> Iterator[KubernetesObject]:
        for resource in resources:
            yield from objects.objects(Choice(resource, self._scope.namespace if resource.namespaced else None, name))

    def _resources(self, word: str) -> tuple[Resource, ...]:
        try:
            return (self.objects.find(word),)
        except errors.ResourceUnknown:
            return tuple(self.objects.resources.in_category(word))

    def _may_matter(self, key: bytes) -> bool:
        identity = self.objects.layout.identify(key)
        if identity is None or not identity.resource:
            return self._scope.with_other_keys
        return not is_record(identity.group, identity.resource)

    def _fits(self, identity: Identity) -> bool:
        if not identity.resource or is_record(identity.group, identity.resource):
            return False
        wanted = self._scope.namespace
        place = identity.name if identity.group_resource == "namespaces" else identity.namespace
        if wanted is not None and place != wanted and (place or not self._requests):
            return False
        return not self._requests or any(
            resource.group_resource == identity.group_resource and name in ("", identity.name)
            for resources, name in self._requests
            for resource in resources
        )


def _json(objects: Objects, reference: Reference) -> dict[str, object] | None:
    found = look_up(objects, reference)
    return found.json if found is not None else None


def _is_scoped_right(objects: Objects, reference: Reference) -> bool:
    resource = objects.resources.of_kind(reference.group, reference.kind)
    return resource is not None and resource.namespaced == bool(reference.namespace)
