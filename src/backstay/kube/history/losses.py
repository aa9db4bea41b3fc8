"""Search a cluster's revision history for losses: the revisions at which objects were deleted or edited.

A deletion is dated from when it starts, which may be long before the etcd key is removed, because Kubernetes first
marks an object as Terminating and Helm first marks its release record as uninstalling. Objects that controllers
routinely replace, such as a Deployment's pods, are not normally treated as lost. The `Scope` determines the objects
whose edits are also treated as losses.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import lru_cache
from typing import NamedTuple

from backstay import errors
from backstay.formats import deletion_timestamp
from backstay.formats.mvcc import KeyValue
from backstay.kube.compare import Change
from backstay.kube.compare.changes import differing
from backstay.kube.excluded import Excluded
from backstay.kube.export import ExportContext, Left, left_out
from backstay.kube.export.creators import Creator, controller_of, creator_of
from backstay.kube.export.drift import drift, is_authored
from backstay.kube.export.exclusions import is_record
from backstay.kube.export.facts import look_up, restores_pod, selects_pods
from backstay.kube.export.references import CONTAINERS, Reference, deleted_with, needs, storage_of, uses
from backstay.kube.finalizers import is_same_and_whole, is_terminating
from backstay.kube.helm import RECORD_PREFIX, is_uninstalling
from backstay.kube.history.edits import changes_content, is_edit
from backstay.kube.objects.cluster import Choice, Objects
from backstay.kube.printers.label_selectors import LabelSelector
from backstay.kube.resources import Resource
from backstay.kube.safe_access import mapping
from backstay.kube.values import Head, Identity, JsonObject, KubernetesObject
from backstay.sources.live import LiveSource
from backstay.sources.repository.source import RepositorySource
from backstay.sources.selection import Selection, seek_among
from backstay.text.values import Revision

NEAR = timedelta(minutes=1)
NEAR_WRITES = 100
"""The usual maximum gap between two losses in the same incident. It is measured in time (`NEAR`) if both have
timestamps, and otherwise in revisions (`NEAR_WRITES`).
"""
_PARTS = (30_000, 200_000)
"""The number of revisions that the first and second passes over a long history look back."""
_WITH_OWN_NEEDS = ("ServiceAccount", "PersistentVolumeClaim")

Present = Callable[[KubernetesObject], JsonObject | None]
"""A function that returns a later version of an object, usually the live one: None if the object does not exist, or an
empty mapping if it cannot be read.
"""
_Requests = list[tuple[tuple[Resource, ...], str]]


@dataclass(frozen=True, slots=True)
class Scope:
    """The user's selection of objects, expressed by name so that it applies to any backup. If `requests` is empty, all
    types are selected.
    """

    requests: tuple[tuple[str, str], ...] = ()
    """Pairs of a resource type and an object name, as the user typed them. An empty name normally selects the whole type."""
    namespace: str | None = None
    labels: LabelSelector | None = None
    with_other_keys: bool = False
    """Whether to include etcd keys that are not Kubernetes objects."""
    overwritten: tuple[tuple[str, str], ...] = ()
    """The objects to overwrite, as (type, name) pairs. Edits to these objects are treated as losses."""
    prunes: bool = False
    """Whether the restore also deletes objects that were created after the restore point. If so, the user may specify
    an object that did not exist at the restore point.
    """
    with_edits: bool = False
    """Whether to search for edits to all selected objects as well as for deletions. Objects that were created just
    before those edits are then also found.
    """
    excluded: tuple[tuple[str, str], ...] = ()
    """The objects whose losses are ignored, as (type, name) pairs."""


class Loss(NamedTuple):
    """A deletion or edit of an object.

    `object` is the last intact version, and `revision` is the last revision that contains that version. `time` is None
    if unknown.
    """

    object: KubernetesObject
    revision: Revision
    losses: Losses
    time: datetime | None = None
    change: Change = Change.DELETED
    """The type of change. For `CREATED`, `object` is the new object and `revision` is the last revision before it existed."""
    after: JsonObject | None = None
    """The version of the object after the edit, if `change` is `CHANGED`."""
    is_by_controller: bool = False
    """Whether a controller made the change. Such changes are included only if the user specified the object by name."""

    @property
    def is_in_gap(self) -> bool:
        """Whether the deletion or edit happened after the last revision that the source recorded. If so, its exact
        revision is unknown.
        """
        return self.revision == self.losses.objects.revision

    def follows(self, earlier: Loss) -> bool:
        """Check whether this deletion or edit happened so soon after `earlier` that both belong to the same incident."""
        if self.time is None or earlier.time is None:
            # An incident can span two sources, because an extra (unscheduled) backup can be taken in the middle of it.
            # The change archive lags by a few seconds, so it can also end in the middle of an incident.
            continues_archive = earlier.time is not None and (self.losses.is_recent or self.losses.is_extra)
            continues = (earlier.losses.is_extra or continues_archive) and not earlier.is_in_gap
            return (self.losses is earlier.losses or continues) and 0 <= self.revision - earlier.revision <= NEAR_WRITES
        return self.time - earlier.time <= NEAR


class Horizon(NamedTuple):
    """The start of the readable history. The search cannot see deletions or edits from before this `revision` and `time`."""

    revision: Revision
    time: datetime

    def is_near(self, loss: Loss) -> bool:
        """Check whether `loss` is so close to the start of the readable history that its incident may have begun in the
        unreadable part.

        Changes from different sources are normally related only by their timestamps, so the result is False if `loss`
        has none.
        """
        return loss.time is not None and loss.time - self.time <= NEAR


class Losses:
    """A search of one source's revision history for deletions and edits of the selected objects.

    `is_recent` means that this history has not been backed up yet. `is_extra` means that the source is an extra
    (unscheduled) backup.
    """

    def __init__(self, objects: Objects, scope: Scope, *, is_recent: bool = False, is_extra: bool = False) -> None:
        self.objects = objects
        self.is_recent = is_recent
        self.is_extra = is_extra
        self._has_edits = scope.with_edits or bool(scope.overwritten)
        self._scope = scope
        self._requests = [(self._resources(word), name) for word, name in scope.requests]
        if self._requests[1:] and not all(resources or name for resources, name in self._requests[1:]):
            # Handle the form `TYPE NAME NAME`, as in `configmap app web`.
            self._requests = [(self._requests[0][0], word) for word, _ in scope.requests[1:]]
        self._overwritten = [(self._resources(word), name) for word, name in scope.overwritten]
        self._excluded = Excluded(
            frozenset(
                (resource.group_resource, name) for word, name in scope.excluded for resource in self._resources(word)
            )
        )
        self._single_overwritten = [request for request in self._overwritten if request[1]]
        if any(name for _, name in self._requests):
            self._requests += self._single_overwritten
        namespaces = None if scope.namespace is None else [scope.namespace]
        self.seek = objects.seek(namespaces, self._may_concern)
        """A function that lets a scan skip irrelevant etcd keys. Keys that `concerns` accepts are never skipped."""
        in_all_namespaces = objects.seek(None, _may_be_lost)
        self._seek_nearby = in_all_namespaces if namespaces is None else objects.seek(namespaces, _may_be_lost)
        self._seek_anywhere = None if scope.with_other_keys else in_all_namespaces
        self._unfinished: dict[bytes, int] | None = None
        self._at = lru_cache(maxsize=1)(objects.at)
        self._context = ExportContext(
            exists=lambda *_: True,
            has_selector=selects_pods(objects),
            restores_pod=restores_pod(objects),
            release=objects.release,
        )

    def everywhere(self) -> Losses:
        """Return a search for the deletions of all objects in the same source."""
        wide = Losses(self.objects, Scope())
        if self._unfinished is not None and not self._scope.with_other_keys:
            # Reuse the cached keys, because finding them requires reading every value.
            wide._unfinished = self._unfinished
        return wide

    def includes(self, obj: KubernetesObject) -> bool:
        """Check whether the object is selected and its deletion would be treated as a loss."""
        identity, labels = obj.identity, self._scope.labels
        if not identity.resource:
            return self._scope.with_other_keys
        if not self._fits(identity):
            return False
        if labels is not None and not labels.fits(mapping(obj.json, "metadata", "labels")):
            return _is_requested(identity, self._single_overwritten)
        creator = creator_of(identity, obj.json or {}, left_out(identity, obj.json, self._context), self._context)
        return creator in (Creator.NOBODY, Creator.STARTING_SERVER) or bool(self._requests) or self.is_named(identity)

    def is_finished_and_kept(self, obj: KubernetesObject) -> bool:
        """Check whether the object is within the user's selection and is a finished Job or pod that Kubernetes would
        not clean up automatically.
        """
        labels, spec = self._scope.labels, mapping(obj.json, "spec")
        if not self._fits(obj.identity) or (
            labels is not None and not labels.fits(mapping(obj.json, "metadata", "labels"))
        ):
            return False
        is_collected = bool(controller_of(obj.json)) or "ttlSecondsAfterFinished" in spec
        return not is_collected and left_out(obj.identity, obj.json, self._context) is Left.OVER

    def is_named(self, identity: Identity) -> bool:
        """Check whether the user specified this object explicitly, either as TYPE/NAME or as the namespace."""
        is_namespace = (identity.group_resource, identity.name) == ("namespaces", self._scope.namespace)
        return is_namespace or self.is_named_with_type(identity)

    def is_named_with_type(self, identity: Identity) -> bool:
        """Check whether the user specified the object as TYPE/NAME."""
        named = [request for request in (*self._requests, *self._overwritten) if request[1]]
        return _is_requested(identity, named)

    def counts_edits(self, identity: Identity) -> bool:
        """Check whether edits to the object are treated as losses."""
        return (self._scope.with_edits or _is_requested(identity, self._overwritten)) and self._fits(identity)

    def is_authored(self, obj: KubernetesObject) -> bool:
        """Check whether the object can be decoded and its content is managed by users."""
        return obj.json is not None and is_authored(obj.identity, obj.json, self._context)

    def was_authored(self, obj: KubernetesObject, state: Objects) -> bool:
        """Check whether the object was managed by a user, rather than a controller, at an earlier revision.

        `state` contains the objects at that revision. They are needed for an Endpoints object, because its Service
        determines whether a controller manages it.
        """
        context = replace(self._context, has_selector=selects_pods(state))
        return is_authored(obj.identity, obj.json, context)

    def is_edit_of(self, old: KubernetesObject, new: KubernetesObject) -> bool:
        """Check whether the change from `old` to `new` was made by a user rather than by a controller."""
        return bool(old.json and new.json and is_edit(old.identity, old.json, new.json, self._context))

    def differs(self, obj: KubernetesObject, other: JsonObject | None) -> bool:
        """Check whether the content of the version `other` differs from `obj`."""
        return bool(self.differing_fields(obj, other))

    def differing_fields(self, obj: KubernetesObject, other: JsonObject | None) -> set[str]:
        """Return the paths of the fields that differ between `obj` and the version `other`."""
        return {field.path for field in drift(obj.identity, obj.json or {}, other or {}, self._context)}

    def concerns(self, key: bytes) -> bool:
        """Check whether the key belongs to a selected object, or to a namespace or CRD whose deletion could cascade to
        a selected object.
        """
        identity = self.objects.layout.identify(key)
        if identity is None:
            return False
        if identity.group_resource == "namespaces":
            return self._scope.namespace in (None, identity.name)
        return identity.kind in CONTAINERS or self._fits(identity)

    def may_be_loss(self, old: KeyValue, new: KeyValue | None) -> bool:
        """Check whether the change from `old` to `new` may be a deletion or unwanted edit of a selected object.

        The two versions of the etcd key can come from any backup of the cluster.
        """
        is_same = new is not None and new.create_revision == old.create_revision
        if new is not None and is_same and not self._is_terminating(new):
            return self._counts_edits_of_key(old.key) and any(
                self._loss(self.objects.decode(old), self.objects.decode(new).json or {}, self.objects.revision)
            )
        obj = self.objects.decode(old)
        return obj.identity.kind in CONTAINERS or self.includes(obj)

    def since_end(self, present: Present) -> Iterator[Loss]:
        """Compare the selected objects at the source's last revision with the live cluster, and yield the losses since
        that revision.
        """
        versions = present.versions if isinstance(present, _LaterState) else {}

        def may_be_lost(head: Head) -> bool:
            is_unchanged = versions.get(head.key) == head.mod_revision
            return self._fits(head.identity) and (not is_unchanged or self.counts_edits(head.identity))

        for obj in self.at_end(may_be_lost):
            yield from self._loss(obj, present(obj), self.objects.revision)

    def at_end(self, is_wanted: Callable[[Head], bool]) -> Iterator[KubernetesObject]:
        """Yield the selected objects that exist at the source's last revision and satisfy `is_wanted`."""
        keys = {head.key for head in self.objects.heads(seek=self.seek) if is_wanted(head)}
        _ = self.objects.resources
        return filter(self.includes, self.objects.objects(only=keys) if keys else ())

    def until(self, later: Objects) -> Iterator[Loss]:
        """Compare this source's last revision with a later state of the cluster, and yield the deletions and unwanted
        edits in between. Objects that the user did not select are included too.
        """
        _ = self.objects.resources
        for key, before, after in differing(self.objects, later, Selection(seek=self._seek_anywhere)):
            if before is None or not self._may_matter(key):
                continue
            is_same = after is not None and after.create_revision == before.create_revision
            if after is not None and is_same and (self._counts_edits_of_key(key) or _is_helm_key(key)):
                yield from self._loss(
                    self.objects.decode(before), later.decode(after).json or {}, self.objects.revision
                )
                continue
            if after is not None and is_same and deletion_timestamp.is_terminating(after) is False:
                continue
            obj = self.objects.decode(before)
            if not is_terminating(obj.json) and (
                after is None or not is_same or is_terminating(later.decode(after).json)
            ):
                yield Loss(obj, self.objects.revision, self)

    def after(self, first: Revision, *, is_oldest: bool = False) -> Iterator[Loss]:
        """Yield the deletions and edits after revision `first`, newest first, including the deletions of unselected
        objects.

        Changes in other namespaces only serve to show whether an incident started in older history. If no older history
        will be searched, set `is_oldest` so that they can be skipped.
        """
        return self.among(Selection(seek=self._seek_nearby if is_oldest else self._seek_anywhere), first)

    def among(self, selection: Selection, first: Revision) -> Iterator[Loss]:
        """Yield the deletions and edits of the keys in `selection` after revision `first`, newest first.

        The most recent part of the history is read first, because most callers stop before they need the rest.
        """
        last = self.objects.revision
        if last - first > _PARTS[0]:
            selection = self._with_endings(selection, first)
        for length in _PARTS:
            start = Revision(self.objects.revision - length)
            # Search the newest `length` revisions separately only if the remaining history is much longer than that.
            if start - first > 2 * length:
                yield from self._between(selection, start, last)
                last = start
        yield from self._between(selection, first, last)

    def _with_endings(self, selection: Selection, first: Revision) -> Selection:
        """Narrow `selection` to the keys whose objects may have been deleted after revision `first`, so that the search
        skips the status updates that make up most of the history.

        A deletion cannot be cancelled, so such an object has either been removed or is still Terminating. The selection
        is not narrowed if the search also covers edits, or if the source does not support this optimisation.
        """
        source = self.objects.source
        if self._has_edits or not isinstance(source, RepositorySource) or source.revision != self.objects.revision:
            return selection
        seek = selection.seek or (lambda key: key)
        keys = source.deleted_keys(Revision(first + 1), seek)
        unfinished = self._unfinished_endings(selection)
        keys.update(key for key, written in unfinished.items() if written > first and seek(key) == key)
        return replace(selection, seek=seek_among(keys))

    def _unfinished_endings(self, selection: Selection) -> dict[bytes, int]:
        """Return the etcd keys of Helm release records and of Terminating objects, with their mod revisions.

        This requires reading every value, so only `selection` is searched. The result of a full search is cached and
        reused, so the result may include keys outside `selection`.
        """
        if self._unfinished is not None:
            return self._unfinished
        items = self.objects.source.items(selection)
        endings = (item for item in items if _is_helm_key(item.key) or self._is_terminating(item))
        found = {item.key: item.mod_revision for item in endings}
        if selection.seek is self._seek_anywhere:
            self._unfinished = found
        return found

    def _between(self, selection: Selection, first: Revision, last: Revision) -> Iterator[Loss]:
        source, _ = self.objects.source, self.objects.resources
        writes = [
            (Revision(record.revision.main), record.item.key, is_ending)
            for record in source.records(selection, Revision(first + 1))
            if record.revision.main <= last and self._may_matter(record.item.key)
            if (is_ending := record.revision.tombstone or self._is_terminating(record.item))
            or self._counts(record.item)
        ]
        for main, key, is_ending in reversed(writes):
            before = Revision(main - 1)
            old, new = source.get(key, before), None if is_ending else source.get(key, main)
            if old is not None:
                after = None if new is None else self.objects.decode(new).json or {}
                yield from self._loss(self.objects.decode(old), after, before)
            elif new is not None:
                yield Loss(self.objects.decode(new), before, self, change=Change.CREATED)

    def edits_and_additions(self, first: Revision, last: Revision) -> Iterator[Loss]:
        """Yield the edits and creations that users made to selected objects after revision `first` and up to `last`,
        oldest first.
        """
        source = self.objects.source
        for revision, item in source.records(Selection(seek=self.seek), Revision(first + 1)):
            if revision.main > last:
                return
            if revision.tombstone or not self.concerns(item.key):
                continue
            new, before = self.objects.decode(item), Revision(revision.main - 1)
            if not self.includes(new) or not is_authored(new.identity, new.json, self._context):
                continue
            if (stored := source.get(item.key, before)) is None:
                if not controller_of(new.json):
                    yield Loss(new, before, self, change=Change.CREATED)
                continue
            old = self.objects.decode(stored)
            if (
                old.json
                and new.json
                and self.differs(old, new.json)
                and is_edit(old.identity, old.json, new.json, self._context)
            ):
                yield Loss(old, before, self, change=Change.CHANGED, after=new.json)

    def _loss(self, obj: KubernetesObject, after: JsonObject | None, revision: Revision) -> Iterator[Loss]:
        """Compare an object's old version (`obj`) with its new one (`after`), and yield a `Loss` if the change is a
        deletion or an edit that the search is looking for.
        """
        if is_terminating(obj.json) or after == {}:
            return
        is_marked_now = is_uninstalling(after) and not is_uninstalling(obj.json)
        if is_marked_now or not is_same_and_whole(obj.json, after):
            yield Loss(obj, revision, self)
        elif obj.json and after and self.counts_edits(obj.identity):
            change = Loss(obj, revision, self, change=Change.CHANGED, after=after)
            if is_edit(obj.identity, obj.json, after, self._context):
                yield change
            elif self.is_named_with_type(obj.identity) and changes_content(
                obj.identity, obj.json, after, self._context
            ):
                yield change._replace(is_by_controller=True)

    def _counts(self, item: KeyValue) -> bool:
        """Check whether an etcd write may be part of an incident.

        The creation of an object can be, because a Helm operation starts by creating a release record, and a faulty
        change may create objects as well as edit them.
        """
        if item.version > 1:
            return self._counts_edits_of_key(item.key)
        return _is_helm_key(item.key) or (self._scope.with_edits and self.concerns(item.key))

    def _is_terminating(self, item: KeyValue) -> bool:
        if item.version > 1 and _is_helm_key(item.key) and is_uninstalling(self.objects.decode(item).json):
            return True
        return deletion_timestamp.is_terminating(item) is not False and is_terminating(self.objects.decode(item).json)

    def _counts_edits_of_key(self, key: bytes) -> bool:
        identity = self.objects.layout.identify(key) if self._has_edits else None
        return identity is not None and self.counts_edits(identity)

    def causes(self, loss: Loss) -> set[Reference]:
        """Return the objects whose deletion may have caused this loss, such as the lost object's owners, namespace and
        CRD, if their deletion had already started at the time.
        """
        identity, json = loss.object.identity, loss.object.json or {}
        then = self._at(loss.revision)
        return self.ending_containers(loss) | {
            reference
            for reference in deleted_with(identity, json)
            if _is_scoped_right(then, reference)
            and ((owner := look_up(then, reference)) is None or is_terminating(owner.json))
        }

    def ending_containers(self, loss: Loss) -> set[Reference]:
        """Return the namespace and CRD of a lost object if they were already terminating when it was lost."""
        needed = needs(loss.object.identity, loss.object.json or {})
        containers = (reference for reference in needed if reference.kind in CONTAINERS)
        return {reference for reference in containers if is_terminating(_json(self._at(loss.revision), reference))}

    def needs(self, loss: Loss) -> set[Reference]:
        """Return the direct and indirect dependencies of a lost object. Restoring the object normally also restores any
        that are missing.
        """
        found, waiting = set[Reference](), [loss.object]
        while waiting:
            obj = waiting.pop()
            identity, json = obj.identity, obj.json or {}
            new = {*needs(identity, json), *uses(identity, json), *storage_of(identity, json)} - found
            found |= new
            indirect = (reference for reference in new if reference.kind in _WITH_OWN_NEEDS)
            waiting += filter(None, (look_up(self._at(loss.revision), reference) for reference in indirect))
        return found

    def has_named(self, revision: Revision) -> bool:
        """Check whether every object that the user specified by name exists at `revision` and is not terminating.

        With `--prune`, the result is always true, because the user may have specified an object in order to delete it.
        """
        return self._scope.prunes or all(
            any(not is_terminating(obj.json) for obj in self._named(self._at(revision), resources, name))
            for resources, name in self._requests
            if name
        )

    def has_scope(self) -> bool:
        """Check whether the selected objects are present at the source's last revision.

        At least one selected object must exist. Every object that the user specified by name must also exist, except in
        a restore with `--prune`.
        """
        heads = self.objects.heads(seek=self.seek)
        return any(self._fits(head.identity) for head in heads) and self.has_named(self.objects.revision)

    def _named(self, objects: Objects, resources: Iterable[Resource], name: str) -> Iterator[KubernetesObject]:
        for resource in resources:
            yield from objects.objects(Choice(resource, self._scope.namespace if resource.namespaced else None, name))

    def _resources(self, word: str) -> tuple[Resource, ...]:
        try:
            return (self.objects.find(word),)
        except errors.ResourceUnknown:
            return tuple(self.objects.resources.in_category(word))

    def _may_concern(self, resource: Resource) -> bool:
        if resource.kind in CONTAINERS:
            return True
        if not _may_be_lost(resource):
            return False
        requests = (*self._requests, *self._single_overwritten)
        if any(named.group_resource == resource.group_resource for resources, _ in requests for named in resources):
            return True
        return not self._requests and (resource.namespaced or not self._scope.namespace)

    def _may_matter(self, key: bytes) -> bool:
        identity = self.objects.layout.identify(key)
        if identity is None or not identity.resource:
            return self._scope.with_other_keys
        return not is_record(identity.group, identity.resource)

    def _fits(self, identity: Identity) -> bool:
        if not identity.resource or is_record(identity.group, identity.resource) or self._excluded.has(identity):
            return False
        wanted = self._scope.namespace
        if _is_requested(identity, self._single_overwritten):
            return wanted is None or identity.namespace in ("", wanted)
        place = identity.name if identity.group_resource == "namespaces" else identity.namespace
        if wanted is not None and place != wanted and (place or not self._requests):
            return False
        return not self._requests or _is_requested(identity, self._requests)


def present_in(later: Objects) -> Present:
    """Return a function that looks up objects in a later version of the same etcd, without decoding unchanged objects again."""
    return _LaterState(later)


class _LaterState:
    """A later state of the cluster, which can be used as a `Present` function to look up objects. It records each key's
    `mod_revision` so that unchanged objects can be skipped.
    """

    def __init__(self, later: Objects) -> None:
        self._later = later
        source = later.source
        if isinstance(source, LiveSource):
            self.versions = source.mod_revisions(later.settings.at)
        else:
            entries = source.keys(Selection(), later.settings.at, sizes=False)
            self.versions = {entry.key: entry.mod_revision for entry in entries}
        _ = later.resources

    def __call__(self, obj: KubernetesObject) -> JsonObject | None:
        now = obj if self.versions.get(obj.key) == obj.mod_revision else self._later.read(obj.key)
        return None if now is None else now.json or {}


def _is_helm_key(key: bytes) -> bool:
    return RECORD_PREFIX.encode() in key


def _may_be_lost(resource: Resource) -> bool:
    return not is_record(resource.group, resource.resource)


def _is_requested(identity: Identity, requests: _Requests) -> bool:
    return any(
        resource.group_resource == identity.group_resource and name in ("", identity.name)
        for resources, name in requests
        for resource in resources
    )


def _json(objects: Objects, reference: Reference) -> dict[str, object] | None:
    found = look_up(objects, reference)
    return found.json if found is not None else None


def _is_scoped_right(objects: Objects, reference: Reference) -> bool:
    resource = objects.of_kind(reference.group, reference.kind)
    return resource is not None and resource.namespaced == bool(reference.namespace)
