"""Rules for omitting objects from an export, either because a controller, node or API server recreates them, or because
applying them would be harmful.

For example, an owner recreates its dependents after a restore. An exported dependent would be adopted, duplicated, or
garbage-collected because its owner's UID no longer exists.
"""

from enum import Enum

from backstay.formats.kubernetes_storage import goes_with_pod
from backstay.kube.conversion.versions import in_served_version
from backstay.kube.export.object_context import ExportContext
from backstay.kube.resources import is_of_kubernetes
from backstay.kube.safe_access import group_of, has_condition, is_made_token, is_true, mapping, mappings, text
from backstay.kube.schema.versions import is_served
from backstay.kube.values import UNDECODED, Identity, JsonObject

_MADE = frozenset(
    (
        "events", "leases", "leasecandidates", "nodes", "csinodes", "volumeattachments", "certificatesigningrequests",
        "podcertificaterequests", "resourceslices", "ipaddresses", "storageversions", "storageversionmigrations",
        "controllerrevisions", "masterleases", "peerserverleases", "ranges", "resourcepoolstatusrequests", "evictions",
        "evictionrequests", "csistoragecapacities", "podschedulingcontexts",
    )
)  # fmt: skip
_DATA = frozenset({"persistentvolumeclaims", "secrets"})
_SERVICE_ACCOUNT = "kubernetes.io/service-account.name"
_MANAGED_SLICE = "endpointslice.kubernetes.io/managed-by"
_MANAGED_ENDPOINTS = "endpoints.kubernetes.io/managed-by"
_TRIGGER = "endpoints.kubernetes.io/last-change-trigger-time"
_OURS = "false"
"""The value of an `autoupdate` annotation that stops the API server from resetting the object to its default."""
_NAMESPACES = frozenset({"default", "kube-system", "kube-public", "kube-node-lease"})
_SERVERS_OWN = frozenset(
    (
        ("configmaps", "kube-system", "extension-apiserver-authentication"),
        ("configmaps", "kube-system", "kube-apiserver-legacy-service-account-token-tracking"),
        ("services", "default", "kubernetes"),
        ("endpoints", "default", "kubernetes"),
        ("endpointslices", "default", "kubernetes"),
        ("servicecidrs", "", "kubernetes"),
        ("priorityclasses", "", "system-cluster-critical"),
        ("priorityclasses", "", "system-node-critical"),
    )
)


class Left(Enum):
    """The reason an object is omitted from an export."""

    NOT_READ = "it could not be decoded (encrypted objects require --encryption-config)"
    UNKNOWN = "this version of backstay does not recognise its type"
    MADE = "it is recreated by a node, a controller or the API server"
    OWNED = "it is recreated by its owner"
    OF_POD = "it belongs to a pod and will be recreated for the replacement pod"
    ENDING = "it was being deleted"
    OVER = "it has already finished and would run again"
    TOKEN = "it is a token that the API server recreates"
    DATA = "its volume is reprovisioned together with its PVC"
    REMOVED = (
        "the target Kubernetes release no longer serves this type, and the object cannot be converted to another API "
        "version without losing fields"
    )
    SECRET = "it is a Secret (use --show-secrets to export it)"
    EXCLUDED = "it is excluded by --exclude"
    SNAPSHOT = (
        "the exported object would not be bound to the original storage snapshot (if its deletionPolicy is Retain, "
        "`backstay kube restore` can restore the binding)"
    )

    def __str__(self) -> str:
        return self.value

    @property
    def comes_back(self) -> bool:
        """Whether the object does not need to be restored, because it is recreated automatically or is a finished pod or Job."""
        return self in (Left.MADE, Left.OWNED, Left.OF_POD, Left.OVER, Left.TOKEN, Left.DATA)


def is_record(group: str, resource: str) -> bool:
    """Check whether a resource type only records the current activity of a component, as Events and Leases do."""
    return (
        is_of_kubernetes(group) and resource in _MADE and resource not in ("nodes", "csinodes", "controllerrevisions")
    )


def left_out(identity: Identity, json: JsonObject | None, surroundings: ExportContext) -> Left | None:
    """Return the reason to omit the object from the export, or None if it should be exported."""
    if json is None or UNDECODED in json or not text(json, "kind") or not identity.resource:
        return Left.NOT_READ
    metadata = mapping(json, "metadata")
    if text(metadata, "deletionTimestamp"):
        return Left.ENDING
    if is_of_kubernetes(identity.group) and _is_made(identity, json, surroundings):
        return Left.MADE
    if not surroundings.takes_children and _goes_with_passing_pod(identity, json, surroundings):
        return Left.OF_POD
    if not surroundings.takes_children and _is_owned(identity, json, surroundings):
        return Left.OWNED
    if surroundings.release is not None:
        served = in_served_version(json, surroundings.release, prefers_stable=True)
        if not is_served(text(served, "apiVersion"), text(served, "kind"), surroundings.release):
            return Left.REMOVED
    return _by_kind(identity, json)


def _is_made(identity: Identity, json: JsonObject, context: ExportContext) -> bool:
    resource, metadata = identity.resource, mapping(json, "metadata")
    if resource in _MADE or (resource, identity.namespace, identity.name) in _SERVERS_OWN:
        return True
    labels, annotations = mapping(metadata, "labels"), mapping(metadata, "annotations")
    if resource == "endpointslices":
        return bool(text(labels, _MANAGED_SLICE))
    if resource == "endpoints":
        if _TRIGGER in annotations or text(labels, _MANAGED_ENDPOINTS):
            return True
        return context.has_selector(identity.namespace, identity.name)
    if resource == "configmaps":
        return identity.name == "kube-root-ca.crt"
    if resource == "serviceaccounts":
        own = {"secrets", "imagePullSecrets", "automountServiceAccountToken"} & json.keys()
        return identity.name == "default" and not (own or labels or annotations)
    if resource == "namespaces":
        is_plain = labels.keys() <= {"kubernetes.io/metadata.name"} and not annotations
        return identity.name in _NAMESPACES and is_plain
    if resource == "clustertrustbundles":
        return text(json, "spec", "signerName").startswith("kubernetes.io/")
    if resource == "apiservices":
        return bool(text(labels, "kube-aggregator.kubernetes.io/automanaged"))
    if identity.group == "flowcontrol.apiserver.k8s.io":
        return text(annotations, "apf.kubernetes.io/autoupdate-spec") not in ("", _OURS)
    is_default = identity.group == "rbac.authorization.k8s.io" and "kubernetes.io/bootstrapping" in labels
    return is_default and text(annotations, "rbac.authorization.kubernetes.io/autoupdate") != _OURS


def _goes_with_passing_pod(identity: Identity, json: JsonObject, context: ExportContext) -> bool:
    """Check whether the object is owned only by pods that are not restored."""
    owners = mappings(json, "metadata", "ownerReferences")
    return goes_with_pod(owners) and not any(
        context.restores_pod(identity.namespace, text(pod, "name")) for pod in owners
    )


def _is_owned(identity: Identity, json: JsonObject, context: ExportContext) -> bool:
    """Check whether the object's controller is in the source and is expected to recreate it."""
    for owner in mappings(json, "metadata", "ownerReferences"):
        kind, name, group = text(owner, "kind"), text(owner, "name"), group_of(text(owner, "apiVersion"))
        if not is_true(owner, "controller"):
            continue
        if identity.resource in _DATA and not identity.group and _makes_another(group, kind):
            continue
        if any(context.exists(group, kind, scope, name) for scope in {identity.namespace, ""}):
            return True
    return False


def _makes_another(group: str, kind: str) -> bool:
    """Check whether an owner of this kind would recreate the object with different data, such as a PVC without its
    original volume or a Secret with a new password.
    """
    return kind == "StatefulSet" or not is_of_kubernetes(group)


def _by_kind(identity: Identity, json: JsonObject) -> Left | None:
    if identity.group == "batch" and identity.resource == "jobs":
        return Left.OVER if has_condition(json, "Complete", "Failed") else None
    if identity.group:
        return None
    metadata = mapping(json, "metadata")
    if identity.resource == "pods":
        if "kubernetes.io/config.mirror" in mapping(metadata, "annotations"):
            return Left.MADE
        return Left.OVER if text(json, "status", "phase") in ("Succeeded", "Failed") else None
    if identity.resource == "secrets" and text(json, "type") == "kubernetes.io/service-account-token":
        account = text(metadata, "annotations", _SERVICE_ACCOUNT)
        return Left.TOKEN if is_made_token(identity.name, account) else None
    if identity.resource == "persistentvolumes":
        is_provisioned = "pv.kubernetes.io/provisioned-by" in mapping(metadata, "annotations")
        policy = text(json, "spec", "persistentVolumeReclaimPolicy")
        return Left.DATA if is_provisioned and policy == "Delete" else None
    return None
