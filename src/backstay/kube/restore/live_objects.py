"""Read and cache the objects of the live cluster, using one LIST request per kind.

If only one namespace is restored, most lookups list only that namespace and fetch other objects individually, because
the user may not be allowed to list them. Objects are also fetched individually if listing their type fails, because the
API server can still report which objects are missing when a conversion webhook is down. `TypeUnavailable` is raised if
an object cannot be read either way.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field

from backstay import errors
from backstay.kube.api_server import ApiServer, Endpoint, Served
from backstay.kube.api_server.client import ONLY_METADATA, TypeUnavailable
from backstay.kube.export.references import Reference, definition_of
from backstay.kube.finalizers import is_terminating
from backstay.kube.resources import Resource
from backstay.kube.restore.steps import Action, Step
from backstay.kube.safe_access import mappings, text
from backstay.kube.values import Identity, JsonObject, KubernetesObject

_Name = tuple[str, str]
_Type = tuple[str, str]
_MOST_FAILED_READS = 5
"""The maximum number of failed reads for a type that cannot be listed. The remaining objects are then not requested,
because each failure can take as long as a webhook timeout.
"""


@dataclass(slots=True)
class Forecast:
    """The changes that are expected in the cluster before the restore starts writing.

    `namespaces` lists the namespaces that will be deleted. `objects` maps each affected object to its new version, or
    to None if it will be deleted.
    """

    namespaces: Collection[str] = ()
    objects: dict[Reference, JsonObject | None] = field(default_factory=dict)

    def of(self, reference: Reference, present: JsonObject | None) -> JsonObject | None:
        """Return an object as it is expected to be when the restore starts writing, or None if it will have been
        deleted by then.

        An object that is already Terminating is returned even if its namespace will be deleted, so that the plan can
        report what is blocking its deletion. An entry in `objects` always takes precedence.
        """
        is_doomed = reference.namespace in self.namespaces and not is_terminating(present)
        return self.objects.get(reference, None if is_doomed else present)


class Living:
    """A cached view of the live cluster's objects, by type and name. `forget` clears the cache."""

    def __init__(self, api: ApiServer, served: Served, namespace: str | None = None) -> None:
        self._api = api
        self._served = served
        self.namespace = namespace
        self._lists: dict[_Type, dict[_Name, JsonObject]] = {}
        self._names: dict[_Type, set[_Name] | None] = {}
        self._single: dict[str, JsonObject | None] = {}
        self._failures: dict[_Type, TypeUnavailable] = {}
        self._failed_reads: Counter[_Type] = Counter()
        self._forecast = Forecast()

    @contextmanager
    def assuming(self, forecast: Forecast) -> Iterator[None]:
        """Within the `with` block, most reads return objects as they are expected to be when the restore starts
        writing, according to `forecast`.
        """
        self._forecast = forecast
        try:
            yield
        finally:
            self._forecast = Forecast()

    def find(self, endpoint: Endpoint, kind: str, namespace: str, name: str) -> JsonObject | None:
        """Return the live object with the given type and name, or None if it does not exist."""
        present = self._find(endpoint, kind, namespace, name)
        return self._forecast.of(Reference(endpoint.group, kind, namespace, name), present)

    def _find(self, endpoint: Endpoint, kind: str, namespace: str, name: str) -> JsonObject | None:
        if self.namespace is None or (endpoint.namespaced and namespace == self.namespace):
            with suppress(TypeUnavailable):
                return self._listed(endpoint, kind).get((namespace if endpoint.namespaced else "", name))
        key, path = (endpoint.api_version, kind), endpoint.path(namespace, name)
        if path not in self._single:
            if key in self._failures and self._failed_reads[key] >= _MOST_FAILED_READS:
                raise self._failures[key].with_traceback(None)
            try:
                self._single[path] = self._api.get(path)
            except TypeUnavailable:
                self._failed_reads[key] += 1
                raise
        return self._single[path]

    def all(self, endpoint: Endpoint, kind: str) -> Iterable[JsonObject]:
        """Return all objects of a type across all namespaces."""
        if self.namespace is None:
            return self.in_namespace(endpoint, kind)
        return self._foreseen(endpoint, kind, self._api.collection(endpoint.path()))

    def of(self, step: Step) -> JsonObject | None:
        """Return the live object for a step, or None if it does not exist."""
        endpoint, identity = self.endpoint(step), step.identity
        return self.find(endpoint, identity.kind, identity.namespace, identity.name) if endpoint is not None else None

    def visible_like(self, step: Step) -> list[JsonObject]:
        """Return the live objects of the step's type in all namespaces, or only in the step's namespace if the user
        may not list the others.
        """
        endpoint = self.endpoint(step)
        try:
            return list(self.all(endpoint, step.identity.kind)) if endpoint is not None else []
        except errors.ApiForbidden:
            return self.beside(step)

    def beside(self, step: Step) -> list[JsonObject]:
        """Return all live objects that have the same type and namespace as the step's object."""
        endpoint, namespace = self.endpoint(step), step.identity.namespace
        if endpoint is None:
            return []
        if self.namespace not in (None, namespace):
            return self._api.collection(endpoint.path(namespace))
        return [obj for (place, _), obj in self._listed(endpoint, step.identity.kind).items() if place == namespace]

    def endpoint(self, step: Step) -> Endpoint | None:
        """Return the API endpoint for reading a step's object, preferring the API version in which it will be written
        or was stored.
        """
        version, identity = text(step.body or step.stored, "apiVersion"), step.identity
        found = self._served.find(version, identity.kind) if version else None
        return found or self._served.in_any_version(identity.group, identity.kind)

    def read(self, reference: Reference) -> JsonObject | None:
        """Return the live object for `reference`, or None if it does not exist.

        Return an empty mapping if the user is not allowed to read it, which typically applies to classes and CRDs that
        administrators manage.
        """
        endpoint = self._served.in_any_version(reference.group, reference.kind)
        if endpoint is None or endpoint.namespaced != bool(reference.namespace):
            return None
        try:
            return self.find(endpoint, reference.kind, reference.namespace, reference.name)
        except errors.ApiForbidden:
            return {}

    def referred(self, reference: Reference) -> JsonObject | None:
        """Return the live object for `reference`, or None if it does not exist. Return an empty mapping if the user is
        not allowed to read the object or its resource type is unavailable.
        """
        try:
            return self.read(reference)
        except TypeUnavailable:
            return {}

    def require_conversion(self, step: Step) -> None:
        """Raise `TypeUnavailable` if the conversion webhook cannot return the step's object in every served version."""
        definition, identity = self.referred(definition_of(step.identity)), step.identity
        if text(definition, "spec", "conversion", "strategy") != "Webhook":
            return
        for version in mappings(definition, "spec", "versions"):
            if endpoint := self._served.find(f"{identity.group}/{text(version, 'name')}", identity.kind):
                self.find(endpoint, identity.kind, identity.namespace, identity.name)

    def present(self, obj: KubernetesObject) -> JsonObject | None:
        """Return the live counterpart of `obj`, preferably in the same API version, None if it is missing, or an empty
        mapping if unreadable.
        """
        try:
            return self.of(Step(obj.identity, Action.LEAVE, stored=obj.json or {}))
        except errors.ApiForbidden, TypeUnavailable:
            return {}

    def has(self, resource: Resource, namespace: str, name: str) -> bool:
        """Check whether the object exists in the cluster and the user is allowed to read it."""
        return bool(self.referred(Reference(resource.group, resource.kind, namespace, name)))

    def lacks(self, reference: Reference) -> bool:
        """Check whether an object in any namespace is known to be missing or Terminating.

        Each type is listed only once, and only metadata is requested.
        """
        key = reference.group, reference.kind
        if key not in self._names:
            self._names[key] = None
            with suppress(errors.ApiForbidden, TypeUnavailable):
                endpoint = self._served.in_any_version(*key)
                listed = self._api.collection(endpoint.path(), accept=ONLY_METADATA) if endpoint is not None else []
                whole = (obj["metadata"] for obj in listed if not is_terminating(obj))
                self._names[key] = {(metadata.get("namespace", ""), metadata["name"]) for metadata in whole}
        names = self._names[key]
        return names is not None and (reference.namespace, reference.name) not in names

    def has_anywhere(self, resource: Resource, name: str) -> bool:
        """Check whether a readable object with this name exists in any of the namespaces being restored."""
        if self.namespace is not None or not resource.namespaced:
            return self.has(resource, (self.namespace or "") if resource.namespaced else "", name)
        with suppress(errors.ApiForbidden, TypeUnavailable):
            endpoint = self._served.in_any_version(resource.group, resource.kind)
            return endpoint is not None and any(found == name for _, found in self._listed(endpoint, resource.kind))
        return False

    def in_namespace(self, endpoint: Endpoint, kind: str) -> list[JsonObject]:
        """Return the objects of a type, limited to the restored namespace if only one is being restored."""
        return self._foreseen(endpoint, kind, self._listed(endpoint, kind).values())

    def in_all_namespaces(self) -> Living:
        """Return a view of the cluster that is not limited to one namespace."""
        return self if self.namespace is None else Living(self._api, self._served)

    def of_kind(self, kind: str, namespace: str) -> list[JsonObject]:
        """Return all objects of a core-group kind in the given namespace."""
        step = Step(
            Identity(group="", version="v1", resource="", kind=kind, namespace=namespace, name=""), Action.LEAVE
        )
        return [{"kind": kind, **obj} for obj in self.beside(step)]

    def forget(self) -> None:
        """Clear the cache, so that every object is read again."""
        self._lists.clear()
        self._names.clear()
        self._single.clear()
        self._failures.clear()
        self._failed_reads.clear()

    def _foreseen(self, endpoint: Endpoint, kind: str, objects: Iterable[JsonObject]) -> list[JsonObject]:
        foreseen = (self._forecast.of(Reference.to(identity_of(kind, endpoint, obj)), obj) for obj in objects)
        return [obj for obj in foreseen if obj is not None]

    def _listed(self, endpoint: Endpoint, kind: str) -> dict[_Name, JsonObject]:
        key = endpoint.api_version, kind
        if key in self._failures:
            raise self._failures[key].with_traceback(None)
        if key not in self._lists:
            try:
                items = self._api.collection(endpoint.path(self.namespace or ""))
            except TypeUnavailable as failure:
                self._failures[key] = failure
                raise
            self._lists[key] = {
                # Items in a list response do not include `apiVersion` and `kind`.
                (obj["metadata"].get("namespace", ""), obj["metadata"]["name"]): {
                    "apiVersion": endpoint.api_version, "kind": kind, **obj,
                }
                for obj in items
            }  # fmt: skip
        return self._lists[key]


def identity_of(kind: str, endpoint: Endpoint, living: JsonObject) -> Identity:
    """Return the identity of an object that was listed from `endpoint`."""
    return Identity(
        group=endpoint.group,
        version=endpoint.api_version.rpartition("/")[2],
        resource=endpoint.resource,
        kind=kind,
        namespace=text(living, "metadata", "namespace"),
        name=text(living, "metadata", "name"),
    )
