"""Adds the keys needed to decrypt a database to an EncryptionConfiguration, taking them from other configurations.

A key is only added if it makes more values readable, and keys are never removed. KMS providers are never added, because
the API server would not become ready without their plugin.
"""

from collections.abc import Callable, Iterable, Iterator

from backstay.kube.encryption.configuration import read_configuration
from backstay.kube.encryption.decryption import IDENTITY, Decryption
from backstay.kube.encryption.key_list import PLAIN_TEXT, Key, keys_of, with_key
from backstay.kube.encryption.readability import ValueGroup

FindUnreadable = Callable[[str], tuple[ValueGroup, ...]]
"""A function that returns the stored values that cannot be read with a given configuration text."""


def with_missing_keys(text: str, others: Iterable[str], find_unreadable: FindUnreadable) -> str:
    """Add missing encryption keys to the EncryptionConfiguration `text` and return the result. The keys are taken from
    the configurations in `others`.

    All configurations must be valid. `others` is read only as far as necessary.
    """

    def count(configuration: str) -> int:
        return sum(len(group.etcd_keys) for group in find_unreadable(configuration))

    remaining = iter(others)
    # Look in the current configuration first. It may already list the missing key under another resource, or only the
    # `identity` provider may be missing, which does not need a key.
    other: str | None = text
    while other is not None:
        keys = read_configuration(other, "")
        for group in find_unreadable(text):
            # Skip this group of values if a key that was added for an earlier group also decrypts it.
            if group not in find_unreadable(text):
                continue
            for key in _keys_for(group, keys):
                # Prefer adding the key at the end of the list, where it is used only for decryption. An aescbc key does
                # not work reliably behind another key with the same name, so also try the start of the list.
                last = with_key(text, group.resource, key, is_first=False)
                first = with_key(text, group.resource, key, is_first=True)
                text = min(text, last, first, key=count) if count(last) else last
                if not count(text):
                    return text
        other = next(remaining, None) if count(text) else None
    return text


def _keys_for(group: ValueGroup, keys: Decryption) -> Iterator[Key]:
    """Yield the keys that might decrypt the values in `group`."""
    if group.provider == IDENTITY:
        yield PLAIN_TEXT
    for key in dict.fromkeys(key for resource, _ in keys.resources() for key in keys_of(keys, resource)):
        if key.secret and key.provider == group.provider and key.name.partition(":")[0] == group.key_name:
            yield key
