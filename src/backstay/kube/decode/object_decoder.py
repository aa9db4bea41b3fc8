"""Decodes an etcd key-value pair into a Kubernetes object, decrypting the value if necessary.

    ObjectDecoder(layout, release, decryption).decode(item) -> KubernetesObject

The object's name comes from the key, and its version and kind come from the value. Like the API server, the decoder
sets `metadata.resourceVersion`, which is not stored, to the revision of the last write.
"""

import copy

from backstay.formats.mvcc import KeyValue
from backstay.kube.decode.plan import Plans
from backstay.kube.decode.value import Decoded, ValueDecoder
from backstay.kube.envelope import ENCRYPTED_MAGIC
from backstay.kube.keys import Layout
from backstay.kube.release import Release
from backstay.kube.schema import shipped_table
from backstay.kube.values import Encoding, Identity, KubernetesObject, Problem
from backstay.text.values import LeaseId, Revision
lazy from backstay.kube.encryption import Decryption, label_of

_NO_NAME = Identity("", "", "", "", "", "")


class ObjectDecoder:
    """Decodes the stored objects of a cluster.

    `decryption` is None if no encryption configuration was given. If `with_managed_fields` is False, protobuf objects
    omit `metadata.managedFields`, which halves their decoding time.
    """

    def __init__(
        self,
        layout: Layout,
        release: Release,
        decryption: Decryption | None = None,
        *,
        with_managed_fields: bool = True,
    ) -> None:
        self.layout = layout
        self._decryption = decryption
        self._values = ValueDecoder(Plans(shipped_table(), release, with_managed_fields=with_managed_fields))

    def with_layout(self, layout: Layout) -> ObjectDecoder:
        """Return a decoder for another key layout that shares the cached decoding plans."""
        other = copy.copy(self)
        other.layout = layout
        return other

    def decode(self, item: KeyValue) -> KubernetesObject:
        """Decode `item` into an object. Errors are reported in the object's `problem` field instead of being raised."""
        identity = self.layout.identify(item.key)
        value, encrypted = item.value, ""
        decoded: Decoded | None = None
        if value.startswith(ENCRYPTED_MAGIC):
            encrypted = label_of(value)
            opened = self._open(item, identity)
            if isinstance(opened, Problem):
                decoded = Decoded(Encoding.BINARY, "", "", None, opened, (), "")
            else:
                value = opened
        if decoded is None:
            decoded = self._values.decode(value)
        json, problem = decoded.json, decoded.problem
        if json is None and problem is None and identity is not None and identity.kind:
            problem = Problem("no-object", "the value is text instead of an object" if value else "the value is empty")
        if json is not None:
            metadata = json.get("metadata")
            if isinstance(metadata, dict):
                metadata["resourceVersion"] = str(item.mod_revision)
        return KubernetesObject(
            item.key,
            _named(identity, decoded),
            Revision(item.create_revision),
            Revision(item.mod_revision),
            item.version,
            LeaseId(item.lease),
            len(item.value),
            decoded.encoding,
            encrypted,
            json,
            problem,
            decoded.notes,
            decoded.text,
            decoded.api_version,
        )

    def _open(self, item: KeyValue, identity: Identity | None) -> bytes | Problem:
        if self._decryption is None:
            return Problem("encrypted", label_of(item.value))
        return self._decryption.open(item.key, (identity or _NO_NAME).group_resource, item.value)


def _named(identity: Identity | None, decoded: Decoded) -> Identity:
    """Build an object's identity. The name comes from its etcd key, and the API version and kind come from its stored value."""
    group, slash, version = decoded.api_version.rpartition("/")
    if not slash:
        version = decoded.api_version
    known = identity or _NO_NAME
    return Identity(
        known.group or (group if identity is None else ""), version, known.resource, decoded.kind or known.kind,
        known.namespace, known.name,
    )  # fmt: skip
