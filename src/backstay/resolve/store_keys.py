"""Reads the keys of an encrypted store from a file: the store's own key file, or an EncryptionConfiguration of kube-apiserver."""

import re
from collections.abc import Iterable
from pathlib import Path

lazy from backstay.kube.encryption.store_encryption import read_sealing
lazy from backstay.resolve.decryption_keys import read_text
lazy from backstay.sources import Source
lazy from backstay.sources.decryption import DecryptedSource
lazy from backstay.store.encryption import Sealing
lazy from backstay.store.encryption.key_file import read_key_file

_SHARED = 0o077
_CONFIGURATION = re.compile(r"^\s*\{|^\s*\"?(apiVersion|kind|resources)\"?\s*:", re.MULTILINE)


def read_store_keys(path: Path) -> Sealing:
    """The keys in `path`. Raises `EncryptionConfigInvalid`, `SourceUnreadable`, `KmsPluginFailed`."""
    return keys_from(read_text(path), str(path))


def keys_from(text: str, where: str) -> Sealing:
    """The keys in `text`, which was read from `where`. Raises `EncryptionConfigInvalid`, `KmsPluginFailed`."""
    if is_configuration(text):
        return read_sealing(text, where)
    return read_key_file(text, where)


def is_configuration(text: str) -> bool:
    """Whether a file is an EncryptionConfiguration, and not a store's own key file."""
    return _CONFIGURATION.search(text) is not None


def is_readable_by_others(path: Path) -> bool:
    """Whether other users of this host can read the file."""
    return bool(path.stat().st_mode & _SHARED)


def decrypted(source: Source, files: Iterable[Path]) -> Source:
    """`source` as the clients of its store see it. Each value must be sealed with a key in `files`, or not be sealed.

    Raises the errors of `read_store_keys`.
    """
    for file in files:
        source = DecryptedSource(source, read_store_keys(file).open)
    return source
