"""Who creates a deleted object again, and what a restore therefore has to do about it.

`exclusions` says why an export leaves an object out, and assumes a new cluster in which everything starts. A running cluster
differs: the API server creates its roles only when it starts, a kubelet registers its Node only when it starts, and a Deployment
creates no ConfigMap, even if it owns one. So only the pairs of this module count as "a controller creates it".
"""

from enum import Enum, auto

from backstay.kube.export.exclusions import Left, is_record
from backstay.kube.export.object_context import ExportContext
from backstay.kube.release import Release
from backstay.kube.safe_access import group_of, is_true, mappings, text
from backstay.kube.values import Identity, JsonObject

_FIRST_WITHOUT_TOKENS = Release.parse("1.24")
"""From this release on, a ServiceAccount gets no Secret with a token by itself."""
_SLICE_CONTROLLERS = ("endpointslice-controller.k8s.io", "endpointslicemirroring-controller.k8s.io")
_CHILDREN = {
    ("", "Pod"): ("persistentvolumeclaims", "resourceclaims.resource.k8s.io"),
    ("batch", "Job"): ("workloads.scheduling.k8s.io", "podgroups.scheduling.k8s.io"),
}
"""What Kubernetes creates for an owner, besides Pods and revisions."""


class Creator(Enum):
    """Who creates an object again after its deletion."""

    NOBODY = auto()
    """Only a restore does."""
    STARTING_SERVER = auto()
    """The API server or a kubelet, but only at its next start. It also keeps the contents up to date."""
    HISTORY = auto()
    """Nobody: it is a revision of a workload. The workload keeps the contents up to date."""
    CONTROLLER = auto()
    """A controller, within seconds. If it does not, the object from the backup does as well."""
    ONLY_CONTROLLER = auto()
    """A controller, possibly under another name. The object from the backup would be wrong: it has old addresses, for example."""
    COMPONENT = auto()
    """A component, if it still needs the object: it is an Event, a Lease, or another record of the moment."""
    NOT_NEEDED = auto()
    """Nobody has to: it has finished, was being deleted, or has gone with its Pod."""


def creator_of(identity: Identity, json: JsonObject, why: Left | None, context: ExportContext) -> Creator:
    """Who creates the object again. `why` is the result of `left_out`."""
    if why in (Left.OVER, Left.ENDING, Left.OF_POD):
        return Creator.NOT_NEEDED
    if why is Left.TOKEN:
        is_made = context.release is not None and context.release < _FIRST_WITHOUT_TOKENS
        return Creator.ONLY_CONTROLLER if is_made else Creator.NOBODY
    if why is Left.MADE:
        return _of_made(identity, json, context)
    return _of_owned(identity, json) if why is Left.OWNED else Creator.NOBODY


def why_not_needed(identity: Identity, why: Left | None) -> str:
    """The reason for `Creator.NOT_NEEDED`. `why` is the result of `left_out`."""
    if why is Left.OWNED and identity.resource == "jobs":
        return "this Job was created by a CronJob, which will create the next Job on schedule"
    return str(Left.OVER if why is Left.OWNED else why)


def controller_of(json: JsonObject | None) -> JsonObject:
    """The owner reference of the object's controller; empty if it has none."""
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
