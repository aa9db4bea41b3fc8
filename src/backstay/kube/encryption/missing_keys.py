"""Adds to an EncryptionConfiguration the keys that a store needs, from other configurations.

A key is added only if more values are readable with it, and no key is removed. A KMS provider is never added: without its plugin,
the API server would not become ready.
"""

from collections.abc import Callable, Iterable, Iterator

from backstay.kube.encryption.configuration import read_configuration
from backstay.kube.encryption.decryption import IDENTITY, Decryption
from backstay.kube.encryption.key_list import PLAIN_TEXT, Key, keys_of, with_key
from backstay.kube.encryption.readability import ValueGroup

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
            if group not in find_unreadable(text):  # the key of an earlier group reads it too
                continue
            for key in _keys_for(group, keys):
                # At the end of the list, a key only decrypts. But aescbc must not stand behind another key of its name.
                last = with_key(text, group.resource, key, is_first=False)
                first = with_key(text, group.resource, key, is_first=True)
                text = min(text, last, first, key=count) if count(last) else last
                if not count(text):
                    return text
        other = next(remaining, None) if count(text) else None
    return text


def _keys_for(group: ValueGroup, keys: Decryption) -> Iterator[Key]:
    """The keys that may read `group`."""
    if group.provider == IDENTITY:
        yield PLAIN_TEXT
    for key in dict.fromkeys(key for resource, _ in keys.resources() for key in keys_of(keys, resource)):
        if key.secret and key.provider == group.provider and key.name.partition(":")[0] == group.key_name:
            yield key
