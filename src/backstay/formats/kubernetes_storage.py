"""The first bytes of the keys and values that a Kubernetes API server stores in etcd. `kube.envelope` describes the values."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import suppress

from backstay.errors import FormatError
from backstay.formats.protowire import read_fields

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
_RAW, _METADATA, _OWNER_REFERENCES, _CONTROLLER = 2, 1, 13, 6
"""The numbers of the fields that lead from the envelope to `metadata.ownerReferences[].controller`."""


def has_controller(value: bytes) -> bool:
    """Whether a stored object is known to belong to a controller. False for an encrypted or damaged one."""
    with suppress(FormatError, StopIteration, ValueError, LookupError, TypeError, AttributeError, RecursionError):
        if not value.startswith(PROTOBUF_MAGIC):
            return any(owner.get("controller") for owner in json.loads(value)["metadata"]["ownerReferences"])
        metadata = next(_messages(next(_messages(value[len(PROTOBUF_MAGIC) :], _RAW)), _METADATA))
        return any((_CONTROLLER, 0, 1) in read_fields(owner) for owner in _messages(metadata, _OWNER_REFERENCES))
    return False


def _messages(message: bytes, wanted: int) -> Iterator[bytes]:
    return (value for number, _, value in read_fields(message) if number == wanted and isinstance(value, bytes))
