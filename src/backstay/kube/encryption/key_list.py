"""The providers of a resource as one list of keys. The first key encrypts, and all of them decrypt."""

import base64
from dataclasses import dataclass, field
from typing import Any

from backstay.kube.encryption.decryption import IDENTITY, Decryption, IdentityProvider, label_of
from backstay.kube.encryption.providers import KeyProvider, NamedKey
from backstay.kube.encryption.yaml_document import plain, read_document, write_document

KMS = "kms"


@dataclass(frozen=True, slots=True)
class Key:
    """One way to store a value. A KMS provider is known only by its version and name, as `v2:cloud`."""

    provider: str
    name: str = ""
    secret: bytes = field(default=b"", repr=False)

    def __str__(self) -> str:
        return f"the {self.provider} key `{self.name}`" if self.name else "the `identity` provider"

    def has_written(self, etcd_key: bytes, value: bytes) -> bool:
        """Whether `value` was stored with this key."""
        if not self.secret:
            return label_of(value) == (f"k8s:enc:{KMS}:{self.name}" if self.name else "")
        alone = KeyProvider(self.provider, (NamedKey(self.name, self.secret),))
        return value.startswith(alone.prefix) and isinstance(alone.open(etcd_key, value), bytes)


PLAIN_TEXT = Key(IDENTITY)


def keys_of(decryption: Decryption, resource: str) -> list[Key]:
    """The keys of `resource`, in their order. A resource that is not configured has `PLAIN_TEXT`."""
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
    """The configuration `text`, with `key` at one end of the list of `resource`. It must not be that of a KMS."""
    document = plain(read_document(text).value)
    entries = document["resources"]
    names = (resource, f"{resource}.", f"*.{resource.partition('.')[2]}", "*.*")
    entry = next((entry for name in names for entry in entries if name in entry["resources"]), None)
    if entry is None:  # its new objects stay in plain text, as they are today
        entry = {"resources": [resource], "providers": [_provider_of(PLAIN_TEXT)]}
        # The API server refuses a name behind a wildcard that covers it.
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
