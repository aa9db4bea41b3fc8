"""Turns the values of the busy cluster into objects that Kubernetes could decode. Each keeps its bytes in an annotation."""

import hashlib
import string
from functools import lru_cache
from typing import NamedTuple

from backstay.formats.kubernetes_storage import PROTOBUF_MAGIC
from backstay.formats.protowire import bytes_field, int_field

_LETTERS = (string.ascii_letters + string.digits + "+/").encode() * 4
"""A table for `bytes.translate`: an annotation must be text."""
_CREATED = 1_764_000_000


class _Type(NamedTuple):
    api_version: bytes
    kind: bytes


_TYPES = {
    b"leases": _Type(b"coordination.k8s.io/v1", b"Lease"),
    b"minions": _Type(b"v1", b"Node"),
    b"pods": _Type(b"v1", b"Pod"),
    b"configmaps": _Type(b"v1", b"ConfigMap"),
    b"endpointslices": _Type(b"discovery.k8s.io/v1", b"EndpointSlice"),
    b"replicasets": _Type(b"apps/v1", b"ReplicaSet"),
    b"secrets": _Type(b"v1", b"Secret"),
    b"events": _Type(b"v1", b"Event"),
}
_CONTROLLERS = {
    b"pods": _Type(b"apps/v1", b"ReplicaSet"),
    b"replicasets": _Type(b"apps/v1", b"Deployment"),
    b"endpointslices": _Type(b"v1", b"Service"),
}


def as_object(key: bytes, value: bytes, second: int) -> bytes:
    """The stored object of `key`. A Lease is renewed at `second`."""
    type_meta, metadata = _fixed_parts(key)
    annotation = bytes_field(1, b"bench.example.com/content") + bytes_field(2, value.translate(_LETTERS))
    message = bytes_field(1, metadata + bytes_field(12, annotation))
    if key.startswith(b"/registry/leases/"):
        renew_time = bytes_field(4, int_field(1, second))
        message += bytes_field(2, renew_time)
    return PROTOBUF_MAGIC + type_meta + bytes_field(2, message)


@lru_cache(maxsize=100_000)
def _fixed_parts(key: bytes) -> tuple[bytes, bytes]:
    """The first field of the envelope, and the metadata without annotations."""
    resource, *namespace, name = key.split(b"/")[2:]
    uid = hashlib.sha256(key).hexdigest()[:32].encode()
    metadata = bytes_field(1, name) + bytes_field(3, b"".join(namespace)) + bytes_field(5, uid)
    metadata += bytes_field(8, int_field(1, _CREATED))
    if owner := _CONTROLLERS.get(resource):
        reference = bytes_field(1, owner.kind) + bytes_field(3, name) + bytes_field(4, uid[::-1])
        reference += bytes_field(5, owner.api_version) + int_field(6, 1)
        metadata += bytes_field(13, reference)
    own = _TYPES[resource]
    return bytes_field(1, bytes_field(1, own.api_version) + bytes_field(2, own.kind)), metadata
