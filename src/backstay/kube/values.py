"""The common value types for Kubernetes objects: an object's name, and the result of reading it.

Above the decoder, objects are always plain JSON values, as the API server prints them.
"""

from dataclasses import dataclass
from enum import Enum
from typing import Any, NamedTuple

from backstay.text.values import LeaseId, Revision

JsonObject = dict[str, Any]
"""A JSON object as `json.loads` returns it: exact integers; times and quantities are strings, bytes are base64."""


class Identity(NamedTuple):
    """The name of an object.

    Strings are empty if they do not apply: core group, no namespace, unknown kind. `resource` is the plural in URLs (`pods`,
    `nodes`). `version` is the API version of the stored value; it is empty if only the key was read.
    """

    group: str
    version: str
    resource: str
    kind: str
    namespace: str
    name: str

    @property
    def api_version(self) -> str:
        """`v1`, `apps/v1`; empty if the version is unknown."""
        return f"{self.group}/{self.version}" if self.group and self.version else self.version

    @property
    def group_resource(self) -> str:
        """`pods`, `deployments.apps`, as in an EncryptionConfiguration and in RBAC."""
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
    """Printable text that is not an object: `compact_rev_key`, a distribution's own keys."""
    BINARY = "binary"
    """An unknown format, or a value that could not be decrypted."""


class Problem(NamedTuple):
    """Why an object is not shown as the API server would show it. `code` is stable: a key of `PROBLEMS`."""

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
"""Every code that a `Problem` may have, with its meaning."""

UNDECODED = "$fields"
"""The key that holds the fields of an unknown or damaged message, by number."""


@dataclass(frozen=True, slots=True)
class KubernetesObject:
    """One stored value, decoded.

    `json` is what the API server would print, with `metadata.resourceVersion` set. It is None if the value is not an object or
    could not be decrypted. If `json` is only a partial or generic view, `problem` says why. `notes` list fields of a newer release,
    and text that is not UTF-8.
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
    """The provider and key that encrypted it, as in `k8s:enc:aescbc:v1:key1`; empty if it is stored in plain text."""
    json: JsonObject | None
    problem: Problem | None = None
    notes: tuple[str, ...] = ()
    text: str = ""
    """The value, if its encoding is `TEXT`."""
    stored_api_version: str = ""
    """The apiVersion of the stored value. `json` may have a newer one (CRDs); `identity` has the group of the key."""


class Head(NamedTuple):
    """An object of which only the key was read. `identity.version` is empty; `identity.kind` is empty if it is unknown."""

    key: bytes
    identity: Identity
    create_revision: Revision
    mod_revision: Revision
    version: int
    lease: LeaseId
    size: int | None
