"""Links from a Kubernetes object to related objects: its owners, Node, pods, dependents and Events."""

from typing import NamedTuple

from backstay.console.request_context import Moment, Visit
from backstay.kube.printers.columns import items, text
from backstay.kube.printers.label_selectors import selector_text
from backstay.kube.resources import Resources
from backstay.kube.safe_access import mapping
from backstay.kube.values import Identity, JsonObject

_NAMED = {
    ("", "pods"): (("spec", "nodeName"), "Node"),
    ("", "persistentvolumeclaims"): (("spec", "volumeName"), "PersistentVolume"),
}
"""References to cluster-scoped objects, keyed by resource. Each value is the path of the referencing field and the kind
of the referenced object.
"""


class Relative(NamedTuple):
    """A link to a related object or list of objects, with a short description of the relationship."""

    label: str
    relation: str
    target: str


def relatives(
    visit: Visit, resources: Resources, identity: Identity, item: JsonObject, moment: Moment
) -> list[Relative]:
    """Return links to an object's related objects as of `moment`, a time at which the object existed."""
    found = []

    def add_object(group: str, kind: str, name: str, relation: str) -> None:
        resource = resources.of_kind(group, kind)
        if resource is not None and name:
            namespace = identity.namespace if resource.namespaced else ""
            other = Identity(group, "", resource.resource, kind, namespace, name)
            found.append(Relative(name, f"{kind}{relation}", visit.object(other, at=moment.at, rev=moment.revision)))

    def add_list(label: str, **query: str) -> None:
        found.append(Relative(label, "", visit.link("objects", at=moment.at, rev=moment.revision, **query)))

    for reference in items(item, "metadata", "ownerReferences"):
        add_object(
            text(reference, "apiVersion").rpartition("/")[0],
            text(reference, "kind"),
            text(reference, "name"),
            " (owner)",
        )
    resource = identity.group, identity.resource
    if resource in _NAMED:
        path, kind = _NAMED[resource]
        add_object("", kind, text(item, *path), "")
    if resource == ("", "nodes"):
        add_list("Pods", kind="pods", q=f"spec.nodeName={identity.name}")
    elif selector := _selector(identity, item):
        add_list("Pods", kind="pods", ns=identity.namespace, q=selector)
    if resource == ("", "namespaces"):
        add_list("Objects", ns=identity.name)
    elif uid := text(item, "metadata", "uid"):
        add_list(
            "Objects that reference this object as their owner or subject", ns=identity.namespace, q=uid, values="1"
        )
    return found


def events_of(visit: Visit, identity: Identity, moment: Moment) -> str:
    """Return the URL that lists an object's Events, newest first."""
    wanted = f"involvedObject.name={identity.name}" + (f",involvedObject.kind={identity.kind}" if identity.kind else "")
    query = {"kind": "events", "ns": identity.namespace, "q": wanted, "sort": "Last Seen"}
    return visit.link("objects", at=moment.at, rev=moment.revision, **query)


def _selector(identity: Identity, item: JsonObject) -> str:
    """Return the pod selector of a workload, Service or PodDisruptionBudget, or an empty string for other objects."""
    selector = mapping(item, "spec", "selector")
    if not identity.group and identity.resource in ("services", "replicationcontrollers"):
        return selector_text({"matchLabels": selector})
    return selector_text(selector) if identity.group in ("apps", "batch", "policy") else ""
