"""Encrypts values like an API server, for `object_store`. `kube.encryption` decrypts them."""

from __future__ import annotations

import os

from backstay.kube.encryption import Decryption, secretbox
from backstay.kube.encryption.providers import KeyProvider, NamedKey

_BLOCK = 16


def sealed(decryption: Decryption | None, group_resource: str, etcd_key: bytes, plain: bytes) -> bytes:
    """The value as the API server would store it: encrypted by the resource's first provider, or plain if that is `identity`."""
    providers = decryption.providers(group_resource) if decryption is not None else ()
    first = providers[0] if providers else None
    if not isinstance(first, KeyProvider):
        return plain
    key = first.keys[0]
    return first.prefix + key.name.encode() + b":" + _seal(first.kind, key, etcd_key, plain)


def _seal(kind: str, key: NamedKey, etcd_key: bytes, plain: bytes) -> bytes:
    if kind == "secretbox":
        return secretbox.seal_box(key.secret, os.urandom(secretbox.NONCE_SIZE), plain)
    if kind == "aesgcm":
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM

        nonce = os.urandom(12)
        return nonce + AESGCM(key.secret).encrypt(nonce, plain, etcd_key)
    from cryptography.hazmat.primitives.ciphers import Cipher
    from cryptography.hazmat.primitives.ciphers.algorithms import AES
    from cryptography.hazmat.primitives.ciphers.modes import CBC

    start, padding = os.urandom(_BLOCK), _BLOCK - len(plain) % _BLOCK
    encryptor = Cipher(AES(key.secret), CBC(start)).encryptor()
    return start + encryptor.update(plain + bytes([padding]) * padding) + encryptor.finalize()
