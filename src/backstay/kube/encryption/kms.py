"""The KMS v1 and v2 providers, whose keys are held by a plugin.

A value begins with `k8s:enc:kms:<version>:<provider>:`, followed by:

    v1      length 2 (big endian) | wrapped key | payload       as aesgcm with the unwrapped key; up to 1.24 as aescbc
    v2      EncryptedObject: 1 encryptedData   2 keyID   3 encryptedDEKSource   4 annotations   5 type of the source

    v2, type 0 (to 1.28)    the unwrapped source is the key; encryptedData = nonce 12 | ciphertext | tag 16
    v2, type 1 (from 1.29)  the unwrapped source is a seed; encryptedData = info 32 | nonce 12 | ciphertext | tag 16, and
                            key = HMAC-SHA256(seed, info | 01): one block of HKDF-Expand, without HKDF-Extract

    00 06 45 4e 43 44 45 4b | 20 21 .. 2b b9 02 d5 ..           v1: the wrapped key is "ENCDEK"

backstay unwraps keys by calling the configured plugin over its Unix socket. If the user supplies the keys directly,
`LocalKeys` unwraps them instead. Unwrapped keys are cached, because an API server uses the same seed until it restarts.
"""

import base64
import binascii
import hmac
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from backstay import errors
from backstay.errors import FormatError
from backstay.formats import protowire
from backstay.kube.encryption.providers import open_cbc, open_gcm
from backstay.kube.values import Problem
lazy from backstay.kube.encryption.yaml_document import Mistake, plain, read_document

TIMEOUT_SECONDS = 3.0
"""The API server's default timeout for KMS plugin calls."""

_INFO_SIZE = 32
_SEED_TYPE = 1
_REMEMBERED = 10_000
_MAX_FAILURES = 3
"""The number of consecutive failures after which the plugin is no longer called."""


class Wrapped(NamedTuple):
    """A wrapped key or seed, with the metadata that the KMS plugin needs to unwrap it."""

    source: bytes
    key_id: str = ""
    annotations: tuple[tuple[str, bytes], ...] = ()
    timeout_seconds: float = TIMEOUT_SECONDS


Unwrap = Callable[[Wrapped], bytes]
"""A function that unwraps a key or seed. It raises `KmsPluginFailed` on failure."""


@dataclass(frozen=True, slots=True)
class LocalKeys:
    """KMS keys supplied by the user. `unwrapped` maps wrapped keys to plaintext keys, and `wrapping` maps key IDs to
    AES-GCM keys.
    """

    unwrapped: dict[bytes, bytes] = field(default_factory=dict, repr=False)
    wrapping: dict[str, bytes] = field(default_factory=dict, repr=False)

    def find(self, wrapped: Wrapped) -> bytes | None:
        """Unwrap a key or seed using the local keys, or return None if none of them matches."""
        known = self.unwrapped.get(wrapped.source)
        if known is not None:
            return known
        named = self.wrapping.get(wrapped.key_id)
        for secret in (named,) if named is not None else self.wrapping.values():
            plain = open_gcm(secret, wrapped.source, b"")
            if plain is not None:
                return plain
        return None


class KmsProvider:
    """A `kms` provider in an EncryptionConfiguration."""

    def __init__(
        self,
        version: str,
        name: str,
        unwrap: Unwrap | None,
        local: LocalKeys,
        *,
        timeout_seconds: float = TIMEOUT_SECONDS,
        endpoint: str = "",
    ) -> None:
        self.endpoint = endpoint
        self.timeout_seconds = timeout_seconds
        self.version = version
        self.name = name
        self.prefix = f"k8s:enc:kms:{version}:{name}:".encode()
        self._unwrap = unwrap
        self._local = local
        self._known: dict[Wrapped, bytes] = {}
        self._failures: list[errors.BackstayError] = []

    @property
    def names(self) -> tuple[str, ...]:
        """The label on this provider's values, such as `k8s:enc:kms:v2:cloud`."""
        return (f"k8s:enc:kms:{self.version}:{self.name}",)

    def open(self, etcd_key: bytes, value: bytes) -> bytes | Problem | None:
        """Return the decrypted value, or a `Problem` that explains the failure."""
        body = value[len(self.prefix) :]
        try:
            return self._open_v1(etcd_key, body) if self.version == "v1" else self._open_v2(etcd_key, body)
        except FormatError as problem:
            return Problem("decryption-failed", f"the value is not a valid {self.names[0]}: {problem.what}")
        except ValueError:
            return Problem("decryption-failed", f"the encryption key of {self.names[0]} has an invalid size")
        except errors.BackstayError as problem:
            return Problem("plugin-failed" if self._unwrap else "key-missing", str(problem))

    def _open_v1(self, etcd_key: bytes, body: bytes) -> bytes | Problem:
        size = int.from_bytes(body[:2], "big")
        if len(body) < 2 + size:
            raise FormatError("the wrapped key is truncated", offset=0)
        secret = self.unwrapped(Wrapped(body[2 : 2 + size]))
        payload = body[2 + size :]
        plain = open_gcm(secret, payload, etcd_key)
        if plain is None:
            plain = open_cbc(secret, payload)
        return plain if plain is not None else self._refused()

    def _open_v2(self, etcd_key: bytes, body: bytes) -> bytes | Problem:
        found = read_encrypted_object(body)
        secret = self.unwrapped(found.wrapped)
        data = found.data
        if found.source_type == _SEED_TYPE:
            secret = hmac.digest(secret, data[:_INFO_SIZE] + b"\x01", "sha256")
            data = data[_INFO_SIZE:]
        plain = open_gcm(secret, data, etcd_key)
        return plain if plain is not None else self._refused()

    def unwrapped(self, wrapped: Wrapped) -> bytes:
        """Unwrap a key or seed, using the cache, the local keys or the plugin. Raises `KmsKeyMissing` or `KmsPluginFailed`."""
        secret = self._known.get(wrapped) or self._local.find(wrapped)
        if secret is None:
            if self._unwrap is None:
                named = f" {wrapped.key_id!r}" if wrapped.key_id else ""
                raise errors.KmsKeyMissing(
                    f"the value is encrypted with the key{named} of the KMS provider {self.name}, which is not "
                    "available to backstay"
                )
            secret = self._ask(self._unwrap, wrapped)
        if len(self._known) < _REMEMBERED:
            self._known[wrapped] = secret
        return secret

    def _ask(self, unwrap: Unwrap, wrapped: Wrapped) -> bytes:
        """Call the plugin. After several consecutive failures, fail immediately instead, because each call may take seconds."""
        if len(self._failures) >= _MAX_FAILURES:
            raise self._failures[-1]
        try:
            secret = unwrap(wrapped._replace(timeout_seconds=self.timeout_seconds))
        except errors.BackstayError as problem:
            self._failures.append(problem)
            raise
        self._failures.clear()
        return secret

    def _refused(self) -> Problem:
        return Problem(
            "decryption-failed",
            f"the value cannot be decrypted with the data encryption key that {self.names[0]} unwrapped",
        )


class EncryptedObject(NamedTuple):
    """The fields of a KMS v2 `EncryptedObject` message."""

    data: bytes
    wrapped: Wrapped
    source_type: int


def read_encrypted_object(body: bytes) -> EncryptedObject:
    """Parse the part of a KMS v2 value that follows the prefix. No key is required. Raises `FormatError`."""
    data = source = b""
    key_id, source_type = "", 0
    annotations = []
    for number, _, content in protowire.read_fields(body):
        if isinstance(content, bytes):
            if number == 1:
                data = content
            elif number == 2:
                key_id = content.decode("utf-8", "replace")
            elif number == 3:
                source = content
            elif number == 4:
                annotations.append(read_annotation(content))
        elif number == 5:
            source_type = content
    return EncryptedObject(data, Wrapped(source, key_id, tuple(annotations)), source_type)


def read_annotation(entry: bytes) -> tuple[str, bytes]:
    """Parse one entry of the KMS `annotations` map."""
    name, value = "", b""
    for number, _, content in protowire.read_fields(entry):
        if isinstance(content, bytes):
            if number == 1:
                name = content.decode("utf-8", "replace")
            elif number == 2:
                value = content
    return name, value


def read_local_keys(text: str, where: str) -> LocalKeys:
    """Parse KMS keys from a YAML or JSON document. Raises `EncryptionConfigInvalid`.

    `keys` maps each wrapping key ID to its 32 bytes in base64 (AES-256-GCM with the nonce first, as used by plugins
    with a local key). `unwrapped` maps wrapped keys or seeds to their plaintext, both in base64, for keys that a cloud
    service has unwrapped.
    """
    try:
        document = plain(read_document(text).value)
    except Mistake as problem:
        raise errors.EncryptionConfigInvalid(
            "the --kms-keys file is not valid YAML",
            where=f"{where}:{problem.line}",
            why=problem.why,
            next_step=problem.next_step,
        ) from problem
    if not isinstance(document, dict):
        raise errors.EncryptionConfigInvalid(
            "the --kms-keys file must contain a `keys` or `unwrapped` field",
            where=where,
            next_step="add `keys:`, followed by one line for each key: KEY_ID: KEY_IN_BASE64",
        )
    wrapping = {str(name): _secret(value, where) for name, value in _mapping(document.get("keys"), where).items()}
    unwrapped = {
        _secret(name, where): _secret(value, where)
        for name, value in _mapping(document.get("unwrapped"), where).items()
    }
    return LocalKeys(unwrapped, wrapping)


def _mapping(value: Any, where: str) -> dict[Any, Any]:
    if value is None:
        return {}
    if not isinstance(value, dict):
        raise errors.EncryptionConfigInvalid(
            "`keys` and `unwrapped` in the --kms-keys file must be mappings",
            where=where,
            next_step="add `keys:`, followed by one line for each key: KEY_ID: KEY_IN_BASE64",
        )
    return value


def _secret(value: Any, where: str) -> bytes:
    try:
        return base64.b64decode(str(value).replace("\r", "").replace("\n", ""), validate=True)
    except (binascii.Error, ValueError) as problem:
        raise errors.EncryptionConfigInvalid(
            "a key in the --kms-keys file is not valid base64",
            where=where,
            next_step="encode each key with the `base64` command",
        ) from problem
