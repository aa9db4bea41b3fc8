"""Size limits for decoded JSON. The number of values is limited because a decoded value uses far more memory than its text."""

import re
from itertools import islice
from typing import Any

MOST_VALUES = 1_000_000
MAX_DEPTH = 200
"""The maximum nesting depth, which lets callers recurse safely. The deepest real objects are CRD schemas, with a few
dozen levels.
"""
_BYTES_PER_VALUE = 8
_NEXT_VALUE = re.compile(rb'(?:[^",\[{]++|"(?:[^"\\]++|\\.?)*+"?)*+(?:[,\[{]|\Z)', re.DOTALL)
"""Matches up to the next comma or opening bracket outside a string."""


def has_too_many_values(json_text: bytes, limit: int) -> bool:
    """Estimate whether JSON has more than `limit` values, without decoding it."""
    if len(json_text) <= limit or sum(map(json_text.count, (b",", b"[", b"{"))) <= limit:
        return False
    return any(islice(_NEXT_VALUE.finditer(json_text), limit, None))


class SizeBudget:
    """A size limit for decoded data. `subject` describes the data in error messages.

    A value is counted every time it occurs, as the length of its text plus a few bytes of overhead.
    """

    def __init__(self, limit_bytes: int, subject: str) -> None:
        self._limit_bytes = limit_bytes
        self._left = limit_bytes
        self._subject = subject

    def spend(self, value: Any, depth: int = 0) -> None:
        """Charge `value`, at nesting level `depth`, against the budget. Raises `ValueError` if it is too large or too
        deeply nested.
        """
        if depth > MAX_DEPTH:
            raise ValueError(f"{self._subject} would be nested more than {MAX_DEPTH} levels deep")
        self._left -= _BYTES_PER_VALUE + (len(value.encode("utf-8", "replace")) if isinstance(value, str) else 0)
        if self._left < 0:
            raise ValueError(f"{self._subject} would exceed the limit of {self._limit_bytes >> 20} MiB")
        if isinstance(value, dict):
            for name, element in value.items():
                self.spend(name, depth)
                self.spend(element, depth + 1)
        elif isinstance(value, list | tuple):
            for element in value:
                self.spend(element, depth + isinstance(value, list))
        elif isinstance(value, int):
            self._left -= value.bit_length() // 3
