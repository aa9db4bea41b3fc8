"""Represents a resource's encryption providers as a flat list of keys. The first key is used for encryption, and all
keys are used for decryption.
"""

import base64
from dataclasses import dataclass, field
from typing import Any

from backstay.kube.encryption.decryption import IDENTITY, Decryption, IdentityProvider, label_of
from backstay.kube.encryption.providers import KeyProvider, NamedKey
from backstay.kube.encryption.yaml_document import plain, read_document, write_document

KMS = "kms"


@dataclass(frozen=True, slots=True)
class Key:
    """An encryption key, a KMS provider or the `identity` provider. A KMS provider is identified only by its version
    and name, such as `v2:cloud`.
    """

    provider: str
    name: str = ""
    secret: bytes = field(default=b"", repr=False)

    def __str__(self) -> str:
        return f"the {self.provider} key `{self.name}`" if self.name else "the `identity` provider"

    def has_written(self, etcd_key: bytes, value: bytes) -> bool:
        """Check whether `value` was written with this key."""
        if not self.secret:
            return label_of(value) == (f"k8s:enc:{KMS}:{self.name}" if self.name else "")
        alone = KeyProvider(self.provider, (NamedKey(self.name, self.secret),))
        return value.startswith(alone.prefix) and isinstance(alone.open(etcd_key, value), bytes)


PLAIN_TEXT = Key(IDENTITY)


def keys_of(decryption: Decryption, resource: str) -> list[Key]:
    """Return the keys configured for `resource`, in order, or `[PLAIN_TEXT]` if the resource is not configured."""
    keys: list[Key] = []
    for provider in decryption.providers(resource):
        if isinstance(provider, KeyProvider):
            keys += (Key(provider.kind, key.name, key.secret) for key in provider.keys)
        elif isinstance(provider, IdentityProvider):
            keys.append(PLAIN_TEXT)
        else:
            keys.append(Key(KMS, provider.names[0].removeprefix(f"k8s:enc:{KMS}:")))
    return keys or [PLAIN_TEXT]


def with_key(text: str, resource: str, key: Key, *, is_first: bool) -> str:
    """Return `text` with `key` added as the first or last provider of the first entry for `resource`. `key` must not be
    a KMS provider.
    """
    document = plain(read_document(text).value)
    entries = document["resources"]
    names = (resource, f"{resource}.", f"*.{resource.partition('.')[2]}", "*.*")
    entry = next((entry for name in names for entry in entries if name in entry["resources"]), None)
    if entry is None:  # List the `identity` provider first, so that this resource is still written unencrypted.
        entry = {"resources": [resource], "providers": [_provider_of(PLAIN_TEXT)]}
        # The API server rejects a resource that is listed after a wildcard that matches it.
        entries.insert(len(entries) if resource.startswith("*") else 0, entry)
    added = _provider_of(key)
    if is_first:
        entry["providers"] = [added, *(provider for provider in entry["providers"] if provider != added)]
    else:
        entry["providers"].append(added)
    return write_document(document)


def _provider_of(key: Key) -> dict[str, Any]:
    if key == PLAIN_TEXT:
        return {IDENTITY: {}}
    return {key.provider: {"keys": [{"name": key.name, "secret": base64.b64encode(key.secret).decode()}]}}
