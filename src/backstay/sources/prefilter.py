"""Checks the bytes of values, so that a source need not decode values that cannot match a search."""

from collections.abc import Callable
from typing import NamedTuple

HEAD_BYTES = 256
"""How many bytes at the beginning of a value are checked."""


class Sieve(NamedTuple):
    """Accepts a value that contains any of `needles`, and a value that `lets_through` accepts by its first bytes.

    `lets_through` accepts values whose printed form can contain text that is not in their bytes. If a value begins with its type,
    as in Kubernetes (`k8s`, NUL), `lets_through` must decide by the type alone, because its answer is cached for each type.
    """

    needles: tuple[bytes, ...]
    lets_through: Callable[[bytes], bool]

    def may_hold(self, value: bytes) -> bool:
        """Whether the sieve accepts `value`."""
        return any(needle in value for needle in self.needles) or self.lets_through(value[:HEAD_BYTES])
