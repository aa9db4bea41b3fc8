"""Wraps NaCl's secretbox (XSalsa20-Poly1305), which the cryptography library does not provide. This is the only module
that uses PyNaCl.

    box = nonce 24 | tag 16 | ciphertext

    key 00..1f, nonce 30..47, "k8s" NUL "hello"
        396a9e095688459313a65f13bbac7346 f5081432febab2ad9e

PyNaCl is imported lazily, because most clusters do not use secretbox.
"""

lazy from nacl.exceptions import CryptoError
lazy from nacl.secret import SecretBox

NONCE_SIZE = 24
_TAG_SIZE = 16


def open_box(key: bytes, box: bytes) -> bytes | None:
    """Decrypt `box` with a 32-byte key. Return None if the key is wrong or the data has been modified."""
    if len(box) < NONCE_SIZE + _TAG_SIZE:
        return None
    try:
        return SecretBox(key).decrypt(bytes(box))
    except CryptoError:
        return None


def seal_box(key: bytes, nonce: bytes, plain: bytes) -> bytes:
    """Encrypt `plain` with secretbox. The 24-byte nonce must not be reused with the same key."""
    return bytes(SecretBox(key).encrypt(plain, nonce))
