"""Makes an API server write only what the others can read, and read what they write. Pure.

A host that was away during a rotation still encrypts with the retired key. One such value makes every LIST of its resource fail
on the healthy hosts. An empty text stands for an API server without an EncryptionConfiguration, which cannot get a key.
"""

from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import NamedTuple

from backstay.formats.mvcc import KeyValue
from backstay.kube.encryption.configuration import read_configuration
from backstay.kube.encryption.decryption import Decryption
from backstay.kube.encryption.key_list import KMS, PLAIN_TEXT, Key, keys_of, with_key


class Conflict(NamedTuple):
    """Two API servers write `resource` with these keys, and one of them may not read the other's."""

    resource: str
    own: Key
    theirs: Key


class Fitted(NamedTuple):
    """A configuration, and the conflicts that no change of it can end."""

    text: str
    conflicts: Sequence[Conflict]


def fit_to_peers(text: str, peers: Sequence[str]) -> Fitted:
    """`text` beside API servers whose configurations are known, and stay as they are."""
    pairs = [(resource, peer) for resource in _resources_of([text, *peers]) for peer in peers]
    for resource, peer in pairs:
        theirs = _write_key(peer, resource)
        if not _reads(text, resource, theirs):
            text = _with_key(text, resource, theirs, is_first=False)
        if not _read_each_other(text, peer, resource):
            text = _with_key(text, resource, theirs, is_first=True)
    conflicts = []
    for resource, peer in pairs:  # resources may share a list, so each change can undo an earlier one
        if not _read_each_other(text, peer, resource):
            conflicts.append(Conflict(resource, _write_key(text, resource), _write_key(peer, resource)))
    return Fitted(text, list(dict.fromkeys(conflicts)))


def fit_to_values(text: str, newest: Mapping[str, KeyValue]) -> Fitted:
    """`text` beside API servers of which only the `newest` value of each resource is known.

    They have the keys of these values, and perhaps no other. Encryption is never turned off on such evidence.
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
    """The keys with which the configuration `new` writes a resource that `old` has written with another key."""
    changed = (name for name in _resources_of([new]) if _write_key(old, name) != _write_key(new, name))
    return list(dict.fromkeys(_write_key(new, name) for name in changed))


def _resources_of(texts: Sequence[str]) -> list[str]:
    """The widest name comes last, as a configuration must have it."""
    names = {name for text in texts for name, _ in _parse(text).resources()}
    return sorted(names, key=lambda name: (name.count("*"), name))


def _write_key(text: str, resource: str) -> Key:
    return keys_of(_parse(text), resource)[0]


def _read_each_other(text: str, peer: str, resource: str) -> bool:
    return _reads(peer, resource, _write_key(text, resource)) and _reads(text, resource, _write_key(peer, resource))


def _reads(text: str, resource: str, key: Key) -> bool:
    """Behind another key of its name, a key of aescbc reads only 255 of 256 values."""
    namesakes = [one for one in keys_of(_parse(text), resource) if (one.provider, one.name) == (key.provider, key.name)]
    return key in (namesakes[:1] if key.provider == "aescbc" else namesakes)


def _with_key(text: str, resource: str, key: Key, *, is_first: bool) -> str:
    return with_key(text, resource, key, is_first=is_first) if text and key.provider != KMS else text


@lru_cache(maxsize=8)
def _parse(text: str) -> Decryption:
    return read_configuration(text, "") if text else Decryption({})
