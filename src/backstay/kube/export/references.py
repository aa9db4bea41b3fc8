"""Find the dependencies of a Kubernetes object: its CRD, Services, classes, roles and owners, and the objects that its
pods use.

If a dependency is missing, the API server may reject the object ("no PriorityClass with name team-high was found") or
its pods may not start.
"""

import re
from collections.abc import Iterator
from typing import NamedTuple, Self

from backstay.kube.resources import is_of_kubernetes
from backstay.kube.safe_access import group_of, is_true, mapping, mappings, text
from backstay.kube.values import Identity, JsonObject
from backstay.kube.volume_snapshots import GROUP as SNAPSHOT_GROUP
from backstay.kube.volume_snapshots import SNAPSHOTS, content_name

_MOST_CLAIMS = 10_000
_RBAC = "rbac.authorization.k8s.io"
_AGGREGATION = "apiregistration.k8s.io"
_DEFINITIONS = "apiextensions.k8s.io", "CustomResourceDefinition"


class Reference(NamedTuple):
    """A reference to a Kubernetes object that is independent of the API version."""

    group: str
    kind: str
    namespace: str
    name: str

    @classmethod
    def to(cls, identity: Identity) -> Self:
        """Return a reference to the object with the given identity."""
        return cls(identity.group, identity.kind, identity.namespace, identity.name)

    def __str__(self) -> str:
        return f"{self.kind} {self.namespace}/{self.name}" if self.namespace else f"{self.kind} {self.name}"


CONTAINERS = ("Namespace", "CustomResourceDefinition")
"""The kinds that contain other objects. Deleting a namespace deletes all objects in it, and deleting a CRD deletes all
of its custom resources.
"""
IN_EVERY_NAMESPACE = (("ServiceAccount", "default"), ("ConfigMap", "kube-root-ca.crt"))
"""The kind and name of each object that Kubernetes creates automatically in a new namespace."""
FIRST_NAMESPACE = Reference("", "Namespace", "", "kube-system")
"""The `kube-system` namespace. Its UID identifies the cluster, because the namespace exists from the time the cluster
is created.
"""


def needs(identity: Identity, json: JsonObject) -> Iterator[Reference]:
    """Yield references to the namespace, CRD, Services, classes and role that an object requires."""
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
    if identity.group == SNAPSHOT_GROUP:
        yield from _class(SNAPSHOT_GROUP, "VolumeSnapshotClass", text(spec, "volumeSnapshotClassName"))
    if identity.resource == "ingresses":
        yield from _class("networking.k8s.io", "IngressClass", text(spec, "ingressClassName"))
    pod = pod_of(identity, json)
    for volume in mappings(pod, "volumes"):
        claim = mapping(volume, "ephemeral", "volumeClaimTemplate", "spec")
        yield from _class("storage.k8s.io", "StorageClass", text(claim, "storageClassName"))
    yield from _class("scheduling.k8s.io", "PriorityClass", text(pod, "priorityClassName"))
    yield from _class("node.k8s.io", "RuntimeClass", text(pod, "runtimeClassName"))
    if identity.group == _RBAC and (role := text(json, "roleRef", "name")):
        kind = text(json, "roleRef", "kind")
        yield Reference(_RBAC, kind, identity.namespace if kind == "Role" else "", role)


def definition_of(identity: Identity) -> Reference:
    """Return a reference to the CRD that would define the object's type."""
    return Reference(*_DEFINITIONS, "", identity.group_resource)


def api_service_of(api_version: str) -> Reference:
    """Return a reference to the APIService that registers an API version."""
    group, _, version = api_version.rpartition("/")
    return Reference(_AGGREGATION, "APIService", "", f"{version}.{group}")


def called_services(group: str, json: JsonObject) -> Iterator[Reference]:
    """Yield the Services that a CRD, APIService or webhook configuration tells the API server to call."""
    clients = {
        _DEFINITIONS[0]: [mapping(json, "spec", "conversion", "webhook", "clientConfig")],
        _AGGREGATION: [mapping(json, "spec")],
        "admissionregistration.k8s.io": [mapping(webhook, "clientConfig") for webhook in mappings(json, "webhooks")],
    }
    for client in clients.get(group, ()):
        if name := text(client, "service", "name"):
            yield Reference("", "Service", text(client, "service", "namespace"), name)


def uses(identity: Identity, json: JsonObject, *, with_optional: bool = True) -> Iterator[Reference]:
    """Yield an object's runtime dependencies. The object can be created without them, but may not work.

    * A workload uses its ServiceAccount, PVCs, Secrets and ConfigMaps.
    * A ServiceAccount uses its image pull secrets.
    * An Ingress uses its Services and certificates.
    * A PersistentVolume uses the Secrets of its CSI driver.

    If `with_optional` is false, the Service of a StatefulSet and any optional Secrets and ConfigMaps are omitted,
    because pods can start without them.
    """
    namespace, spec = identity.namespace, mapping(json, "spec")
    found = [*_used_by_pod(namespace, pod_of(identity, json), with_optional), *claims_of_replicas(identity, json)]
    if identity.group_resource == "serviceaccounts":
        found += pull_secrets(namespace, json)
    elif identity.group_resource == "statefulsets.apps" and with_optional:
        found.append(Reference("", "Service", namespace, text(spec, "serviceName")))
    elif identity.resource == "ingresses":
        paths = (path for rule in mappings(spec, "rules") for path in mappings(rule, "http", "paths"))
        backends = (mapping(spec, "defaultBackend"), *(mapping(path, "backend") for path in paths))
        found += [Reference("", "Service", namespace, text(backend, "service", "name")) for backend in backends]
        found += [Reference("", "Secret", namespace, text(tls, "secretName")) for tls in mappings(spec, "tls")]
    elif identity.group_resource == "persistentvolumes":
        secrets = (value for name, value in mapping(spec, "csi").items() if name.endswith("SecretRef"))
        found += [Reference("", "Secret", text(secret, "namespace"), text(secret, "name")) for secret in secrets]
    return (reference for reference in dict.fromkeys(found) if reference.name)


def _used_by_pod(namespace: str, pod: JsonObject, with_optional: bool) -> Iterator[Reference]:
    if not pod:
        return
    yield account_of(namespace, pod)
    yield from pull_secrets(namespace, pod)
    for claim in mappings(pod, "resourceClaims"):
        yield Reference("resource.k8s.io", "ResourceClaim", namespace, text(claim, "resourceClaimName"))
        yield Reference("resource.k8s.io", "ResourceClaimTemplate", namespace, text(claim, "resourceClaimTemplateName"))
    sources: list[tuple[str, JsonObject]] = []
    for volume in mappings(pod, "volumes"):
        yield Reference("", "PersistentVolumeClaim", namespace, text(volume, "persistentVolumeClaim", "claimName"))
        sources.append(("Secret", mapping(volume, "csi", "nodePublishSecretRef")))
        for part in (volume, *mappings(volume, "projected", "sources")):
            sources += [("ConfigMap", mapping(part, "configMap")), ("Secret", mapping(part, "secret"))]
    for container in (*mappings(pod, "containers"), *mappings(pod, "initContainers")):
        variables = [mapping(variable, "valueFrom") for variable in mappings(container, "env")]
        for part in (*mappings(container, "envFrom"), *variables):
            sources += [("ConfigMap", mapping(part, name)) for name in ("configMapRef", "configMapKeyRef")]
            sources += [("Secret", mapping(part, name)) for name in ("secretRef", "secretKeyRef")]
    for kind, source in sources:
        if with_optional or not is_true(source, "optional"):
            yield Reference("", kind, namespace, text(source, "secretName") or text(source, "name"))


def account_of(namespace: str, pod: JsonObject) -> Reference:
    """Return a reference to the ServiceAccount that a pod spec uses."""
    return Reference("", "ServiceAccount", namespace, text(pod, "serviceAccountName") or "default")


def pull_secrets(namespace: str, holder: JsonObject | None) -> list[Reference]:
    """Return references to the image pull secrets of a ServiceAccount or pod spec."""
    return [Reference("", "Secret", namespace, text(secret, "name")) for secret in mappings(holder, "imagePullSecrets")]


def content_reference(name: str) -> Reference:
    """Return a reference to the VolumeSnapshotContent with the given name."""
    return Reference(SNAPSHOT_GROUP, "VolumeSnapshotContent", "", name)


def storage_of(identity: Identity, json: JsonObject) -> Iterator[Reference]:
    """Yield a reference to the PersistentVolume of a PVC, or to the VolumeSnapshotContent of a VolumeSnapshot."""
    if identity.group_resource == "persistentvolumeclaims" and (volume := text(json, "spec", "volumeName")):
        yield Reference("", "PersistentVolume", "", volume)
    if identity.group_resource == SNAPSHOTS and (content := content_name(json)):
        yield content_reference(content)


def data_source_of(claim: JsonObject) -> Reference | None:
    """Return the data source (a snapshot, another PVC or a custom resource) that populates a new volume for the PVC, if any."""
    source = mapping(claim, "spec", "dataSourceRef") or mapping(claim, "spec", "dataSource")
    namespace = text(source, "namespace") or text(claim, "metadata", "namespace")
    return (
        Reference(text(source, "apiGroup"), text(source, "kind"), namespace, text(source, "name")) if source else None
    )


def claims_of_replicas(identity: Identity, json: JsonObject) -> Iterator[Reference]:
    """Yield references to the PVCs that a StatefulSet creates from its volume claim templates."""
    spec = mapping(json, "spec")
    count, start = spec.get("replicas", 1), mapping(spec, "ordinals").get("start")
    first = start if isinstance(start, int) else 0
    for prefix in _claim_prefixes(identity, json):
        for number in range(min(count, _MOST_CLAIMS) if isinstance(count, int) else 1):
            yield Reference("", "PersistentVolumeClaim", identity.namespace, f"{prefix}{first + number}")


def is_claim_of_a_replica(identity: Identity, json: JsonObject, name: str) -> bool:
    """Check whether `name` matches the PVC name of any possible replica of a StatefulSet."""
    return any(re.fullmatch(rf"{re.escape(prefix)}[0-9]+", name) for prefix in _claim_prefixes(identity, json))


def _claim_prefixes(identity: Identity, json: JsonObject) -> list[str]:
    templates = mappings(json, "spec", "volumeClaimTemplates")
    return [f"{text(template, 'metadata', 'name')}-{identity.name}-" for template in templates]


def owners(identity: Identity, json: JsonObject) -> Iterator[tuple[JsonObject, tuple[Reference, ...]]]:
    """Yield each owner reference with the objects that it may refer to. An owner reference has no namespace, so the
    owner may be in the object's namespace or be cluster-scoped.
    """
    for owner in mappings(json, "metadata", "ownerReferences"):
        group, kind, name = group_of(text(owner, "apiVersion")), text(owner, "kind"), text(owner, "name")
        yield owner, tuple(Reference(group, kind, scope, name) for scope in dict.fromkeys((identity.namespace, "")))


def deleted_with(identity: Identity, json: JsonObject) -> Iterator[Reference]:
    """Yield the objects whose deletion causes Kubernetes to delete the given object.

    These are its owners, the Service of an Endpoints object, and the ServiceAccount of a token Secret.
    """
    for _, references in owners(identity, json):
        yield from references
    if identity.group_resource == "endpoints":
        yield Reference("", "Service", identity.namespace, identity.name)
    account = text(json, "metadata", "annotations", "kubernetes.io/service-account.name")
    if identity.group_resource == "secrets" and account:
        yield Reference("", "ServiceAccount", identity.namespace, account)


def pod_of(identity: Identity, json: JsonObject) -> JsonObject:
    """Return the spec of a pod or of a workload's pod template, or an empty mapping for other objects."""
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
