"""Prefixes of the keys and values that a Kubernetes API server stores in etcd. See `kube.envelope` for the value format."""

import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress

from backstay.errors import FormatError
lazy from backstay.formats.protowire import read_fields

KUBERNETES_PREFIXES = (b"/registry/", b"/kubernetes.io/", b"/openshift.io/")
"""The key prefixes under which API servers store objects: the Kubernetes default and two OpenShift prefixes."""
OBJECT_PREFIXES = tuple(
    b"%b%b/" % (prefix, resource)
    for prefix in KUBERNETES_PREFIXES
    for resource in b"namespaces ranges masterleases leases minions pods deployments configmaps secrets events".split()
)
"""Key prefixes that identify a Kubernetes cluster. `/registry/` alone is not sufficient because service registries also use it."""
PROTOBUF_MAGIC = b"k8s\x00"
CBOR_MAGIC = b"\xd9\xd9\xf7"
"""CBOR tag 55799 (self-described CBOR), which marks a value as CBOR-encoded."""
_RAW = 2
_METADATA = 1
_OWNER_REFERENCES = 13
"""The protobuf field numbers on the path from the envelope to `metadata.ownerReferences`."""
_KIND = 1
_API_VERSION = 5
_CONTROLLER = 6
POD_MARKS = (b'"Pod"', b"\x0a\x03Pod")
"""Byte patterns that occur in any JSON or protobuf object that is owned by a pod, one pattern for each format. An
object that contains neither is ruled out without decoding it.
"""

OwnerReference = Mapping[str, object]


def goes_with_pod(owners: Sequence[OwnerReference]) -> bool:
    """Check whether an object with these owners is garbage-collected along with its pod, as a CiliumEndpoint is. The
    deletion of such an object is not counted as additional data loss.

    All owners must be pods, because the garbage collector keeps an object as long as it has another owner. It does not
    matter which owner is marked as the `controller`.
    """
    return bool(owners) and all((owner.get("apiVersion"), owner.get("kind")) == ("v1", "Pod") for owner in owners)


def is_of_pod(value: bytes) -> bool:
    """Check whether a stored object is known to be owned only by pods."""
    return any(mark in value for mark in POD_MARKS) and goes_with_pod(_stored_owners(value))


def has_controller(value: bytes) -> bool:
    """Check whether a stored object is known to be owned by a controller."""
    return any(owner.get("controller") for owner in _stored_owners(value))


def _stored_owners(value: bytes) -> list[OwnerReference]:
    """Return the owner references of a stored object, or an empty list if the object is encrypted, corrupt or CBOR-encoded."""
    with suppress(FormatError, StopIteration, ValueError, LookupError, TypeError, RecursionError):
        if not value.startswith(PROTOBUF_MAGIC):
            return [{**owner} for owner in json.loads(value)["metadata"]["ownerReferences"]]
        metadata = next(_messages(next(_messages(value[len(PROTOBUF_MAGIC) :], _RAW)), _METADATA))
        return list(map(_owner_reference, _messages(metadata, _OWNER_REFERENCES)))
    return []


def _owner_reference(message: bytes) -> OwnerReference:
    fields = {
        number: value.decode() if isinstance(value, bytes) else value for number, _, value in read_fields(message)
    }
    return {"apiVersion": fields.get(_API_VERSION), "kind": fields.get(_KIND), "controller": fields.get(_CONTROLLER)}


def _messages(message: bytes, wanted: int) -> Iterator[bytes]:
    return (value for number, _, value in read_fields(message) if number == wanted and isinstance(value, bytes))
