"""Defines the interface for bcrypt, which etcd uses to hash passwords.

bcrypt is deliberately slow, so the server runs it outside the storage thread. The implementation is supplied by the
code that creates the server.
"""

from typing import Protocol


class PasswordHashes(Protocol):
    """Creates and verifies bcrypt password hashes."""

    def hash(self, password: str) -> bytes:
        """Return a new bcrypt hash of `password`."""
        ...

    def matches(self, password: str, hashed: bytes) -> bool:
        """Check whether `password` matches the bcrypt hash `hashed`. Return False if `hashed` is not a valid bcrypt hash."""
        ...
