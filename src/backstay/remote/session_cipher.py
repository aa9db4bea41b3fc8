"""Encrypts the arguments and the results of a session's calls, which may have private keys, passphrases and credentials.

ssh protects them on the network, but not from sudo: with `log_input` or `log_output`, it writes all that passes into its log. So
both ends make an X25519 key that exists only in their memory, and exchange the public halves. ssh has authenticated the host.
"""

import base64
import json
import os
from typing import Any

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

_KEY_BYTES = 32
_NONCE_BYTES = 12


class SessionCipher:
    """One end of a session. `public_key` is for the other end, whose own is the `peer_key` of each method."""

    def __init__(self) -> None:
        self._private = X25519PrivateKey.generate()
        self.public_key = self._private.public_key().public_bytes_raw().hex()

    def encrypt(self, value: object, peer_key: str) -> str:
        """The JSON of `value`, encrypted, in base64."""
        nonce = os.urandom(_NONCE_BYTES)
        return base64.b64encode(
            nonce + self._shared(peer_key).encrypt(nonce, json.dumps(value).encode(), None)
        ).decode()

    def decrypt(self, text: str, peer_key: str) -> Any:
        """The value that the other end has encrypted."""
        data = base64.b64decode(text)
        return json.loads(self._shared(peer_key).decrypt(data[:_NONCE_BYTES], data[_NONCE_BYTES:], None))

    def _shared(self, peer_key: str) -> ChaCha20Poly1305:
        secret = self._private.exchange(X25519PublicKey.from_public_bytes(bytes.fromhex(peer_key)))
        return ChaCha20Poly1305(HKDF(SHA256(), _KEY_BYTES, salt=None, info=b"backstay session").derive(secret))
