"""Adds to an EncryptionConfiguration the keys that a store needs, from other configurations.

A key is added only if more values are readable with it, and no key is removed. A KMS provider is never added: without its plugin,
the API server would not become ready.
"""

from __future__ import annotations

import base64
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from backstay.kube.encryption.configuration import read_configuration
from backstay.kube.encryption.decryption import IDENTITY, Decryption
from backstay.kube.encryption.providers import KeyProvider
from backstay.kube.encryption.readability import ValueGroup
from backstay.kube.encryption.yaml_document import plain, read_document, write_document

FindUnreadable = Callable[[str], tuple[ValueGroup, ...]]
"""Returns the values of the store that the configuration with this text cannot read."""


def with_missing_keys(text: str, others: Iterable[str], find_unreadable: FindUnreadable) -> str:
    """The configuration `text`, with the keys of `others` that it lacks. All must be valid, and `others` is read only as needed."""

    def count(configuration: str) -> int:
        return sum(len(group.etcd_keys) for group in find_unreadable(configuration))

    remaining = iter(others)
    other: str | None = text  # it may have the key for another resource, and `identity` needs none
    while other is not None:
        keys = read_configuration(other, "")
        for group in find_unreadable(text):
            for provider in _providers_for(group, keys) if group in find_unreadable(text) else ():
                # At the end of the list, a key only decrypts. But aescbc must not stand behind another key of its name.
                last = _with_provider(text, group.resource, provider, is_first=False)
                first = _with_provider(text, group.resource, provider, is_first=True)
                text = min(text, last, first, key=count) if count(last) else last
                if not count(text):
                    return text
        other = next(remaining, None) if count(text) else None
    return text


def _providers_for(group: ValueGroup, keys: Decryption) -> Iterator[dict[str, Any]]:
    """The entries of a list of providers that may read `group`."""
    if group.provider == IDENTITY:
        yield {IDENTITY: {}}
    for provider in dict.fromkeys(provider for _, providers in keys.resources() for provider in providers):
        if isinstance(provider, KeyProvider) and provider.kind == group.provider:
            for key in provider.keys:
                if key.name.partition(":")[0] == group.key_name:
                    yield {
                        provider.kind: {"keys": [{"name": key.name, "secret": base64.b64encode(key.secret).decode()}]}
                    }


def _with_provider(text: str, resource: str, provider: dict[str, Any], *, is_first: bool) -> str:
    document = plain(read_document(text).value)
    entries = document["resources"]
    names = (resource, f"{resource}.", f"*.{resource.partition('.')[2]}", "*.*")
    entry = next((entry for name in names for entry in entries if name in entry["resources"]), None)
    if entry is None:  # its new objects stay in plain text, as they are today
        entry = {"resources": [resource], "providers": [{IDENTITY: {}}]}
        entries.insert(0, entry)
    entry["providers"].insert(0 if is_first else len(entry["providers"]), provider)
    return write_document(document)
