"""Encrypts individual values with AES-GCM. The native extension has a faster implementation
(`native/src/value_cipher.rs`).

    aesgcm    LABEL | nonce 12 | ciphertext | tag 16
    KMS v2    LABEL | 0a LENGTH {info 32 | nonce 12 | ciphertext | tag 16} | TAIL

TAIL contains the remaining fields of the EncryptedObject. The etcd key is used as associated data, so an encrypted
value cannot be moved to another key. A nonce consists of 8 random bytes and a 4-byte counter. The counter prevents
reuse within a process, and the random bytes differ between processes.
"""

import os
from typing import Protocol

lazy from cryptography.exceptions import InvalidTag
lazy from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from backstay.formats import protowire
from backstay.runtime import native

_NONCE, _TAG = 12, 16
_RANDOM = 8
_LAST_NUMBER = 0xFFFFFFFF
_NATIVE_SIZES = (16, 32)
_DATA = b"\x0a"
_LONGEST_FRAME = 6


class ValueCipher(Protocol):
    """Encrypts and decrypts values with a single encryption key. Every encrypted value starts with `label`."""

    @property
    def label(self) -> bytes: ...

    def seal(self, key: bytes, value: bytes) -> bytes:
        """Encrypt `value`, using the etcd key `key` as associated data."""
        ...

    def open(self, key: bytes, sealed: bytes) -> bytes:
        """Decrypt a value. Raises `ValueError` if the value was modified, moved to another etcd key or encrypted with a
        different secret.
        """
        ...


def new_cipher(label: bytes, secret: bytes, info: bytes = b"", tail: bytes = b"") -> ValueCipher:
    """Create a cipher, using the native extension if possible and `PythonCipher` otherwise. `info` and `tail` are used
    for the KMS format.
    """
    if native.absent is None and len(secret) in _NATIVE_SIZES:
        return native.extension.ValueCipher(label, secret, info, tail)
    return PythonCipher(label, secret, info, tail)


class PythonCipher:
    """The Python implementation of `ValueCipher`, used when the native extension is unavailable or does not support the
    key size.
    """

    def __init__(self, label: bytes, secret: bytes, info: bytes = b"", tail: bytes = b"") -> None:
        self.label = label
        self._cipher = AESGCM(secret)
        self._invalid = InvalidTag
        self._info = info
        self._tail = tail
        self._random = b""
        self._count = _LAST_NUMBER

    def seal(self, key: bytes, value: bytes) -> bytes:
        self._count += 1
        if self._count > _LAST_NUMBER:
            self._random, self._count = os.urandom(_RANDOM), 0
        nonce = self._random + self._count.to_bytes(_NONCE - _RANDOM)
        frame = b""
        if self._tail:
            frame = _DATA + protowire.varint(len(self._info) + _NONCE + len(value) + _TAG)
        return b"".join((self.label, frame, self._info, nonce, self._cipher.encrypt(nonce, value, key), self._tail))

    def open(self, key: bytes, sealed: bytes) -> bytes:
        body = self._body(sealed)
        if body.startswith(self._info) and len(body) >= len(self._info) + _NONCE + _TAG:
            body = body[len(self._info) :]
            try:
                return self._cipher.decrypt(body[:_NONCE], body[_NONCE:], key)
            except self._invalid:
                pass
        raise ValueError("the key does not open the value")

    def _body(self, sealed: bytes) -> bytes:
        """Strip the framing from an encrypted value, leaving the KMS info (if any), nonce, ciphertext and tag. Return
        empty bytes if the value's prefix or framing does not match this cipher.
        """
        if not sealed.startswith(self.label) or not sealed.endswith(self._tail):
            return b""
        body = sealed[len(self.label) : len(sealed) - len(self._tail)]
        if not self._tail:
            return body
        frames = ((body[:size], body[size:]) for size in range(2, _LONGEST_FRAME + 1))
        return next((rest for frame, rest in frames if frame == _DATA + protowire.varint(len(rest))), b"")
