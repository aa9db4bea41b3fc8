"""The keys of an encrypted store, which a restore of its backup needs beside the backup.

`backstay serve --encryption-config` encrypts the values. The names of its keys are part of the `source` in the sealed part of a
manifest, so reading them needs an identity (a private key).
"""

import contextlib
from collections.abc import Iterable, Mapping, Sequence

from backstay import errors
from backstay.repository.lineage.catalogue import facts_of
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.repository import Repository

_FIELD = "encrypted_with"


def with_store_keys(source: Mapping[str, str], key_names: Iterable[str]) -> Mapping[str, str]:
    """The `source` of a backup, with the names of the keys that encrypt its values."""
    text = " ".join(key_names)
    return {**source, _FIELD: text} if text else source


def has_store_keys(source: Mapping[str, str]) -> bool:
    """Whether the values of a backup are encrypted by its store. `source` is that of the backup."""
    return _FIELD in source


def store_keys(source: Mapping[str, str]) -> tuple[str, ...]:
    """The names of the keys that a restore of a backup needs. `source` is that of the backup."""
    return tuple(source.get(_FIELD, "").split())


def newest_store_keys(repository: Repository, points: Sequence[Manifest]) -> tuple[str, ...]:
    """The names of the keys that a restore of the last of `points` needs. Empty if no identity can open this point."""
    with contextlib.suppress(errors.BackstayError):
        return store_keys(facts_of(repository, points[-1]).source) if points else ()
    return ()
