"""The other objects that an object names and needs: its definition, Services, classes, roles, owners, and what its Pods use.

If one of them is missing, a server refuses the object ("no PriorityClass with name team-high was found"), or its Pods never start.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple, Self

from backstay.kube.resources import is_of_kubernetes
from backstay.kube.safe_access import group_of, mapping, mappings, text
from backstay.kube.values import Identity, JsonObject

_MOST_CLAIMS = 10_000
_RBAC = "rbac.authorization.k8s.io"
_AGGREGATION = "apiregistration.k8s.io"
_DEFINITIONS = "apiextensions.k8s.io", "CustomResourceDefinition"


class Reference(NamedTuple):
    """The name of an object in any version of its group."""

    group: str
    kind: str
    namespace: str
    name: str

    @classmethod
    def to(cls, identity: Identity) -> Self:
        """The reference to an object."""
        return cls(identity.group, identity.kind, identity.namespace, identity.name)

    def __str__(self) -> str:
        return f"{self.kind} {self.namespace}/{self.name}" if self.namespace else f"{self.kind} {self.name}"


CONTAINERS = ("Namespace", "CustomResourceDefinition")
"""The kinds whose deletion takes all objects in them, or of their type."""
FIRST_NAMESPACE = Reference("", "Namespace", "", "kube-system")
"""Every cluster has this namespace from the start, so the uid of the namespace identifies the cluster."""


def needs(identity: Identity, json: JsonObject) -> Iterator[Reference]:
    """The Namespace, the CustomResourceDefinition, the Services, the classes and the role that an object needs."""
    spec = mapping(json, "spec")
    if identity.namespace:
        yield Reference("", "Namespace", "", identity.namespace)
    if not is_of_kubernetes(identity.group):
        yield definition_of(identity)
    yield from called_services(identity.group, json)
    if identity.resource in ("persistentvolumeclaims", "persistentvolumes"):
        yield from _class("storage.k8s.io", "StorageClass", text(spec, "storageClassName"))
        yield from _class("storage.k8s.io", "VolumeAttributesClass", text(spec, "volumeAttributesClassName"))
    for claim in mappings(spec, "volumeClaimTemplates"):
        yield from _class("storage.k8s.io", "StorageClass", text(claim, "spec", "storageClassName"))
    if identity.resource == "ingresses":
        yield from _class("networking.k8s.io", "IngressClass", text(spec, "ingressClassName"))
    pod = pod_of(identity, json)
    yield from _class("scheduling.k8s.io", "PriorityClass", text(pod, "priorityClassName"))
    yield from _class("node.k8s.io", "RuntimeClass", text(pod, "runtimeClassName"))
    if identity.group == _RBAC and (role := text(json, "roleRef", "name")):
        kind = text(json, "roleRef", "kind")
        yield Reference(_RBAC, kind, identity.namespace if kind == "Role" else "", role)


def definition_of(identity: Identity) -> Reference:
    """The CustomResourceDefinition that would define the type of an object."""
    return Reference(*_DEFINITIONS, "", identity.group_resource)


def api_service_of(api_version: str) -> Reference:
    """The APIService that registers an API version."""
    group, _, version = api_version.rpartition("/")
    return Reference(_AGGREGATION, "APIService", "", f"{version}.{group}")


def called_services(group: str, json: JsonObject) -> Iterator[Reference]:
    """The Services that the API server calls because of a definition, an APIService or a webhook configuration."""
    clients = {
        _DEFINITIONS[0]: [mapping(json, "spec", "conversion", "webhook", "clientConfig")],
        _AGGREGATION: [mapping(json, "spec")],
        "admissionregistration.k8s.io": [mapping(webhook, "clientConfig") for webhook in mappings(json, "webhooks")],
    }
    for client in clients.get(group, ()):
        if name := text(client, "service", "name"):
            yield Reference("", "Service", text(client, "service", "namespace"), name)


def uses(identity: Identity, json: JsonObject) -> Iterator[Reference]:
    """The objects in the same namespace that a workload names: its ServiceAccount, claims, Secrets and ConfigMaps."""
    pod, namespace = pod_of(identity, json), identity.namespace
    found: list[tuple[str, str]] = [("ServiceAccount", text(pod, "serviceAccountName"))]
    found += [("Secret", text(secret, "name")) for secret in mappings(pod, "imagePullSecrets")]
    for volume in mappings(pod, "volumes"):
        found.append(("PersistentVolumeClaim", text(volume, "persistentVolumeClaim", "claimName")))
        for part in (volume, *mappings(volume, "projected", "sources")):
            found.append(("ConfigMap", text(part, "configMap", "name")))
            found += [("Secret", text(part, "secret", name)) for name in ("secretName", "name")]
    for container in (*mappings(pod, "containers"), *mappings(pod, "initContainers")):
        variables = [mapping(variable, "valueFrom") for variable in mappings(container, "env")]
        for part in (*mappings(container, "envFrom"), *variables):
            for kind, names in (
                ("ConfigMap", ("configMapRef", "configMapKeyRef")),
                ("Secret", ("secretRef", "secretKeyRef")),
            ):
                found += [(kind, text(part, name, "name")) for name in names]
    found += [(claim.kind, claim.name) for claim in claims_of_replicas(identity, json)]
    return (Reference("", kind, namespace, name) for kind, name in dict.fromkeys(found) if name)


def claims_of_replicas(identity: Identity, json: JsonObject) -> Iterator[Reference]:
    """The claims that a StatefulSet creates from its templates."""
    spec = mapping(json, "spec")
    for claim in mappings(spec, "volumeClaimTemplates"):
        count, template = spec.get("replicas", 1), text(claim, "metadata", "name")
        for number in range(min(count, _MOST_CLAIMS) if isinstance(count, int) else 1):
            yield Reference("", "PersistentVolumeClaim", identity.namespace, f"{template}-{identity.name}-{number}")


def owners(identity: Identity, json: JsonObject) -> Iterator[tuple[JsonObject, tuple[Reference, ...]]]:
    """Each owner reference, with the objects that it can mean: one in the same namespace, or one without a namespace."""
    for owner in mappings(json, "metadata", "ownerReferences"):
        group, kind, name = group_of(text(owner, "apiVersion")), text(owner, "kind"), text(owner, "name")
        yield owner, tuple(Reference(group, kind, scope, name) for scope in dict.fromkeys((identity.namespace, "")))


def deleted_with(identity: Identity, json: JsonObject) -> Iterator[Reference]:
    """The objects whose deletion makes Kubernetes delete this one: its owners, the Service of Endpoints, the account of a token."""
    for _, references in owners(identity, json):
        yield from references
    if identity.group_resource == "endpoints":
        yield Reference("", "Service", identity.namespace, identity.name)
    account = text(json, "metadata", "annotations", "kubernetes.io/service-account.name")
    if identity.group_resource == "secrets" and account:
        yield Reference("", "ServiceAccount", identity.namespace, account)


def pod_of(identity: Identity, json: JsonObject) -> JsonObject:
    """The specification of a Pod, or of the Pods that a workload creates; empty for other objects."""
    spec = mapping(json, "spec")
    if identity.group_resource == "pods":
        return spec
    if identity.group_resource == "podtemplates":
        return mapping(json, "template", "spec")
    if identity.group_resource == "cronjobs.batch":
        spec = mapping(spec, "jobTemplate", "spec")
    return mapping(spec, "template", "spec") if is_of_kubernetes(identity.group) else {}


def _class(group: str, kind: str, name: str) -> Iterator[Reference]:
    if name:
        yield Reference(group, kind, "", name)
