"""Read the embedded server's encryption keys from its own key file or from a kube-apiserver EncryptionConfiguration."""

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
    """Read the embedded server's encryption keys from `path`. Raises `EncryptionConfigInvalid`, `SourceUnreadable` or
    `KmsPluginFailed`.
    """
    return keys_from(read_text(path), str(path))


def keys_from(text: str, where: str) -> Sealing:
    """Parse the encryption keys in `text`, which was read from `where`. Raises `EncryptionConfigInvalid` or `KmsPluginFailed`."""
    if is_configuration(text):
        return read_sealing(text, where)
    return read_key_file(text, where)


def is_configuration(text: str) -> bool:
    """Check whether `text` is an EncryptionConfiguration rather than a key file for the embedded server."""
    return _CONFIGURATION.search(text) is not None


def is_readable_by_others(path: Path) -> bool:
    """Check whether the file's permissions grant access to other users."""
    return bool(path.stat().st_mode & _SHARED)


def decrypted(source: Source, files: Iterable[Path]) -> Source:
    """Wrap `source` so that values encrypted by the embedded server are decrypted.

    Each value must be unencrypted or encrypted with a key from `files`. Raises the same errors as `read_store_keys`.
    """
    for file in files:
        source = DecryptedSource(source, read_store_keys(file).open)
    return source
