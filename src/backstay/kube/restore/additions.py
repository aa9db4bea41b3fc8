"""Finds the objects of the selection that the running cluster has and the source lacks, and deletes them for --prune."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from backstay import errors
from backstay.kube.api_server import ApiServer, Endpoint, Served
from backstay.kube.compare import compare_objects
from backstay.kube.compare.noise import STANDARD
from backstay.kube.export import ExportContext
from backstay.kube.export.creators import Creator, controller_of, creator_of
from backstay.kube.export.exclusions import is_record, left_out
from backstay.kube.export.references import Reference, owners
from backstay.kube.finalizers import pending_deletion
from backstay.kube.objects.cluster import Objects
from backstay.kube.restore.live_objects import Living
from backstay.kube.restore.selection import Wanted
from backstay.kube.restore.steps import Addition, Plan
from backstay.kube.safe_access import mapping, text
from backstay.kube.values import Identity, JsonObject
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import poll

_TRIES = 5
_CLAIM, _DEFINITION = "PersistentVolumeClaim", "CustomResourceDefinition"
_HOLD_DATA = (_CLAIM, "PersistentVolume", "VolumeSnapshot", "VolumeSnapshotContent", "Namespace", _DEFINITION)


class Additions:
    """Compares the names in the cluster with those in `objects`."""

    def __init__(self, objects: Objects, wanted: Wanted, living: Living, served: Served) -> None:
        self._objects, self._wanted, self._living, self._served = objects, wanted, living, served
        self._stored = {_name(head.identity) for head in objects.heads()}
        self._named = {_name(identity) for identity in map(objects.layout.identify, wanted.keys) if identity}
        self._context = ExportContext(has_selector=self._has_selector, release=served.release)

    def find(self, plan: Plan, *, prunes: bool) -> None:
        """Fill `plan.added` and `plan.unlisted`."""
        for group in self._groups():
            try:
                types = list(self._served.stored_types(group))
            except (errors.ApiForbidden, errors.ApiUnreachable):
                types = []
                plan.unlisted += [group] if any(resource.group == group for resource in self._objects.resources) else []
            for kind, endpoint in types:
                try:
                    plan.added += self._of_type(kind, endpoint)
                except (errors.ApiForbidden, errors.ApiUnreachable):
                    plan.unlisted.append(_identity(kind, endpoint, {}).group_resource)
        if prunes and plan.added:
            protected = self._owners_of_data(plan)
            for addition in plan.added:
                addition.why = self._why_kept(addition, protected)
                addition.is_pruned = not addition.why

    def _groups(self) -> Sequence[str]:
        resources = self._wanted.resources
        if not resources or self._names_containers:
            return self._served.groups()
        return sorted({resource.group for resource in resources})

    @property
    def _names_containers(self) -> bool:
        return any(resource.startswith(("namespaces", "customresourcedefinitions")) for resource, _, _ in self._named)

    def _of_type(self, kind: str, endpoint: Endpoint) -> Iterator[Addition]:
        if is_record(endpoint.group, endpoint.resource) or not self._has_chosen_type(kind, endpoint):
            return
        for living in self._living.in_namespace(endpoint, kind):
            identity = _identity(kind, endpoint, living)
            if _name(identity) in self._stored or not self._is_chosen(identity, living) or controller_of(living):
                continue
            if creator_of(identity, living, left_out(identity, living, self._context), self._context) is Creator.NOBODY:
                yield Addition(identity=identity, living=living, path=endpoint.path(identity.namespace, identity.name))

    def _has_chosen_type(self, kind: str, endpoint: Endpoint) -> bool:
        wanted, resource = self._wanted, _identity(kind, endpoint, {}).group_resource
        if wanted.keys and not self._names_containers:
            return any(name[0] == resource for name in self._named - self._stored)
        if wanted.resources and not wanted.keys:
            return any(chosen.group_resource == resource for chosen in wanted.resources)
        if wanted.namespace is not None and not endpoint.namespaced and not wanted.keys:
            return False
        # An aggregated API may keep its objects outside this etcd. Then no backup has them, however old they are.
        is_known = self._objects.resources.of_kind(endpoint.group, kind) is not None
        return is_known or bool(self._living.referred(Reference("apiextensions.k8s.io", _DEFINITION, "", resource)))

    def _is_chosen(self, identity: Identity, living: JsonObject) -> bool:
        wanted = self._wanted
        if wanted.labels is not None and not wanted.labels.fits(mapping(living, "metadata", "labels")):
            return False
        containers = {
            ("namespaces", "", identity.namespace),
            ("customresourcedefinitions.apiextensions.k8s.io", "", identity.group_resource),
        }
        return not wanted.keys or not self._named.isdisjoint({_name(identity), *containers})

    def _why_kept(self, addition: Addition, protected: set[str]) -> str:
        if _name(addition.identity) in self._named:
            return ""
        if addition.identity.kind in _HOLD_DATA:
            return "it may hold data, so --prune deletes it only if you name it as TYPE/NAME"
        if text(addition.living, "metadata", "uid") in protected:
            return "it owns a claim or an object of the backup, so --prune deletes it only if you name it as TYPE/NAME"
        return ""

    def _owners_of_data(self, plan: Plan) -> set[str]:
        """The uids of the objects whose deletion would make Kubernetes delete a claim, or an object of the source."""
        waiting = [(step.identity, step.living) for step in plan.steps if step.living]
        waiting += [(added.identity, added.living) for added in plan.added if added.identity.kind in _HOLD_DATA]
        if (claims := self._served.find("v1", _CLAIM)) is not None:
            waiting += [
                (_identity(_CLAIM, claims, claim), claim) for claim in self._living.in_namespace(claims, _CLAIM)
            ]
        uids: set[str] = set()
        while waiting:
            identity, living = waiting.pop()
            for owner, references in owners(identity, living):
                if text(owner, "uid") not in uids:
                    uids.add(text(owner, "uid"))
                    waiting += [(identity, found) for found in map(self._living.referred, references) if found]
        return uids

    def _has_selector(self, namespace: str, name: str) -> bool:
        return bool(mapping(self._living.referred(Reference("", "Service", namespace, name)), "spec", "selector"))


def prune(api: ApiServer, additions: Sequence[Addition], wait_seconds: float) -> None:
    """Delete the objects, and wait until they are gone. An object that stays gets the reason as `why`."""
    waiting = []
    for addition in additions:
        addition.why = _delete(api, addition)
        waiting += [] if addition.why else [addition]
    for _ in poll(SystemClock(), timeout=wait_seconds, interval=0.5):
        for addition in waiting:
            found = api.get(addition.path)
            addition.is_gone = found is None
            if (deletion := pending_deletion(found)) is not None:
                addition.why = f"it is still being deleted; {deletion}"
            else:
                addition.why = "" if found is None else "somebody has created it again"
        waiting = [addition for addition in waiting if not addition.is_gone]
        if not waiting:
            return


def _delete(api: ApiServer, addition: Addition) -> str:
    """Delete the object if it still has the content that was saved. Returns why that failed."""
    for _ in range(_TRIES):  # a controller may write its status in between
        found = api.get(addition.path)
        if found is None:
            return ""
        if compare_objects(addition.living, found, STANDARD):
            return "somebody changed the object after the restore was planned"
        version = {name: text(found, "metadata", name) for name in ("uid", "resourceVersion")}
        answer = api.call("DELETE", addition.path, {"preconditions": version, "propagationPolicy": "Background"})
        if answer.status != 409:
            break
    return "" if answer.is_success or answer.status == 404 else answer.message


def _identity(kind: str, endpoint: Endpoint, living: JsonObject) -> Identity:
    return Identity(
        group=endpoint.group,
        version=endpoint.api_version.rpartition("/")[2],
        resource=endpoint.resource,
        kind=kind,
        namespace=text(living, "metadata", "namespace"),
        name=text(living, "metadata", "name"),
    )


def _name(identity: Identity) -> tuple[str, str, str]:
    return identity.group_resource, identity.namespace, identity.name
