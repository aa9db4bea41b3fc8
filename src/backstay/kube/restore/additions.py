"""Find selected objects that exist in the live cluster but not in the source, and delete them if `--prune` is given."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace

from backstay import errors
from backstay.errors.findings import Severity
from backstay.kube.api_server import ApiServer, Endpoint, Served
from backstay.kube.api_server.client import TypeUnavailable
from backstay.kube.disks import claim_named_by
from backstay.kube.export import ExportContext
from backstay.kube.export.creators import Creator, controller_of, creator_of
from backstay.kube.export.drift import is_authored
from backstay.kube.export.exclusions import is_record, left_out
from backstay.kube.export.facts import look_up
from backstay.kube.export.references import CONTAINERS, FIRST_NAMESPACE, Reference, deleted_with, needs, owners, uses
from backstay.kube.finalizers import is_terminating, pending_deletion
from backstay.kube.objects.cluster import Objects
from backstay.kube.objects.excerpt import is_excerpt
from backstay.kube.restore.conflicts import CHANGED_SINCE_PLAN, has_changed
from backstay.kube.restore.live_objects import Living, identity_of
from backstay.kube.restore.selection import Wanted
from backstay.kube.restore.steps import Addition, Plan
from backstay.kube.safe_access import mapping, mappings, text
from backstay.kube.values import Identity, JsonObject
from backstay.kube.volume_snapshots import CONTENTS, RESTORED_SUFFIX
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import poll

_TRIES = 5
_DEFINITION = "CustomResourceDefinition"
STORAGE = ("PersistentVolumeClaim", "PersistentVolume", "VolumeSnapshot", "VolumeSnapshotContent")
HOLD_DATA = (*STORAGE, *CONTAINERS)
_ONLY_IF_NAMED = "so --prune deletes it only if you specify it as TYPE/NAME"
_API_SERVERS = ("kube-apiserver", "k3s", "kubelite")
"""The field manager names of the API servers, which create the built-in roles."""


class Cascade:
    """An index of the objects that Kubernetes deletes along with an owner, namespace, CRD, Service or ServiceAccount."""

    def __init__(self, objects: Iterable[Addition]) -> None:
        self._dependents: dict[Reference, list[Addition]] = {}
        for obj in objects:
            containers = (needed for needed in needs(obj.identity, obj.living) if needed.kind in CONTAINERS)
            for parent in (*containers, *deleted_with(obj.identity, obj.living)):
                self._dependents.setdefault(parent, []).append(obj)

    def at_risk(self, deleted: Addition) -> list[Addition]:
        """Return all dependents of `deleted` that are at risk of being deleted with it. This includes dependents that
        also have other owners.
        """
        return self._follow([deleted], spares_shared=False)

    def taken(self, deleted: Iterable[Addition]) -> list[Addition]:
        """Return the additional objects that Kubernetes will delete if all of `deleted` are deleted."""
        return self._follow(deleted, spares_shared=True)

    def _follow(self, deleted: Iterable[Addition], *, spares_shared: bool) -> list[Addition]:
        waiting = [obj.reference for obj in deleted]
        gone, found = set(waiting), []
        while waiting:
            parent = waiting.pop()
            for obj in self._dependents.get(parent, ()):
                if obj.reference not in gone and not (spares_shared and _outlives(obj, parent, gone)):
                    gone.add(obj.reference)
                    waiting.append(obj.reference)
                    found.append(obj)
        return found


def _outlives(obj: Addition, parent: Reference, gone: set[Reference]) -> bool:
    """Check whether the object survives the deletion of its owner `parent` because it has another owner that remains."""
    all_owners = [references for _, references in owners(obj.identity, obj.living)]
    return any(parent in owner for owner in all_owners) and any(map(gone.isdisjoint, all_owners))


def why_incomplete(objects: Objects) -> str:
    """Return the reason the source may be missing objects that existed in the cluster, or an empty string if it appears
    to be complete.
    """
    source = objects.source
    if damage := [finding for finding in source.findings if finding.severity is Severity.ERROR]:
        return f"it is corrupt ({damage[0].code}), so objects may be missing"
    if is_excerpt(objects) or look_up(objects, FIRST_NAMESPACE) is None:
        return "it contains only a subset of the objects"
    if source.salvaged_at is not None and objects.revision <= source.salvaged_at:
        return "it was salvaged from a corrupt file, so objects may be missing"
    return ""


class Additions:
    """A search for objects that exist in the live cluster but not in the source `objects`."""

    def __init__(self, objects: Objects, wanted: Wanted, living: Living, served: Served) -> None:
        self._objects, self._wanted, self._living, self._served = objects, wanted, living, served
        self._named = {_name(identity) for identity in map(objects.layout.identify, wanted.keys) if identity}
        seek = None
        if wanted.namespace is not None:
            # Objects in other namespaces are not listed or pruned unless the user specified them by name.
            seek = objects.seek({wanted.namespace, *(namespace for _, namespace, _ in self._named if namespace)})
        self._stored = {_name(head.identity) for head in objects.heads(seek=seek)}
        self._context = ExportContext(exists=lambda *_: True, has_selector=self._has_selector, release=served.release)
        self._cascade = Cascade(())
        self._older: Addition | None = None
        self._users: dict[Reference, str] = {}
        """The objects that are still in use by a patched or excluded object, each mapped to a description of what uses it."""

    def find(self, plan: Plan, *, prunes: bool) -> None:
        """Find the objects that were added since the backup and record them in `plan.added`. Types that cannot be
        listed are recorded in `plan.unlisted`.
        """
        plan.added += filter(
            self._is_added, self._list(self._living, self._groups(), self._has_chosen_type, plan.unlisted)
        )
        self._older = next(filter(self._is_older, plan.added), None)
        if self._older is not None:
            plan.warnings.append(
                f"{self._older.reference} was created before the backup but is not in it: either the backup is "
                "incomplete or etcd has since been restored"
            )
        if prunes and plan.added:
            is_local = all(addition.identity.namespace for addition in plan.added)
            living = self._living if is_local else self._living.in_all_namespaces()

            def may_depend(kind: str, endpoint: Endpoint) -> bool:
                return (endpoint.namespaced or not is_local) and self._is_backed_up(kind, endpoint)

            present = list(self._list(living, self._served.groups(), may_depend, plan.unknown_dependents))
            self._cascade = Cascade(present)
            self._users = dict(self._find_users(plan, present))
            for addition in plan.added:
                addition.why = self._why_kept(addition, plan)
                addition.is_pruned = not addition.why

    def add_dependents(self, plan: Plan) -> None:
        """Add the dependents of pruned objects to the plan, because Kubernetes deletes them too. They are then also
        shown to the user and saved.

        Dependents that a controller creates are normally omitted. Rollout revisions and objects that may hold data are
        always added.
        """
        listed = {addition.reference: addition for addition in plan.added}
        for obj in self._cascade.taken(plan.pruned):
            if obj.identity.kind in HOLD_DATA or self._creator(obj) in (Creator.NOBODY, Creator.HISTORY):
                listed[obj.reference] = replace(obj, is_pruned=True, is_dependent=True)
        plan.added = list(listed.values())

    def _find_users(self, plan: Plan, present: Sequence[Addition]) -> Iterator[tuple[Reference, str]]:
        """Yield the objects that must not be pruned because a patched or excluded object refers to them.

        Patched and excluded objects intentionally differ from the source, so they may depend on objects that the source
        does not contain.
        """
        for step in plan.steps:
            if step.unpatched is not None:
                new = _referred(step.identity, step.stored) - _referred(step.identity, step.unpatched)
                yield from ((reference, f"the patched {step.reference}") for reference in new)
        for obj in present:
            if self._wanted.excluded.has(obj.identity):
                used = _referred(obj.identity, obj.living)
                yield from ((reference, f"the excluded {obj.reference}") for reference in used)

    def _list(
        self, living: Living, groups: Sequence[str], is_wanted: Callable[[str, Endpoint], bool], unlisted: list[str]
    ) -> Iterator[Addition]:
        """Yield the live objects of the wanted types. Types that cannot be listed are appended to `unlisted`."""
        for group in groups:
            try:
                types = list(self._served.stored_types(group))
            except errors.ApiForbidden, TypeUnavailable:
                types = []
                unlisted += [group] if any(resource.group == group for resource in self._objects.resources) else []
            for kind, endpoint in types:
                try:
                    for obj in living.in_namespace(endpoint, kind) if is_wanted(kind, endpoint) else ():
                        identity = identity_of(kind, endpoint, obj)
                        yield Addition(
                            identity=identity, living=obj, path=endpoint.path(identity.namespace, identity.name)
                        )
                except errors.ApiForbidden, TypeUnavailable:
                    unlisted.append(identity_of(kind, endpoint, {}).group_resource)

    def _groups(self) -> Sequence[str]:
        resources = self._wanted.resources
        if not resources or self._names_containers:
            return self._served.groups()
        return sorted({resource.group for resource in resources})

    @property
    def _names_containers(self) -> bool:
        return any(resource.startswith(("namespaces", "customresourcedefinitions")) for resource, _, _ in self._named)

    def _is_added(self, obj: Addition) -> bool:
        if _name(obj.identity) in self._stored or not self._is_chosen(obj.identity, obj.living):
            return False
        if _name(obj.identity) in self._named:
            return True
        if self._is_displaced(obj) or self._goes_with_namespace(obj):
            return False
        if obj.identity.group_resource == CONTENTS and (
            (CONTENTS, "", obj.identity.name.removesuffix(RESTORED_SUFFIX)) in self._stored
        ):
            return False  # An earlier restore created this VolumeSnapshotContent for a snapshot in the source.
        return not controller_of(obj.living) and self._creator(obj) is Creator.NOBODY

    def _is_displaced(self, obj: Addition) -> bool:
        """Check whether the object is a PersistentVolume whose PVC was passed to `--replace`. The restore unbinds such
        a volume from the PVC and deliberately keeps it.
        """
        claim = claim_named_by(obj.living) if obj.identity.kind == "PersistentVolume" else None
        return claim is not None and Reference("", "PersistentVolumeClaim", *claim) in self._wanted.replaceable

    def _goes_with_namespace(self, obj: Addition) -> bool:
        name = obj.identity.namespace
        return bool(name) and is_terminating(self._living.referred(Reference("", "Namespace", "", name)))

    def _is_older(self, obj: Addition) -> bool:
        """Check whether the object was last written at or before the source's revision. If so, it probably existed when
        the source was saved, so a complete source would contain it.
        """
        version = text(obj.living, "metadata", "resourceVersion")
        return version.isdecimal() and int(version) <= self._objects.revision

    def _creator(self, obj: Addition) -> Creator:
        """Determine whether a user or a Kubernetes component created the object. A Terminating object is treated like
        any other, because it is still in effect.
        """
        identity, metadata = obj.identity, mapping(obj.living, "metadata")
        whole = {**obj.living, "metadata": {**metadata, "deletionTimestamp": ""}}
        creator = creator_of(identity, whole, left_out(identity, whole, self._context), self._context)
        managers = {text(entry, "manager") for entry in mappings(metadata, "managedFields")}
        if managers and managers.isdisjoint(_API_SERVERS) and is_authored(identity, whole, self._context):
            # This includes a user's copy of a built-in role, which has the same bootstrapping label.
            return Creator.NOBODY
        return creator

    def _has_chosen_type(self, kind: str, endpoint: Endpoint) -> bool:
        wanted = self._wanted
        resource = identity_of(kind, endpoint, {}).group_resource
        if (resource, "") in wanted.excluded.names:
            return False
        if wanted.keys and not self._names_containers:
            return any(name[0] == resource for name in self._named - self._stored)
        if wanted.resources and not wanted.keys:
            return any(chosen.group_resource == resource for chosen in wanted.resources)
        if wanted.namespace is not None and not endpoint.namespaced and not wanted.keys:
            return False
        return self._is_backed_up(kind, endpoint)

    def _is_backed_up(self, kind: str, endpoint: Endpoint) -> bool:
        if is_record(endpoint.group, endpoint.resource):
            return False
        resource = identity_of(kind, endpoint, {}).group_resource
        # An aggregated API may store its objects outside this etcd, in which case they are not in any backup.
        is_known = self._objects.resources.of_kind(endpoint.group, kind) is not None
        return is_known or bool(self._living.referred(Reference("apiextensions.k8s.io", _DEFINITION, "", resource)))

    def _is_chosen(self, identity: Identity, living: JsonObject) -> bool:
        wanted = self._wanted
        if wanted.excluded.has(identity):
            return False
        if wanted.labels is not None and not wanted.labels.fits(mapping(living, "metadata", "labels")):
            return False
        containers = {
            ("namespaces", "", identity.namespace),
            ("customresourcedefinitions.apiextensions.k8s.io", "", identity.group_resource),
        }
        return not wanted.keys or not self._named.isdisjoint({_name(identity), *containers})

    def _why_kept(self, addition: Addition, plan: Plan) -> str:
        if "persistentvolumeclaims" in plan.unknown_dependents:
            return "backstay cannot list PVCs, so it cannot check whether deleting this object would also delete a PVC"
        at_risk = self._cascade.at_risk(addition)
        namespace = self._wanted.namespace
        for obj in at_risk if namespace is not None else ():
            if obj.identity.namespace not in ("", namespace):
                return f"deleting it would also delete {obj.reference}, which is outside the namespace {namespace}"
        for obj in at_risk:
            if self._wanted.excluded.has(obj.identity):
                return f"deleting it would also delete {obj.reference}, which is excluded"
        if _name(addition.identity) in self._named:
            return ""
        if self._older is not None:
            return f"the backup may be incomplete, {_ONLY_IF_NAMED}"
        if addition.identity.kind in HOLD_DATA:
            return f"it may contain data, {_ONLY_IF_NAMED}"
        for obj in (addition, *at_risk):
            if obj.reference in self._users:
                return f"{self._users[obj.reference]} refers to {obj.reference}, {_ONLY_IF_NAMED}"
        for obj in at_risk:
            if obj.identity.kind in HOLD_DATA or _name(obj.identity) in self._stored:
                return f"deleting it would also delete {obj.reference}, {_ONLY_IF_NAMED}"
        return ""

    def _has_selector(self, namespace: str, name: str) -> bool:
        return bool(mapping(self._living.referred(Reference("", "Service", namespace, name)), "spec", "selector"))


def prune(api: ApiServer, additions: Sequence[Addition], wait_seconds: float) -> None:
    """Delete the objects and wait for them to disappear. If an object remains, the reason is stored in its `why` attribute."""
    waiting = []
    for addition in additions:
        try:
            addition.why = "" if addition.is_dependent else _delete(api, addition)
        except TypeUnavailable as failure:
            addition.why = failure.why
        waiting += [] if addition.why else [addition]
    for _ in poll(SystemClock(), timeout=wait_seconds, interval=0.5):
        for addition in waiting:
            try:
                found = api.get(addition.path)
            except TypeUnavailable as failure:
                addition.why = failure.why
                continue
            addition.is_gone = found is None
            if (deletion := pending_deletion(found)) is not None:
                addition.why = f"it is still being deleted; {deletion}"
            elif found is not None and addition.is_dependent:
                addition.why = "Kubernetes did not delete it along with its owner"
            else:
                addition.why = "" if found is None else "it was recreated by another client"
        waiting = [addition for addition in waiting if not addition.is_gone]
        if not waiting:
            return


def _delete(api: ApiServer, addition: Addition) -> str:
    """Delete the object unless it has changed since it was saved. Return the reason for a failure, or an empty string
    on success.
    """
    # Retry on conflict, because a controller may update the status between the read and the delete.
    for _ in range(_TRIES):
        found = api.get(addition.path)
        if found is None:
            return ""
        if has_changed(addition.living, found):
            return CHANGED_SINCE_PLAN
        version = {name: text(found, "metadata", name) for name in ("uid", "resourceVersion")}
        answer = api.call("DELETE", addition.path, {"preconditions": version, "propagationPolicy": "Background"})
        if answer.status != 409:
            break
    return "" if answer.is_success or answer.status == 404 else answer.message


def _referred(identity: Identity, obj: JsonObject) -> set[Reference]:
    return {*needs(identity, obj), *uses(identity, obj)}


def _name(identity: Identity) -> tuple[str, str, str]:
    return identity.group_resource, identity.namespace, identity.name
