"""Encrypts the arguments and results of remote calls, which may contain private keys, passphrases and credentials.

SSH protects them on the network, but sudo logs all input or output if `log_input` or `log_output` is enabled. Both ends
therefore generate an ephemeral X25519 key pair and exchange public keys. The host has already been authenticated by
SSH.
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
    """The encryption state of one end of a session. Send `public_key` to the other end, and pass the other end's public
    key to each method as `peer_key`.
    """

    def __init__(self) -> None:
        self._private = X25519PrivateKey.generate()
        self.public_key = self._private.public_key().public_bytes_raw().hex()

    def encrypt(self, value: object, peer_key: str) -> str:
        """Serialise `value` as JSON, encrypt it and return it in base64."""
        nonce = os.urandom(_NONCE_BYTES)
        return base64.b64encode(
            nonce + self._shared(peer_key).encrypt(nonce, json.dumps(value).encode(), None)
        ).decode()

    def decrypt(self, text: str, peer_key: str) -> Any:
        """Decrypt and deserialise a value sent by the other end."""
        data = base64.b64decode(text)
        return json.loads(self._shared(peer_key).decrypt(data[:_NONCE_BYTES], data[_NONCE_BYTES:], None))

    def _shared(self, peer_key: str) -> ChaCha20Poly1305:
        secret = self._private.exchange(X25519PublicKey.from_public_bytes(bytes.fromhex(peer_key)))
        return ChaCha20Poly1305(HKDF(SHA256(), _KEY_BYTES, salt=None, info=b"backstay session").derive(secret))
