"""The providers with local keys: aescbc, aesgcm, secretbox.

A value begins with `k8s:enc:<name>:v1:<key>:`. Then follows:

    aescbc       IV 16 | AES-CBC, padded with 1 to 16 bytes (PKCS#7)          not bound to its etcd key
    aesgcm       nonce 12 | ciphertext | tag 16                               bound to its etcd key
    secretbox    nonce 24 | tag 16 | ciphertext                               not bound

    aesgcm, key 00..1f, etcd key /registry/secrets/default/s1, "k8s" NUL "hello"
        202122232425262728292a2b  b902d57004fd766275 3e7b7aaed5f31ad46ba8583461de60f8

A wrong key is recognized by the padding (aescbc) or by the tag. About one wrong key in 256 gives a valid padding by chance, so
aescbc also checks that the first bytes of the result are those of a known encoding. A function returns None if the key does not
decrypt the bytes. The cryptography library is imported when a value is decrypted, because most commands decrypt nothing.
"""

from __future__ import annotations

from typing import NamedTuple

from backstay.kube.encryption import secretbox
from backstay.kube.envelope import encoding_of
from backstay.kube.values import Encoding, Problem

_BLOCK = 16
_NONCE = 12

KEY_SIZES = {"aescbc": (16, 24, 32), "aesgcm": (16, 24, 32), "secretbox": (32,)}
"""The key sizes in bytes that each provider accepts."""


class NamedKey(NamedTuple):
    """A key of a provider."""

    name: str
    secret: bytes

    def __repr__(self) -> str:
        return f"NamedKey({self.name!r})"


class KeyProvider:
    """`aescbc`, `aesgcm` or `secretbox` with its keys, in the order of the configuration."""

    def __init__(self, kind: str, keys: tuple[NamedKey, ...]) -> None:
        self.kind = kind
        self.keys = keys
        self.prefix = f"k8s:enc:{kind}:v1:".encode()

    @property
    def names(self) -> tuple[str, ...]:
        """A label for each key, such as `k8s:enc:aescbc:v1:key1`. The first key encrypts new values."""
        return tuple(f"k8s:enc:{self.kind}:v1:{key.name}" for key in self.keys)

    def open(self, etcd_key: bytes, value: bytes) -> bytes | Problem | None:
        """The plain value; None if this provider has no key with the name in the value."""
        body = value[len(self.prefix) :]
        problem: Problem | None = None
        for key in self.keys:
            name = key.name.encode() + b":"
            if not body.startswith(name):
                continue
            plain = _OPEN[self.kind](key.secret, body[len(name) :], etcd_key)
            if plain is not None:
                return plain
            problem = Problem("decryption-failed", f"key {key.name!r} of {self.kind} does not decrypt the value")
        return problem


def open_cbc(secret: bytes, body: bytes, etcd_key: bytes = b"") -> bytes | None:
    """Decrypt a value of aescbc, or the payload of KMS v1 up to release 1.24."""
    if len(body) < 2 * _BLOCK or len(body) % _BLOCK:
        return None
    from cryptography.hazmat.primitives.ciphers import Cipher
    from cryptography.hazmat.primitives.ciphers.algorithms import AES
    from cryptography.hazmat.primitives.ciphers.modes import CBC

    decryptor = Cipher(AES(secret), CBC(body[:_BLOCK])).decryptor()
    padded = decryptor.update(body[_BLOCK:]) + decryptor.finalize()
    size = padded[-1]
    if not 1 <= size <= _BLOCK or padded[-size:] != bytes([size]) * size:
        return None
    plain = padded[:-size]
    return plain if encoding_of(plain)[0] is not Encoding.BINARY else None


def open_gcm(secret: bytes, body: bytes, etcd_key: bytes) -> bytes | None:
    """Decrypt a value of aesgcm, or a payload of KMS."""
    if len(body) < _NONCE + _BLOCK:
        return None
    from cryptography.exceptions import InvalidTag
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

    try:
        return AESGCM(secret).decrypt(body[:_NONCE], body[_NONCE:], etcd_key)
    except InvalidTag:
        return None


def _open_secretbox(secret: bytes, body: bytes, etcd_key: bytes) -> bytes | None:
    return secretbox.open_box(secret, body)


_OPEN = {"aescbc": open_cbc, "aesgcm": open_gcm, "secretbox": _open_secretbox}
