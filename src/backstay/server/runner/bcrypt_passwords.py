"""Makes and checks bcrypt hashes in etcd's format, `$2a$COST$...`. Hashing is slow, but does not hold Python's global lock."""

import bcrypt

DEFAULT_COST = 10
MINIMUM_COST, MAXIMUM_COST = 4, 31
MAXIMUM_BYTES = 72
"""bcrypt ignores everything after this length, so etcd refuses longer passwords."""


class BcryptHashes:
    """Implements `store.tokens.PasswordHashes`. `cost` is etcd's --bcrypt-cost; an invalid value means the default."""

    def __init__(self, cost: int = DEFAULT_COST) -> None:
        self._cost = cost if MINIMUM_COST <= cost <= MAXIMUM_COST else DEFAULT_COST

    def hash(self, password: str) -> bytes:
        """A new hash. Raises `ValueError` with etcd's message if the password is too long."""
        encoded = password.encode()
        if len(encoded) > MAXIMUM_BYTES:
            raise ValueError("bcrypt: password length exceeds 72 bytes")
        return bcrypt.hashpw(encoded, bcrypt.gensalt(self._cost, prefix=b"2a"))

    def matches(self, password: str, hashed: bytes) -> bool:
        """Whether `hashed` was made from `password`; False for an invalid hash."""
        try:
            return bcrypt.checkpw(password.encode()[:MAXIMUM_BYTES], hashed)
        except ValueError:
            return False
