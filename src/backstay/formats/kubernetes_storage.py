"""The first bytes of the keys and values that a Kubernetes API server stores in etcd. `kube.envelope` describes the values."""

import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress

from backstay.errors import FormatError
lazy from backstay.formats.protowire import read_fields

KUBERNETES_PREFIXES = (b"/registry/", b"/kubernetes.io/", b"/openshift.io/")
"""The prefixes of the keys under which API servers store objects: the default of Kubernetes, and two prefixes of OpenShift."""
OBJECT_PREFIXES = tuple(
    b"%b%b/" % (prefix, resource)
    for prefix in KUBERNETES_PREFIXES
    for resource in b"namespaces ranges masterleases leases minions pods deployments configmaps secrets events".split()
)
"""Every cluster has keys below these prefixes. `/registry/` alone proves nothing: service registries use it too."""
PROTOBUF_MAGIC = b"k8s\x00"
CBOR_MAGIC = b"\xd9\xd9\xf7"
"""Tag 55799: CBOR follows."""
_RAW = 2
_METADATA = 1
_OWNER_REFERENCES = 13
"""The numbers of the fields that lead from the envelope to `metadata.ownerReferences`."""
_KIND = 1
_API_VERSION = 5
_CONTROLLER = 6
POD_MARKS = (b'"Pod"', b"\x0a\x03Pod")
"""A value that names a Pod as its owner contains one of these, as JSON or as protobuf."""

OwnerReference = Mapping[str, object]


def goes_with_pod(owners: Sequence[OwnerReference]) -> bool:
    """Whether an object with these owners shares the fate of a Pod, like a CiliumEndpoint. Its end is then no loss of its own.

    The garbage collector does not care whether an owner is marked as the controller. It spares an object that has another owner.
    """
    return bool(owners) and all((owner.get("apiVersion"), owner.get("kind")) == ("v1", "Pod") for owner in owners)


def is_of_pod(value: bytes) -> bool:
    """Whether a stored object is known to go with a Pod."""
    return any(mark in value for mark in POD_MARKS) and goes_with_pod(_stored_owners(value))


def has_controller(value: bytes) -> bool:
    """Whether a stored object is known to belong to a controller."""
    return any(owner.get("controller") for owner in _stored_owners(value))


def _stored_owners(value: bytes) -> list[OwnerReference]:
    """Empty for an encrypted or damaged object."""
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
