"""Builds EncryptionConfigurations and encrypts values the way the API server does. Encryption keys are specified as
`PROVIDER:NAME:LETTER`, such as `aescbc:key1:a`.
"""

import base64
import hashlib
import json
from collections.abc import Sequence
from typing import Any

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from nacl.secret import SecretBox

LOCAL_PROVIDERS = ("aescbc", "aesgcm", "secretbox")
PLAIN = b'{"kind":"Secret","apiVersion":"v1"}'


def configuration(*keys: str, resources: Sequence[str] = ("secrets",)) -> str:
    """Return an EncryptionConfiguration with one provider for each of `keys`. An entry may also be `identity` or `kms:NAME`."""
    entry = {"resources": list(resources), "providers": [_provider(key) for key in keys]}
    return json.dumps(
        {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": [entry]}
    )


def encrypt(key: str, etcd_key: bytes, plain: bytes = PLAIN) -> bytes:
    """Encrypt `plain` as the API server would store it. The nonce is derived from `etcd_key`, so that padding checks
    give the same result in every run.
    """
    kind, name, letter = key.split(":")
    secret, nonce = letter.encode() * 32, hashlib.sha256(etcd_key).digest()
    if kind == "aescbc":
        padding = 16 - len(plain) % 16
        encryptor = Cipher(algorithms.AES(secret), modes.CBC(nonce[:16])).encryptor()
        body = nonce[:16] + encryptor.update(plain + bytes([padding]) * padding)
    elif kind == "aesgcm":
        body = nonce[:12] + AESGCM(secret).encrypt(nonce[:12], plain, etcd_key)
    else:
        body = bytes(SecretBox(secret).encrypt(plain, nonce[:24]))
    return f"k8s:enc:{kind}:v1:{name}:".encode() + body


def secrets(key: str, count: int = 3, directory: str = "/registry/secrets/shop") -> list[tuple[bytes, bytes]]:
    """Return the etcd keys and values of `count` Secrets encrypted with `key`."""
    etcd_keys = (f"{directory}/s{number}".encode() for number in range(count))
    return [(etcd_key, encrypt(key, etcd_key)) for etcd_key in etcd_keys]


def _provider(key: str) -> dict[str, Any]:
    match key.split(":"):
        case ["kms", name]:
            return {"kms": {"apiVersion": "v1", "name": name, "endpoint": "unix:///nowhere.sock"}}
        case [kind, name, letter]:
            return {kind: {"keys": [{"name": name, "secret": base64.b64encode(letter.encode() * 32).decode()}]}}
    return {key: {}}
