"""Converts an object from the API version in which it was last written to a version that the release serves.

    EndpointSlice  discovery.k8s.io/v1beta1        ->  v1, with the zone in a separate field
    Deployment     extensions/v1beta1              ->  apps/v1
    ResourceClaim  resource.k8s.io/v1beta2         ->  v1, which has the same fields

An alpha or beta version that is no longer served is converted to a stable version, or else to another beta version,
provided that the release serves the new version and it supports all of the object's fields. Otherwise, the object is
left as stored.
"""

import re
from collections.abc import Callable, Mapping
from typing import Any

from backstay.kube.decode.special_types import CONVERTED
from backstay.kube.release import Release
from backstay.kube.resources import is_of_kubernetes
from backstay.kube.safe_access import mapping, mappings, text
from backstay.kube.schema import message_name, shipped_table
from backstay.kube.schema.versions import is_served
from backstay.kube.values import JsonObject

_UNSTABLE = re.compile(r"v\d+(?:alpha|beta)\d+")
_NEWER = ("v2", "v1", "v1beta3", "v1beta2", "v1beta1")
_MOVED = {
    ("extensions", "Ingress"): "networking.k8s.io",
    ("extensions", "NetworkPolicy"): "networking.k8s.io",
    ("extensions", "Deployment"): "apps",
    ("extensions", "DaemonSet"): "apps",
    ("extensions", "ReplicaSet"): "apps",
    ("extensions", "PodSecurityPolicy"): "policy",
}
_SERVERS = ("apiVersion", "kind", "metadata", "status")
_ZONE, _HOST = "topology.kubernetes.io/zone", "kubernetes.io/hostname"
_NOTHING = {"key": "pdb.kubernetes.io/deprecated-v1beta1-empty-selector-match", "operator": "Exists"}


def in_served_version(json: JsonObject, release: Release, *, prefers_stable: bool = False) -> JsonObject:
    """Convert `json` to an API version that the release serves. Return it unchanged if no served version supports all
    of its fields.

    With `prefers_stable`, an alpha or beta version is converted to a stable one even if it is still served.
    """
    group, _, version = text(json, "apiVersion").rpartition("/")
    if not _UNSTABLE.fullmatch(version) or not is_of_kubernetes(group):
        return json
    kind = text(json, "kind")
    is_kept = is_served(text(json, "apiVersion"), kind, release)
    if is_kept and not prefers_stable:
        return json
    group = _MOVED.get((group, kind), group)
    for newer in _NEWER:
        if is_kept and _UNSTABLE.fullmatch(newer):
            break
        api_version = f"{group}/{newer}"
        name = message_name(api_version, kind)
        message = shipped_table().find(name)
        if message is None or message.since > release or not is_served(api_version, kind, release):
            continue
        adapt = _CHANGED.get((group, kind))
        made = {**(adapt(json) if adapt is not None else json), "apiVersion": api_version}
        written = {field: value for field, value in made.items() if field not in _SERVERS}
        if _has_every_field(name, written, release):
            return made
    return json


def _has_every_field(message: str, value: Any, release: Release) -> bool:
    """Check whether the type `message` defines every field in `value`. Types with a custom JSON encoding, such as
    quantities, always match.
    """
    found = shipped_table().find(message) if message not in CONVERTED else None
    if found is None or not isinstance(value, dict):
        return True
    fields = {
        descriptor.json: descriptor
        for descriptor in found.fields(release)
        if descriptor.is_known and not descriptor.is_inline
    }
    inline = [descriptor.type for descriptor in found.fields(release) if descriptor.is_inline]
    for name, element in value.items():
        field = fields.get(name)
        if field is None:
            if not any(_has_every_field(kind, {name: element}, release) for kind in inline):
                return False
            continue
        parts = (
            element.values()
            if field.is_map and isinstance(element, dict)
            else element
            if isinstance(element, list)
            else (element,)
        )
        if not all(_has_every_field(field.type, part, release) for part in parts):
            return False
    return True


def _endpoint_slice(json: JsonObject) -> JsonObject:
    endpoints = []
    for endpoint in mappings(json, "endpoints"):
        made = {name: value for name, value in endpoint.items() if name != "topology"}
        others = dict(mapping(endpoint, "topology"))
        if _ZONE in others:
            made["zone"] = others.pop(_ZONE)
        if others.get(_HOST) == made.get("nodeName"):
            others.pop(_HOST, None)
        endpoints.append({**made, "deprecatedTopology": others} if others else made)
    return {**json, "endpoints": endpoints} if endpoints else json


def _ingress(json: JsonObject) -> JsonObject:
    spec = dict(mapping(json, "spec"))
    if "backend" in spec:
        spec["defaultBackend"] = _backend(spec.pop("backend"))
    rules = []
    for rule in mappings(spec, "rules"):
        paths = [
            {"pathType": "ImplementationSpecific", **path, "backend": _backend(path.get("backend"))}
            for path in mappings(rule, "http", "paths")
        ]
        rules.append({**rule, "http": {**rule["http"], "paths": paths}} if paths else rule)
    return {**json, "spec": {**spec, "rules": rules} if rules else spec}


def _backend(backend: Any) -> Any:
    if not text(backend, "serviceName"):
        return backend
    port = backend.get("servicePort")
    return {"service": {"name": backend["serviceName"], "port": {"number" if isinstance(port, int) else "name": port}}}


def _disruption_budget(json: JsonObject) -> JsonObject:
    """Replace an empty selector with one that explicitly matches no pods. An empty selector matches no pods in v1beta1,
    but would match all pods in v1.
    """
    spec = mapping(json, "spec")
    return (
        {**json, "spec": {**spec, "selector": {"matchExpressions": [_NOTHING]}}} if spec.get("selector") == {} else json
    )


def _priority_level(json: JsonObject) -> JsonObject:
    spec = mapping(json, "spec")
    limited = dict(mapping(spec, "limited"))
    if "assuredConcurrencyShares" not in limited:
        return json
    limited["nominalConcurrencyShares"] = limited.pop("assuredConcurrencyShares") or 30
    return {**json, "spec": {**spec, "limited": limited}}


def _deployment(json: JsonObject) -> JsonObject:
    return _with_annotation(json, "rollbackTo", "deprecated.deployment.rollback.to", "revision")


def _daemon_set(json: JsonObject) -> JsonObject:
    return _with_annotation(json, "templateGeneration", "deprecated.daemonset.template.generation")


def _with_annotation(json: JsonObject, field: str, annotation: str, *path: str) -> JsonObject:
    """Move a field from `spec` to an annotation."""
    spec = dict(mapping(json, "spec"))
    if field not in spec:
        return json
    value = spec.pop(field)
    for name in path:
        value = mapping(value).get(name)
    metadata = mapping(json, "metadata")
    annotations = {**mapping(metadata, "annotations"), annotation: str(value or 0)}
    return {**json, "metadata": {**metadata, "annotations": annotations}, "spec": spec}


_CHANGED: Mapping[tuple[str, str], Callable[[JsonObject], JsonObject]] = {
    ("apps", "DaemonSet"): _daemon_set,
    ("apps", "Deployment"): _deployment,
    ("discovery.k8s.io", "EndpointSlice"): _endpoint_slice,
    ("flowcontrol.apiserver.k8s.io", "PriorityLevelConfiguration"): _priority_level,
    ("networking.k8s.io", "Ingress"): _ingress,
    ("policy", "PodDisruptionBudget"): _disruption_budget,
}
"""The conversion functions for types whose fields changed in the newer version."""
