"""Repairs values that an API server cannot read even though it has their key, because another aescbc key has the same
name.

The API server uses the first key that produces valid padding, and a wrong key does so for about one value in 256. This
depends on the initialisation vector, so re-encrypting the value with the same key makes it readable.
"""

import os

from backstay.formats.mvcc import KeyValue
from backstay.kube.encryption.decryption import Decryption
from backstay.kube.encryption.key_list import Key, keys_of
from backstay.kube.encryption.providers import encrypt_cbc, open_cbc
from backstay.kube.encryption.readability import ReadResult, check_value

AESCBC = "aescbc"


def has_same_names(decryption: Decryption, resource: str) -> bool:
    """Check whether two different aescbc keys of `resource` have the same name."""
    keys = {key for key in keys_of(decryption, resource) if key.provider == AESCBC}
    return len({key.name for key in keys}) < len(keys)


def key_of(decryption: Decryption, resource: str, item: KeyValue) -> Key | None:
    """Return the configured key that encrypted `item`, or None if the configuration does not contain it."""
    return next((key for key in keys_of(decryption, resource) if key.has_written(item.key, item.value)), None)


def encrypted_again(decryption: Decryption, resource: str, item: KeyValue) -> bytes | None:
    """Repair a value that cannot be decrypted because two aescbc keys have the same name.

    Return the value re-encrypted with the same key and a new IV that makes it readable, or None if the value does not
    have this problem.
    """
    if check_value(decryption, item.key, resource, item.value) is not ReadResult.KEY_WRONG:
        return None
    key = key_of(decryption, resource, item)
    if key is None or key.provider != AESCBC:
        return None
    label = f"k8s:enc:{AESCBC}:v1:{key.name}:".encode()
    plain = open_cbc(key.secret, item.value.removeprefix(label))
    assert plain is not None
    while True:
        value = label + encrypt_cbc(key.secret, plain, os.urandom(16))
        if check_value(decryption, item.key, resource, value) is ReadResult.READABLE:
            return value
