"""Adjusts an API server's EncryptionConfiguration so that it and the other API servers can read each other's writes.
This module does not perform I/O.

A host that was offline during a key rotation still encrypts with the retired key. The healthy hosts cannot decrypt what
it writes, and one such value makes every LIST of that resource fail on them.

If an API server has no EncryptionConfiguration, its configuration is passed as an empty string, and keys cannot be
added to it.
"""

from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import NamedTuple

from backstay.formats.mvcc import KeyValue
from backstay.kube.encryption.configuration import read_configuration
from backstay.kube.encryption.decryption import Decryption
from backstay.kube.encryption.key_list import KMS, PLAIN_TEXT, Key, keys_of, with_key


class Conflict(NamedTuple):
    """A conflict in which two API servers write `resource` with different keys, and one may be unable to read the
    other's values.
    """

    resource: str
    own: Key
    theirs: Key


class Fitted(NamedTuple):
    """An adjusted configuration and the conflicts that cannot be resolved by changing it."""

    text: str
    conflicts: Sequence[Conflict]


def fit_to_peers(text: str, peers: Sequence[str]) -> Fitted:
    """Adjust the configuration `text` to be compatible with the `peers` configurations, which are not changed."""
    pairs = [(resource, peer) for resource in _resources_of([text, *peers]) for peer in peers]
    for resource, peer in pairs:
        theirs = _write_key(peer, resource)
        if not _reads(text, resource, theirs):
            text = _with_key(text, resource, theirs, is_first=False)
        if not _read_each_other(text, peer, resource):
            text = _with_key(text, resource, theirs, is_first=True)
    conflicts = []
    # Check again at the end, because resources may share a provider list and one change can undo another.
    for resource, peer in pairs:
        if not _read_each_other(text, peer, resource):
            conflicts.append(Conflict(resource, _write_key(text, resource), _write_key(peer, resource)))
    return Fitted(text, list(dict.fromkeys(conflicts)))


def fit_to_values(text: str, newest: Mapping[str, KeyValue]) -> Fitted:
    """Adjust the EncryptionConfiguration in `text` so that the other API servers can read what this one writes.

    Their configurations are unknown, so their keys are inferred from the newest stored value of each resource
    (`newest`). Only the keys that encrypted these values are known to be available to them. Encryption is never
    disabled just because a value is stored in plaintext.
    """
    used: dict[str, Key] = {}
    for resource, item in sorted(newest.items(), key=lambda pair: -pair[1].mod_revision):
        for key in keys_of(_parse(text), resource):
            if key.has_written(item.key, item.value):
                used[resource] = key
    proven = set(used.values()) - {PLAIN_TEXT}
    for resource, theirs in used.items():
        if theirs in proven and _write_key(text, resource) not in proven:
            text = _with_key(text, resource, theirs, is_first=True)
    compared = (Conflict(resource, _write_key(text, resource), theirs) for resource, theirs in used.items())
    return Fitted(text, [one for one in compared if one.own != one.theirs and one.own not in proven])


def new_write_keys(old: str, new: str) -> list[Key]:
    """Return the new write keys of the resources in the EncryptionConfiguration `new` that have a different write key in `old`."""
    changed = (name for name in _resources_of([new]) if _write_key(old, name) != _write_key(new, name))
    return list(dict.fromkeys(_write_key(new, name) for name in changed))


def _resources_of(texts: Sequence[str]) -> list[str]:
    """Return the resource names in these configurations, with wildcards last, as an EncryptionConfiguration requires."""
    names = {name for text in texts for name, _ in _parse(text).resources()}
    return sorted(names, key=lambda name: (name.count("*"), name))


def _write_key(text: str, resource: str) -> Key:
    return keys_of(_parse(text), resource)[0]


def _read_each_other(text: str, peer: str, resource: str) -> bool:
    return _reads(peer, resource, _write_key(text, resource)) and _reads(text, resource, _write_key(peer, resource))


def _reads(text: str, resource: str, key: Key) -> bool:
    """Check whether the configuration can reliably decrypt values written with `key`.

    An aescbc key listed after another key with the same name decrypts only 255 out of 256 values.
    """
    namesakes = [one for one in keys_of(_parse(text), resource) if (one.provider, one.name) == (key.provider, key.name)]
    return key in (namesakes[:1] if key.provider == "aescbc" else namesakes)


def _with_key(text: str, resource: str, key: Key, *, is_first: bool) -> str:
    return with_key(text, resource, key, is_first=is_first) if text and key.provider != KMS else text


@lru_cache(maxsize=8)
def _parse(text: str) -> Decryption:
    return read_configuration(text, "") if text else Decryption({})
