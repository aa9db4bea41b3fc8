"""The interface for bcrypt, the hash in which etcd stores passwords.

bcrypt is slow on purpose, so the server computes it on other threads than the store's. The code that creates the server chooses
the library.
"""

from typing import Protocol


class PasswordHashes(Protocol):
    """Makes and checks bcrypt hashes."""

    def hash(self, password: str) -> bytes:
        """A new hash: the bcrypt text."""
        ...

    def matches(self, password: str, hashed: bytes) -> bool:
        """Whether `hashed` is the bcrypt text of `password`; False if it is not a bcrypt text at all."""
        ...
