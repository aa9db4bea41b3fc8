"""A minimal Kubernetes API backed by the lab's etcd. It supports discovery, list, get, create, update, patch and
delete.

The API is served by `tools/api_server.py`. It is sufficient for clients such as `backstay kube restore`, but has no
admission control or defaulting. The `controllers` module creates the dependents of new objects, and a PVC is bound to
the volume that it specifies.
"""

import json
import re
from typing import Any, NamedTuple
from urllib.parse import parse_qs, unquote, urlsplit

from backstay.kube.crds import resources_of
from backstay.kube.objects import Choice
from backstay.kube.patches.json_patch import apply_operations
from backstay.kube.patches.merge_patch import merge
from backstay.kube.resources import Resource
from backstay.kube.safe_access import mapping, mappings, text
from backstay.kube.schema import message_name, shipped_table
from backstay.kube.values import JsonObject
from backstay.lab.cluster.controllers import create_children
from backstay.lab.cluster.object_store import ObjectStore, Refused

Reply = tuple[int, JsonObject]
_STATUSES = {"AlreadyExists": 409, "NotFound": 404, "Conflict": 409}
_REASON = re.compile(r"Error from server \((\w+)\): (.*)", re.DOTALL)
_VERBS = ("create", "delete", "get", "list", "patch", "update")
_VERSIONS = ("v2", "v1")


class _Target(NamedTuple):
    """The object or collection that a URL path refers to. `name` is empty for a collection."""

    api_version: str
    resource: str
    namespace: str
    name: str
    is_status: bool


class KubernetesApi:
    """A request handler that serves the Kubernetes API from the objects in `store`."""

    def __init__(self, store: ObjectStore) -> None:
        self._store = store
        self.has_controllers = True

    def answer(self, method: str, address: str, content: bytes, content_type: str) -> Reply:
        """Handle one request and return the HTTP status and response body."""
        parts = urlsplit(address)
        try:
            body = json.loads(content) if content else None
            if method == "GET" and (found := self._discovery(parts.path.strip("/").split("/"))) is not None:
                return 200, found
            target = _target(parts.path)
            resource = self._resource(target)
            if method == "GET":
                return 200, self._read(target, resource)
            query = parse_qs(parts.query)
            if "dryRun" in query:
                return 200, mapping(body)  # A dry run always succeeds because this server does not validate objects.
            manager = query.get("fieldManager", ["unknown"])[0]
            return self._write(method, target, resource, body, content_type, manager)
        except Refused as refused:
            words = _REASON.match(str(refused))
            reason, message = (words[1], words[2]) if words is not None else ("BadRequest", str(refused))
            status = _STATUSES.get(reason, 400)
            return status, {"kind": "Status", "status": "Failure", "code": status, "reason": reason, "message": message}

    def _discovery(self, words: list[str]) -> JsonObject | None:
        """Return the response to a discovery request, or None if the path refers to objects."""
        if words == ["version"]:
            return {"gitVersion": f"v{self._store.objects.release}.0"}
        if len(words) > (3 if words[0] == "apis" else 2):
            return None
        served = [
            (resource, version) for resource in self._store.objects.resources for version in self._versions(resource)
        ]
        if words == ["apis"]:
            groups = sorted({resource.group for resource, _ in served if resource.group})
            return {"kind": "APIGroupList", "groups": [{"name": group} for group in groups]}
        if words[0] == "apis" and len(words) == 2:
            versions = dict.fromkeys(version for resource, version in served if resource.group == words[1])
            if not versions:
                raise _not_found("the server could not find the requested resource")
            listed = [
                {"groupVersion": f"{words[1]}/{version_name}", "version": version_name} for version_name in versions
            ]
            return {"kind": "APIGroup", "name": words[1], "versions": listed, "preferredVersion": listed[0]}
        if len(words) != (3 if words[0] == "apis" else 2):
            return None
        group_version = "/".join(words[1:])
        resources = []
        for served_resource, version in served:
            if (f"{served_resource.group}/{version}" if served_resource.group else version) == group_version:
                kind = {"kind": served_resource.kind, "namespaced": served_resource.namespaced}
                resources += [
                    {"name": served_resource.resource, "verbs": list(_VERBS), **kind},
                    {"name": f"{served_resource.resource}/status", **kind},
                ]
        return {"kind": "APIResourceList", "groupVersion": group_version, "resources": resources}

    def _versions(self, resource: Resource) -> list[str]:
        if resource.is_special:
            return []
        if resource.is_custom:
            definition = self._store.objects.get(self._store.objects.find("crd"), resource.group_resource)
            versions = mappings(definition.json if definition else None, "spec", "versions")
            return [text(version, "name") for version in versions if version.get("served")]
        table = shipped_table()
        group = f"{resource.group}/" if resource.group else ""
        known = [
            version for version in _VERSIONS if table.find(message_name(group + version, resource.kind)) is not None
        ]
        return known or (["v1"] if resource.group in ("apiextensions.k8s.io", "apiregistration.k8s.io") else [])

    def _resource(self, target: _Target) -> Resource:
        group = target.api_version.rpartition("/")[0]
        for resource in self._store.objects.resources:
            if (resource.group, resource.resource) == (group, target.resource) and not resource.is_special:
                return resource
        raise _not_found("the server could not find the requested resource")

    def _read(self, target: _Target, resource: Resource) -> JsonObject:
        if target.name:
            return self._one(target, resource)
        found = self._store.objects.objects(Choice(resource, target.namespace or None))
        items = [{**obj.json, "apiVersion": target.api_version} for obj in found if obj.json is not None]
        return {"kind": f"{resource.kind}List", "apiVersion": target.api_version, "metadata": {}, "items": items}

    def _one(self, target: _Target, resource: Resource) -> JsonObject:
        found = self._store.objects.get(resource, target.name, target.namespace)
        if found is None or found.json is None:
            raise _not_found(f'{resource.group_resource} "{target.name}" not found')
        return {**found.json, "apiVersion": target.api_version}

    def _write(
        self, method: str, target: _Target, resource: Resource, body: Any, content_type: str, manager: str
    ) -> Reply:
        if method == "POST":
            entry = {
                "manager": manager,
                "operation": "Update",
                "apiVersion": target.api_version,
                "fieldsType": "FieldsV1",
            }
            metadata = {**mapping(body, "metadata"), "managedFields": [{**entry, "fieldsV1": {}}]}
            made = {**body, "metadata": metadata}
            if resource.resource == "customresourcedefinitions":
                self._store.objects.learn(resources_of([body]))
                made["status"] = {"conditions": [{"type": "Established", "status": "True"}]}
            if resource.resource == "persistentvolumeclaims" and text(made, "spec", "volumeName"):
                made["status"] = {"phase": "Bound"}
            self._store.create(made, target.namespace)
            created = self._one(target._replace(name=text(metadata, "name")), resource)
            if self.has_controllers:
                create_children(self._store, created)
            return 201, created
        there = self._one(target, resource)
        if method == "DELETE":
            self._store.delete(resource, target.name, target.namespace)
            return 200, there
        changed = body if method == "PUT" else _patched(there, body, content_type)
        if text(changed, "metadata", "resourceVersion") != text(there, "metadata", "resourceVersion"):
            raise Refused("Error from server (Conflict): the object has been modified")
        if target.is_status:
            changed = {**there, "status": changed.get("status")}
        self._store.replace(changed, target.namespace)
        return 200, self._one(target, resource)


def _target(path: str) -> _Target:
    words = [unquote(segment) for segment in path.strip("/").split("/")]
    size = 3 if words[0] == "apis" else 2
    api_version, rest = "/".join(words[1:size]), words[size:]
    namespace = ""
    if len(rest) > 2 and rest[0] == "namespaces" and rest[2] != "status":
        namespace, rest = rest[1], rest[2:]
    resource, name, part = (*rest, "", "", "")[:3]
    if not resource:
        raise _not_found("the server could not find the requested resource")
    return _Target(api_version, resource, namespace, name, part == "status")


def _patched(found: JsonObject, patch: Any, content_type: str) -> JsonObject:
    is_json_patch = content_type.startswith("application/json-patch")
    try:
        return apply_operations(found, patch) if is_json_patch else dict(merge(found, patch))
    except ValueError as problem:
        raise Refused(f"the server rejected our request: {problem}") from problem


def _not_found(message: str) -> Refused:
    return Refused(f"Error from server (NotFound): {message}")
