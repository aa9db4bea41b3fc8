"""Create and verify bcrypt hashes in etcd's format, `$2a$COST$...`. Hashing is slow but releases the GIL."""

import bcrypt

DEFAULT_COST = 10
MINIMUM_COST, MAXIMUM_COST = 4, 31
MAXIMUM_BYTES = 72
"""The maximum password length. bcrypt ignores any further bytes, so etcd rejects longer passwords."""


class BcryptHashes:
    """The bcrypt implementation of `store.tokens.PasswordHashes`. `cost` corresponds to etcd's `--bcrypt-cost`, and
    invalid values fall back to the default.
    """

    def __init__(self, cost: int = DEFAULT_COST) -> None:
        self._cost = cost if MINIMUM_COST <= cost <= MAXIMUM_COST else DEFAULT_COST

    def hash(self, password: str) -> bytes:
        """Hash a password. Raises `ValueError` with etcd's error message if the password is too long."""
        encoded = password.encode()
        if len(encoded) > MAXIMUM_BYTES:
            raise ValueError("bcrypt: password length exceeds 72 bytes")
        return bcrypt.hashpw(encoded, bcrypt.gensalt(self._cost, prefix=b"2a"))

    def matches(self, password: str, hashed: bytes) -> bool:
        """Check whether `password` matches `hashed`. Return False if the hash is malformed."""
        try:
            return bcrypt.checkpw(password.encode()[:MAXIMUM_BYTES], hashed)
        except ValueError:
            return False
