"""Filters values by their raw bytes so that a search does not have to decode values that cannot match."""

from collections.abc import Callable
from typing import NamedTuple

HEAD_BYTES = 256
"""The number of leading bytes of a value that are passed to `Sieve.lets_through`."""


class Sieve(NamedTuple):
    """A search prefilter that selects values by their raw bytes. It accepts a value that contains any of the byte
    strings in `needles`.

    Some values reveal their text only after decoding, so they have to be accepted too. The callback `lets_through`
    recognises them by their first bytes. Kubernetes values start with a type header (`k8s` followed by NUL), and the
    callback's result is cached for each type. For values with such a header, the result must therefore depend only on
    the type.
    """

    needles: tuple[bytes, ...]
    lets_through: Callable[[bytes], bool]

    def may_hold(self, value: bytes) -> bool:
        """Check whether `value` passes the filter and may therefore match the search."""
        return any(needle in value for needle in self.needles) or self.lets_through(value[:HEAD_BYTES])
