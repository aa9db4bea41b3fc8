"""Shared types for Kubernetes objects, including object identities and decoding results.

Outside the decoder, objects are represented as plain JSON values in the form that the API server returns.
"""

from dataclasses import dataclass
from enum import Enum
from typing import Any, NamedTuple

from backstay.text.values import LeaseId, Revision

JsonObject = dict[str, Any]
"""A JSON object as returned by `json.loads`. Integers are exact, times and quantities are strings, and bytes are
base64-encoded.
"""


class Identity(NamedTuple):
    """The type, namespace and name of a Kubernetes object.

    A field is empty if it does not apply, as for the core group, a cluster-scoped object or an unknown kind. `resource`
    is the plural name used in URLs, such as `pods`. `version` is the API version of the stored value, and is empty if
    only the key was read.
    """

    group: str
    version: str
    resource: str
    kind: str
    namespace: str
    name: str

    @property
    def api_version(self) -> str:
        """The `apiVersion` string, such as `v1` or `apps/v1`, or an empty string if the version is unknown."""
        return f"{self.group}/{self.version}" if self.group and self.version else self.version

    @property
    def group_resource(self) -> str:
        """The group-qualified resource name, such as `pods` or `deployments.apps`, as used in an
        EncryptionConfiguration and in RBAC.
        """
        return f"{self.resource}.{self.group}" if self.group else self.resource

    def __str__(self) -> str:
        name = f"{self.namespace}/{self.name}" if self.namespace else self.name
        return f"{self.group_resource} {name}"


class Encoding(Enum):
    """The format in which an object is stored, after decryption."""

    PROTOBUF = "protobuf"
    JSON = "json"
    CBOR = "cbor"
    YAML = "yaml"
    TEXT = "text"
    """Printable text that is not a Kubernetes object, such as the value of `compact_rev_key` or of a distribution-specific key."""
    BINARY = "binary"
    """An unknown format, or a value that could not be decrypted."""


class Problem(NamedTuple):
    """The reason an object cannot be shown as the API server would show it. `code` is a stable identifier from `PROBLEMS`."""

    code: str
    text: str

    def __str__(self) -> str:
        return f"{self.code}: {self.text}"


PROBLEMS: dict[str, str] = {
    "encrypted": "encrypted at rest, and --encryption-config was not specified",
    "key-missing": "encrypted with a key or provider that is not in the specified configuration",
    "decryption-failed": "the value cannot be decrypted with the encryption key named in its prefix",
    "plugin-failed": "the key management (KMS) plugin did not decrypt the value's encryption key",
    "unknown-type": "this version of backstay does not recognise the type, so field numbers are shown instead of names",
    "not-converted": "the object is shown in its stored API version because backstay cannot convert it",
    "damaged": "the stored value is corrupt; only the readable parts are shown",
    "no-object": "the value is not a Kubernetes object",
}
"""The possible `Problem` codes and their descriptions."""

UNDECODED = "$fields"
"""The JSON key that holds the fields of an unknown or corrupt protobuf message, indexed by field number."""


@dataclass(frozen=True, slots=True)
class KubernetesObject:
    """A decoded etcd value.

    `json` is the object as the API server would return it, with `metadata.resourceVersion` set, or None if the value is
    not an object or could not be decrypted. If `json` is partial or generic, `problem` gives the reason. `notes`
    reports fields from a newer Kubernetes release and invalid UTF-8.
    """

    key: bytes
    identity: Identity
    create_revision: Revision
    mod_revision: Revision
    version: int
    """The number of writes since the key was created."""
    lease: LeaseId
    size: int
    """The size of the stored value in bytes."""
    encoding: Encoding
    encrypted: str
    """The provider and key that encrypted the value, such as `k8s:enc:aescbc:v1:key1`, or an empty string if it is not
    encrypted.
    """
    json: JsonObject | None
    problem: Problem | None = None
    notes: tuple[str, ...] = ()
    text: str = ""
    """The value as text, if `encoding` is `TEXT`."""
    stored_api_version: str = ""
    """The `apiVersion` of the stored value.

    It can differ from the version in `json`, which may have been converted, and from the group in `identity`, which
    comes from the etcd key.
    """


class Head(NamedTuple):
    """An object's etcd key and metadata, without its value. `identity.version` is empty, and so is `identity.kind` if
    the kind is unknown.
    """

    key: bytes
    identity: Identity
    create_revision: Revision
    mod_revision: Revision
    version: int
    lease: LeaseId
    size: int | None
