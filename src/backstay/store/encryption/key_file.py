"""Reads and creates encryption key files in backstay's own format.

    # comment
    HzDNhrsW2Kq6cNFAmDvUeeLuHmbpfBm9wVsLQoPT8e4=       32 bytes in base64; the first key encrypts new values
    4zgN0ZJv2Xk4Wb3mW1sdZkzVtMNAfyS2D3gmYBb3Q8k=       other keys are only used to decrypt older values
    plain                                              disables encryption if it is the first entry

A key's name, such as store-630dcd29, is derived from its SHA-256, so the same key always has the same name.
"""

import base64
import binascii
from hashlib import sha256
from typing import NoReturn

from backstay import errors
from backstay.formats.encryption_metadata import KEY_PREFIX
from backstay.store.encryption.ciphers import new_cipher
from backstay.store.encryption.keyring import Sealing

PLAIN = "plain"
KEY_SIZE = 32
_HEAD = "# The keys of a backstay store. Anyone with this file and the data can read all values.\n"


def label_for(secret: bytes) -> bytes:
    """Return the prefix of all values that are encrypted with `secret`."""
    return f"k8s:enc:aesgcm:v1:{KEY_PREFIX}{sha256(secret).hexdigest()[:8]}:".encode()


def new_key_file(secret: bytes, older: str = "") -> str:
    """Return the contents of a new key file that lists `secret` first. `older` is the text of the previous key file,
    whose keys are listed after the new one.
    """
    lines = [line for line in older.splitlines() if line.strip() and not line.startswith("#") and line.strip() != PLAIN]
    return _HEAD + "\n".join((base64.b64encode(secret).decode(), *lines)) + "\n"


def read_keys(text: str, where: str) -> list[bytes | None]:
    """Parse a key file and return its keys in order, with None for `plain`. Raises `EncryptionConfigInvalid` if the
    file is invalid; the message does not include key material.
    """
    keys = list[bytes | None]()
    for number, line in enumerate(text.splitlines(), 1):
        content = line.partition("#")[0].strip()
        if not content:
            continue
        if content == PLAIN:
            keys.append(None)
            continue
        try:
            key = base64.b64decode(content, validate=True)
        except binascii.Error, ValueError:
            _refuse("the line is not a base64-encoded key", f"{where}:{number}")
        if len(key) != KEY_SIZE:
            _refuse(f"the key is {len(key)} bytes, expected {KEY_SIZE}", f"{where}:{number}")
        if key in keys:
            _refuse("the key is listed twice", f"{where}:{number}")
        keys.append(key)
    if not keys:
        _refuse("the file does not contain any keys", where)
    return keys


def read_key_file(text: str, where: str) -> Sealing:
    """Parse a key file and return the keyring for the embedded server. Raises `EncryptionConfigInvalid` if the file is invalid."""
    keys = read_keys(text, where)
    ciphers = [new_cipher(label_for(key), key) for key in keys if key is not None]
    writer = ciphers[0] if keys[0] is not None else None
    return Sealing(
        ciphers,
        [writer] if writer is not None else [],
        lambda _: writer,
        rule=writer.label.decode() if writer is not None else PLAIN,
        wraps=True,
        seals_all=writer is not None,
        source=text,
        reader=f"{__name__}:read_key_file",
    )


def _refuse(why: str, where: str) -> NoReturn:
    raise errors.EncryptionConfigInvalid(
        "the key file cannot be used",
        where=where,
        why=why,
        next_step="list each key once, on its own line, as 32 bytes encoded in base64; you can generate a key with "
        "`backstay encryption new-key NEW-FILE`",
    )
