"""Record which of the embedded server's encryption keys are required to restore a backup.

`backstay serve --encryption-config` encrypts values. The key names are stored in the `source` field of the manifest's
encrypted section, so reading them requires a private key.
"""

import contextlib
from collections.abc import Iterable, Mapping, Sequence

from backstay import errors
from backstay.repository.lineage.catalogue import facts_of
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.repository import Repository

_FIELD = "encrypted_with"


def with_store_keys(source: Mapping[str, str], key_names: Iterable[str]) -> Mapping[str, str]:
    """Return a backup's `source` metadata with the names of the keys that encrypt its values added."""
    text = " ".join(key_names)
    return {**source, _FIELD: text} if text else source


def has_store_keys(source: Mapping[str, str]) -> bool:
    """Check whether a backup's `source` metadata indicates that the embedded server encrypted its values."""
    return _FIELD in source


def store_keys(source: Mapping[str, str]) -> tuple[str, ...]:
    """Return the names of the encryption keys required to restore a backup, given its `source` metadata."""
    return tuple(source.get(_FIELD, "").split())


def newest_store_keys(repository: Repository, points: Sequence[Manifest]) -> tuple[str, ...]:
    """Return the names of the encryption keys required to restore the last backup in `points`, or an empty tuple if it
    cannot be decrypted.
    """
    with contextlib.suppress(errors.BackstayError):
        return store_keys(facts_of(repository, points[-1]).source) if points else ()
    return ()
