"""Determines whether Kubernetes recreates a deleted object automatically, or whether a restore has to create it.

The `exclusions` module answers a similar question for exports, but it assumes a new cluster in which all components are
starting. A running cluster recreates fewer objects, because the API server creates its roles, and a kubelet registers
its Node, only at startup.

Having an owner is not enough either: a Deployment does not recreate a ConfigMap that it owns. This module therefore
lists the owners and dependents for which recreation is assumed. Only pods do not need to be listed.
"""

from enum import Enum, auto

from backstay.kube.export.exclusions import Left, is_record
from backstay.kube.export.object_context import ExportContext
from backstay.kube.release import Release
from backstay.kube.safe_access import group_of, is_true, mappings, text
from backstay.kube.values import Identity, JsonObject

_FIRST_WITHOUT_TOKENS = Release.parse("1.24")
"""The first release that does not automatically create a token Secret for each ServiceAccount."""
_SLICE_CONTROLLERS = ("endpointslice-controller.k8s.io", "endpointslicemirroring-controller.k8s.io")
_CHILDREN = {
    ("", "Pod"): ("persistentvolumeclaims", "resourceclaims.resource.k8s.io"),
    ("batch", "Job"): ("workloads.scheduling.k8s.io", "podgroups.scheduling.k8s.io"),
}
"""The resources that Kubernetes creates for each kind of owner, other than pods and workload revisions."""


class Creator(Enum):
    """The component, if any, that recreates an object after it has been deleted."""

    NOBODY = auto()
    """The object is not recreated automatically and must be restored."""
    STARTING_SERVER = auto()
    """The API server or a kubelet keeps the object up to date, but recreates it only at its next startup."""
    HISTORY = auto()
    """The object is a rollout revision of a workload. If it is deleted, it is not recreated. While it exists, the
    workload keeps its contents up to date.
    """
    CONTROLLER = auto()
    """A controller recreates the object within seconds. If the controller fails to do so, the object can be restored
    from the backup instead.
    """
    ONLY_CONTROLLER = auto()
    """A controller recreates the object, possibly under another name. The version in the backup would be wrong, for
    example because it contains old addresses.
    """
    COMPONENT = auto()
    """The object is a transient record, such as an Event or Lease, that a component recreates if it still needs it."""
    NOT_NEEDED = auto()
    """The object does not need to be recreated, for example because it had completed or was being deleted."""


def creator_of(identity: Identity, json: JsonObject, why: Left | None, context: ExportContext) -> Creator:
    """Determine which component, if any, recreates the object after it is deleted. `why` is the reason, from
    `left_out`, that `kube export` would omit the object.
    """
    if why in (Left.OVER, Left.ENDING, Left.OF_POD):
        return Creator.NOT_NEEDED
    if why is Left.TOKEN:
        is_made = context.release is not None and context.release < _FIRST_WITHOUT_TOKENS
        return Creator.ONLY_CONTROLLER if is_made else Creator.NOBODY
    if why is Left.MADE:
        return _of_made(identity, json, context)
    return _of_owned(identity, json) if why is Left.OWNED else Creator.NOBODY


def why_not_needed(identity: Identity, why: Left | None) -> str:
    """Return a message that explains why a deleted object does not need to be recreated. `why` is the reason, from
    `left_out`, that `kube export` would omit the object.
    """
    if why is Left.OWNED and identity.resource == "jobs":
        return "this Job was created by a CronJob, which will create the next Job on schedule"
    return str(Left.OVER if why is Left.OWNED else why)


def controller_of(json: JsonObject | None) -> JsonObject:
    """Return the owner reference of the object's controller, or an empty dict if it has none."""
    return next((owner for owner in mappings(json, "metadata", "ownerReferences") if is_true(owner, "controller")), {})


def _of_made(identity: Identity, json: JsonObject, context: ExportContext) -> Creator:
    resource = identity.resource
    if resource == "controllerrevisions":
        return Creator.HISTORY
    if resource in ("nodes", "csinodes", "priorityclasses") or identity.group == "rbac.authorization.k8s.io":
        return Creator.STARTING_SERVER
    if is_record(identity.group, resource):
        return Creator.COMPONENT
    if resource in ("endpoints", "endpointslices") and (identity.namespace, identity.name) != ("default", "kubernetes"):
        manager = text(json, "metadata", "labels", "endpointslice.kubernetes.io/managed-by")
        is_made = context.has_selector(identity.namespace, identity.name) if resource == "endpoints" else False
        return Creator.ONLY_CONTROLLER if is_made or manager in _SLICE_CONTROLLERS else Creator.NOBODY
    is_of_the_moment = resource in ("endpoints", "endpointslices", "pods", "clustertrustbundles")
    return Creator.ONLY_CONTROLLER if is_of_the_moment else Creator.CONTROLLER


def _of_owned(identity: Identity, json: JsonObject) -> Creator:
    owner = controller_of(json)
    child, parent = identity.group_resource, (group_of(text(owner, "apiVersion")), text(owner, "kind"))
    if child == "pods":
        is_over = text(json, "status", "phase") in ("Succeeded", "Failed")
        return Creator.NOT_NEEDED if is_over else Creator.ONLY_CONTROLLER
    if (child, parent) == ("replicasets.apps", ("apps", "Deployment")):
        return Creator.HISTORY
    if (child, parent) == ("jobs.batch", ("batch", "CronJob")):
        return Creator.NOT_NEEDED
    return Creator.ONLY_CONTROLLER if child in _CHILDREN.get(parent, ()) else Creator.NOBODY
