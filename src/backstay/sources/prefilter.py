"""Filters values by their raw bytes so that a search does not have to decode values that cannot match."""

from collections.abc import Callable
from typing import NamedTuple

HEAD_BYTES = 256
"""The number of leading bytes of a value that the filter examines."""


class Sieve(NamedTuple):
    """A search prefilter that accepts a value if it contains any of `needles` or if `lets_through` accepts its first
    bytes.

    `lets_through` accepts values whose decoded form can contain text that does not appear in the raw bytes. If a value
    starts with a type header, as Kubernetes values do (`k8s` followed by NUL), `lets_through` must decide based on the
    type alone because the result is cached per type.
    """

    needles: tuple[bytes, ...]
    lets_through: Callable[[bytes], bool]

    def may_hold(self, value: bytes) -> bool:
        """Check whether `value` passes the filter and may therefore match the search."""
        return any(needle in value for needle in self.needles) or self.lets_through(value[:HEAD_BYTES])
