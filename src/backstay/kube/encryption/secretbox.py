"""NaCl's secretbox (XSalsa20-Poly1305), which the cryptography library does not have. Only this module uses PyNaCl.

    box = nonce 24 | tag 16 | ciphertext

    key 00..1f, nonce 30..47, "k8s" NUL "hello"
        396a9e095688459313a65f13bbac7346 f5081432febab2ad9e

PyNaCl is imported when a box is opened or sealed, because most clusters have none.
"""

lazy from nacl.exceptions import CryptoError
lazy from nacl.secret import SecretBox

NONCE_SIZE = 24
_TAG_SIZE = 16


def open_box(key: bytes, box: bytes) -> bytes | None:
    """The plaintext of `box`; None if the key is wrong or the bytes were changed. The key has 32 bytes."""
    if len(box) < NONCE_SIZE + _TAG_SIZE:
        return None
    try:
        return SecretBox(key).decrypt(bytes(box))
    except CryptoError:
        return None


def seal_box(key: bytes, nonce: bytes, plain: bytes) -> bytes:
    """The box that `open_box` opens. The nonce has 24 bytes and must be used only once per key."""
    return bytes(SecretBox(key).encrypt(plain, nonce))
