"""A caching wrapper around Argon2id. Without it, every command that uses a passphrase would take a second."""

import functools
from typing import Any

from cryptography.hazmat.primitives.kdf.argon2 import Argon2id


class CachedArgon2id:
    def __init__(self, **parameters: Any) -> None:
        self.derive = functools.partial(_derive, **parameters)


@functools.cache
def _derive(passphrase: bytes, **parameters: Any) -> bytes:
    return Argon2id(**parameters).derive(passphrase)
