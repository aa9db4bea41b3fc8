"""API discovery: the resource types and versions that the read-only API serves, and the documents that list them.

Unlike a real API server, backstay offers only the versions that `kube.conversion` can produce. Built-in types, and
custom types that need a conversion webhook, are served in a single version. Alpha and beta types are offered only if
they have stored objects, because most clusters disable them and they would shadow custom types with the same name.
"""

import re
from collections.abc import Iterator
from typing import NamedTuple

from backstay.kube.objects import Choice, Objects
from backstay.kube.read_only_api import events
from backstay.kube.read_only_api.access import READING, REVIEWS
from backstay.kube.read_only_api.request_info import RequestInfo
from backstay.kube.read_only_api.status import unknown_path
from backstay.kube.resources import Resource, is_of_kubernetes
from backstay.kube.safe_access import text
from backstay.kube.schema import message_name, shipped_table
from backstay.kube.schema.versions import is_served
from backstay.kube.values import JsonObject

AGGREGATED = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"
"""The media type for aggregated discovery, which saves the client a request and a TLS handshake per API group."""

_STABLE = ("v2", "v1")
_UNSTABLE = ("v1beta3", "v1beta2", "v1beta1", "v1alpha3", "v1alpha2", "v1alpha1")
_VERSION = re.compile(r"v(\d+)(?:(beta|alpha)(\d+))?")
_STABILITY = (None, "beta", "alpha")


class ServedType(NamedTuple):
    """A resource type in a specific API version."""

    resource: Resource
    version: str

    @property
    def api_version(self) -> str:
        """The `apiVersion` string, such as `v1` or `apps/v1`."""
        return _api_version(self.resource.group, self.version)

    @property
    def stored(self) -> ServedType:
        """The type under which the objects are stored in etcd. It differs from the served type only for `events.k8s.io`."""
        return ServedType(self.resource._replace(group=""), "v1") if self.resource.group == events.GROUP else self


class Discovery:
    """The discovery information for the resource types in a source."""

    def __init__(self, objects: Objects) -> None:
        objects.learn(objects.undefined)
        built_in = [resource for resource in objects.resources if not resource.is_custom and not resource.is_special]
        custom = sorted(objects.resources.custom, key=lambda resource: resource.group)
        found = [ServedType(each, version) for each in built_in for version in _built_in_versions(each, objects)]
        found.append(ServedType(objects.find("events")._replace(group=events.GROUP), "v1"))
        found += (ServedType(review, "v1") for review in REVIEWS)
        found += (ServedType(_named(each), version) for each in custom for version in _custom_versions(each, objects))
        self._groups: dict[str, dict[str, dict[str, ServedType]]] = {}
        for served in found:
            types = self._groups.setdefault(served.resource.group, {}).setdefault(served.version, {})
            types.setdefault(served.resource.resource, served)

    def find(self, info: RequestInfo) -> ServedType:
        """Return the resource type that a request refers to, or raise `Failure` if it is not served."""
        served = self._types(info).get(info.resource)
        if served is None or (info.namespace and not served.resource.namespaced):
            raise unknown_path()
        return served

    def document(self, path: str, info: RequestInfo) -> JsonObject:
        """Return the discovery document for an API root, group or version. Raise `Failure` if the group or version is unknown."""
        if info.version:
            listed = [_resource(served.resource) for _, served in sorted(self._types(info).items())]
            return _typed("APIResourceList", groupVersion=_api_version(info.group, info.version), resources=listed)
        if info.group:
            return _typed("APIGroup", **self._group(info.group))
        if path.strip("/") == "api":
            return _typed("APIVersions", versions=["v1"], serverAddressByClientCIDRs=[])
        return _typed("APIGroupList", groups=[self._group(name) for name in self._groups if name])

    def aggregated(self, path: str) -> JsonObject:
        """Return the aggregated discovery document, which covers the core group for `/api` and the other groups for `/apis`."""
        groups = [
            {
                "metadata": {"name": name},
                "versions": [
                    {
                        "version": version,
                        "resources": [_described(each) for _, each in sorted(versions[version].items())],
                    }
                    for version in sorted(versions, key=priority)
                ],
            }
            for name, versions in self._groups.items()
            if (path == "/api") == (not name)
        ]
        return {"kind": "APIGroupDiscoveryList", "apiVersion": "apidiscovery.k8s.io/v2", "items": groups}

    def _types(self, info: RequestInfo) -> dict[str, ServedType]:
        if info.version not in self._groups.get(info.group, ()):
            raise unknown_path()
        return self._groups[info.group][info.version]

    def _group(self, name: str) -> JsonObject:
        if name not in self._groups:
            raise unknown_path()
        versions = [
            {"groupVersion": _api_version(name, version), "version": version}
            for version in sorted(self._groups[name], key=priority)
        ]
        return {"name": name, "versions": versions, "preferredVersion": versions[0]}


def priority(version: str) -> tuple[int, int, int, str]:
    """Return a sort key that orders API versions by Kubernetes priority: v2, v1, v2beta1, v1beta2, v1alpha1, then any
    other name.
    """
    found = _VERSION.fullmatch(version)
    if found is None:
        return len(_STABILITY), 0, 0, version
    return _STABILITY.index(found[2]), -int(found[1]), -int(found[3] or 0), ""


def _built_in_versions(resource: Resource, objects: Objects) -> list[str]:
    stable = list(_known(resource, _STABLE, objects))
    if len(stable) == 1:
        return stable
    stored = _stored_version(resource, objects)
    if stored is None:
        return stable[:1]
    return [stored] if stored else [*stable, *_known(resource, _UNSTABLE, objects), "v1"][:1]


def _custom_versions(resource: Resource, objects: Objects) -> list[str]:
    defined = () if is_of_kubernetes(resource.group) else objects.custom_versions(resource)
    return list(defined) or [_stored_version(resource, objects) or "v1"]


def _known(resource: Resource, versions: tuple[str, ...], objects: Objects) -> Iterator[str]:
    """Yield the `versions` in which the cluster's Kubernetes release serves the resource."""
    for version in versions:
        api_version = _api_version(resource.group, version)
        message = shipped_table().find(message_name(api_version, resource.kind))
        if message and message.since <= objects.release and is_served(api_version, resource.kind, objects.release):
            yield version


def _stored_version(resource: Resource, objects: Objects) -> str | None:
    """Return the API version of the resource's first object, an empty string if it cannot be decoded, or None if there
    are no objects.
    """
    first = next(objects.objects(Choice(resource)), None)
    return None if first is None else text(first.json, "apiVersion").rpartition("/")[2]


def _named(resource: Resource) -> Resource:
    """Return `resource` with a non-empty kind, which clients require. If the kind is unknown because no CRD or object
    could be decoded, it is derived from the resource's singular name.
    """
    return resource._replace(kind=resource.kind or resource.singular.capitalize())


def _resource(resource: Resource) -> JsonObject:
    """Build the APIResourceList entry for a resource."""
    names = {"name": resource.resource, "singularName": resource.singular, "kind": resource.kind}
    return {**names, "namespaced": resource.namespaced, **_use_of(resource)}


def _described(served: ServedType) -> JsonObject:
    """Build the aggregated discovery entry for a resource."""
    resource = served.resource
    return {
        "resource": resource.resource,
        "singularResource": resource.singular,
        "responseKind": {"group": resource.group, "version": served.version, "kind": resource.kind},
        "scope": "Namespaced" if resource.namespaced else "Cluster",
        **_use_of(resource),
    }


def _use_of(resource: Resource) -> JsonObject:
    verbs = ("create",) if resource in REVIEWS else READING
    return {"verbs": verbs, "shortNames": resource.short_names, "categories": resource.categories}


def _typed(kind: str, **fields: object) -> JsonObject:
    return {"kind": kind, "apiVersion": "v1", **fields}


def _api_version(group: str, version: str) -> str:
    return f"{group}/{version}" if group else version
