"""Trace an object and the changes that it triggers, revision by revision.

    Deployment web created (kubectl)             revision 812
    ReplicaSet web-5f created                         813        owned by the Deployment
    Pod web-5f-x created                              815        owned by the ReplicaSet
    Event: Scheduled                                  817
    Pod web-5f-x: bound to node-a (scheduler)         818
    Pod web-5f-x: phase Pending -> Running (kubelet)  823

A trace covers the object, its direct and indirect dependents, and the Events and endpoints that refer to them. The
caller supplies the revisions in order, from stored history or from a watch.
"""

from collections.abc import Iterator
from typing import Any, NamedTuple

from backstay.kube.compare import MISSING, compare_objects
from backstay.kube.event_time import last_observed
from backstay.kube.history.revisions import Author, authors
from backstay.kube.redaction import is_secret
from backstay.kube.safe_access import has_condition, mapping, mappings, text
from backstay.kube.values import Identity, JsonObject, KubernetesObject
from backstay.text.values import Revision

_LEFT_OUT = ("metadata.managedFields", "metadata.resourceVersion", "metadata.generation", "status.observedGeneration")
_MAX_DETAILS = 4
_VALUE = 60
_WORKLOAD_NUMBERS = (
    "replicas",
    "readyReplicas",
    "availableReplicas",
    "updatedReplicas",
    "active",
    "succeeded",
    "failed",
)


class Step(NamedTuple):
    """One revision in a trace. `time` is the time of the write as recorded in the object, or an empty string if it is
    not recorded.
    """

    revision: Revision
    time: str
    identity: Identity
    event: str
    """One of `created`, `changed`, `deleted` or `found`. `found` means that the object already existed when it became
    part of the trace.
    """
    details: tuple[str, ...]
    authors: tuple[Author, ...]


class Story:
    """A trace of one object and its dependents. The object is identified by the group, resource, namespace and name of
    `wanted`.
    """

    def __init__(self, wanted: Identity) -> None:
        self._wanted = (wanted.group, wanted.resource, wanted.namespace, wanted.name)
        self._uids: set[str] = set()
        self._known: dict[bytes, KubernetesObject] = {}
        self.root: KubernetesObject | None = None
        """The latest version of the traced object."""
        self.was_deleted = False

    def add(self, obj: KubernetesObject) -> bool:
        """Add an object that existed before the trace started. Return True if it belongs to the trace and was not
        already known.
        """
        if obj.key in self._known or not self._belongs(obj):
            return False
        self._take(obj)
        return True

    def step(self, revision: Revision, key: bytes, after: KubernetesObject | None) -> Step | None:
        """Process a revision and return its trace step, or None if the object is not part of the trace."""
        before = self._known.get(key)
        if after is None:
            if before is None:
                return None
            del self._known[key]
            if self.root is not None and self.root.key == key:
                self.root, self.was_deleted = None, True
            return Step(revision, "", before.identity, "deleted", (), ())
        if before is None and not self._belongs(after):
            return None
        self._take(after)
        old = before.json if before is not None else None
        event = "changed" if before is not None else "created" if after.version == 1 else "found"
        wrote = authors(old, after.json)
        return Step(revision, _time(after, wrote, event), after.identity, event, tuple(_details(before, after)), wrote)

    def _take(self, obj: KubernetesObject) -> None:
        self._known[obj.key] = obj
        if _name(obj.identity) == self._wanted:
            self.root, self.was_deleted = obj, False
        if not _is_about(obj.identity):
            uid = text(obj.json, "metadata", "uid")
            if uid:
                self._uids.add(uid)

    def _belongs(self, obj: KubernetesObject) -> bool:
        if _name(obj.identity) == self._wanted:
            return True
        return any(uid in self._uids for uid in _named(obj.identity, obj.json))


def is_ready(obj: KubernetesObject | None) -> bool:
    """Check whether an object has reached its desired state, using the readiness criteria for its kind."""
    if obj is None or obj.json is None:
        return False
    json, resource = obj.json, obj.identity.resource
    status = mapping(json, "status")
    is_seen = _number(status.get("observedGeneration")) >= _number(mapping(json, "metadata").get("generation"))
    if resource == "daemonsets":
        return is_seen and _number(status.get("numberReady")) == _number(status.get("desiredNumberScheduled"))
    if resource in ("deployments", "replicasets", "statefulsets", "replicationcontrollers"):
        wanted = mapping(json, "spec").get("replicas", 1)
        return is_seen and _number(status.get("readyReplicas")) == _number(wanted)
    if resource in ("persistentvolumeclaims", "persistentvolumes"):
        return text(json, "status", "phase") == "Bound"
    return has_condition(json, "Ready", "Available", "Complete", "Established")


def _named(identity: Identity, json: JsonObject | None) -> Iterator[str]:
    """Yield the UIDs that an object refers to: its owners, an Event's involved object, and endpoint targets."""
    for owner in mappings(json, "metadata", "ownerReferences"):
        yield text(owner, "uid")
    if identity.resource == "events":
        yield text(json, "involvedObject", "uid")
        yield text(json, "regarding", "uid")
    elif identity.resource == "endpointslices":
        for endpoint in mappings(json, "endpoints"):
            yield text(endpoint, "targetRef", "uid")
    elif identity.resource == "endpoints":
        for subset in mappings(json, "subsets"):
            for address in (*mappings(subset, "addresses"), *mappings(subset, "notReadyAddresses")):
                yield text(address, "targetRef", "uid")


def _is_about(identity: Identity) -> bool:
    """Check whether this kind only describes other objects, as Events and endpoints do. A trace does not follow the
    dependents of these objects.
    """
    return identity.resource in ("events", "endpoints", "endpointslices")


def _name(identity: Identity) -> tuple[str, str, str, str]:
    return identity.group, identity.resource, identity.namespace, identity.name


def _time(obj: KubernetesObject, wrote: tuple[Author, ...], event: str) -> str:
    json = obj.json
    if obj.identity.resource == "events":
        return last_observed(json or {}) or text(json, "metadata", "creationTimestamp")
    if event == "created":
        return text(json, "metadata", "creationTimestamp")
    times = [
        text(entry, "time")
        for entry in mappings(json, "metadata", "managedFields")
        if Author(text(entry, "manager"), text(entry, "operation"), text(entry, "subresource")) in wrote
    ]
    return max(times, default="")


def _details(before: KubernetesObject | None, after: KubernetesObject) -> Iterator[str]:
    """Yield a kind-specific description of a change, falling back to a list of the changed fields."""
    json, resource = after.json, after.identity.resource
    if resource == "events":
        yield f"{text(json, 'reason')}: {text(json, 'message') or text(json, 'note')}"
        return
    if before is None:
        owners = [
            f"{text(owner, 'kind')} {text(owner, 'name')}" for owner in mappings(json, "metadata", "ownerReferences")
        ]
        if owners:
            yield f"owned by {', '.join(owners)}"
        return
    old = before.json
    details = [*_common(old, json), *(_pod(old, json) if resource == "pods" else _numbers(old, json))]
    details = details or list(_fields(before, after))
    seen = _number(mapping(json, "status").get("observedGeneration"))
    if not details and seen != _number(mapping(old, "status").get("observedGeneration")):
        details = [f"generation {_short(seen)} observed by its controller"]
    yield from details


def _common(old: Any, new: Any) -> Iterator[str]:
    if text(new, "metadata", "deletionTimestamp") and not text(old, "metadata", "deletionTimestamp"):
        yield "deletion requested"


def _pod(old: Any, new: Any) -> Iterator[str]:
    node, phase = text(new, "spec", "nodeName"), text(new, "status", "phase")
    if node and node != text(old, "spec", "nodeName"):
        yield f"bound to {node}"
    if phase != text(old, "status", "phase"):
        yield f"phase {text(old, 'status', 'phase') or 'none'} -> {phase}"
    earlier = {
        text(earlier_status, "name"): _state(earlier_status)
        for earlier_status in mappings(old, "status", "containerStatuses")
    }
    for container in mappings(new, "status", "containerStatuses"):
        name, state = text(container, "name"), _state(container)
        if state != earlier.get(name, ""):
            yield f"container {name} {state}"
    known = {text(condition, "type"): text(condition, "status") for condition in mappings(old, "status", "conditions")}
    for container in mappings(new, "status", "conditions"):
        kind, status = text(container, "type"), text(container, "status")
        if status != known.get(kind, ""):
            yield f"{kind} {status}"


def _state(status: JsonObject) -> str:
    for name in ("waiting", "running", "terminated"):
        found = mapping(status, "state").get(name)
        if isinstance(found, dict):
            reason = text(found, "reason")
            return f"{name} ({reason})" if reason else name
    return ""


def _numbers(old: Any, new: Any) -> Iterator[str]:
    wanted = mapping(old, "spec").get("replicas"), mapping(new, "spec").get("replicas")
    if wanted[0] != wanted[1]:
        yield f"replicas {_short(wanted[0])} -> {_short(wanted[1])}"
    earlier, status = mapping(old, "status"), mapping(new, "status")
    for name in _WORKLOAD_NUMBERS:
        mine, other = _number(earlier.get(name)), _number(status.get(name))
        if mine != other:
            yield f"{'actual ' if name == 'replicas' else ''}{name} {_short(mine)} -> {_short(other)}"


def _fields(before: KubernetesObject, after: KubernetesObject) -> Iterator[str]:
    fields = [change for change in compare_objects(before.json, after.json) if not change.path.startswith(_LEFT_OUT)]
    hides = is_secret(after.identity, after.json)
    for field in fields[:_MAX_DETAILS]:
        yield field.path if hides else f"{field.path} {_short(field.before)} -> {_short(field.after)}"
    if len(fields) > _MAX_DETAILS:
        yield f"and {len(fields) - _MAX_DETAILS} more fields"


def _short(value: Any) -> str:
    if value is MISSING or value is None:
        return "none"
    if isinstance(value, int) and value.bit_length() > 1023:
        return "(a very large number)"
    words = "{...}" if isinstance(value, dict) else "[...]" if isinstance(value, list) else str(value)
    return words if len(words) <= _VALUE else f"{words[:_VALUE]}..."


def _number(value: Any) -> int:
    return value if isinstance(value, int) and not isinstance(value, bool) else 0
