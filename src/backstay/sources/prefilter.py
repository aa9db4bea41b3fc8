"""Filters values by their raw bytes so that a search does not have to decode values that cannot match."""

from collections.abc import Callable
from typing import NamedTuple

HEAD_BYTES = 256
"""The number of leading bytes of a value that are passed to `Sieve.lets_through`."""


class Sieve(NamedTuple):
    """A search prefilter that selects values by their raw bytes. It accepts a value that contains any of the byte
    strings in `needles`.

    Some values contain text that only appears after decoding. The function `lets_through` recognises such values by
    their first bytes, and they are accepted too. Its result is cached per type. If a value starts with a type header,
    as Kubernetes values do (`k8s` followed by NUL), the function must therefore decide on the type alone.
    """

    needles: tuple[bytes, ...]
    lets_through: Callable[[bytes], bool]

    def may_hold(self, value: bytes) -> bool:
        """Check whether `value` passes the filter and may therefore match the search."""
        return any(needle in value for needle in self.needles) or self.lets_through(value[:HEAD_BYTES])
