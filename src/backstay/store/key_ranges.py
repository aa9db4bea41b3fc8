"""Key ranges as specified in etcd requests, and sets of key ranges.

A request's `range_end` determines the range:

* If it is empty, the range contains only `key`.
* If it is a single zero byte, the range contains all keys from `key` onwards.
* Otherwise, the range is [key, range_end), which is empty if range_end <= key.
"""

from bisect import bisect_right
from collections.abc import Iterable, Iterator
from typing import NamedTuple

FROM_KEY_ON = b"\0"


class KeyRange(NamedTuple):
    """The half-open key range [start, end). If `end` is None, there is no upper bound."""

    start: bytes
    end: bytes | None

    @property
    def is_empty(self) -> bool:
        """Whether the range is empty."""
        return self.end is not None and self.end <= self.start

    def holds(self, key: bytes) -> bool:
        """Check whether the range contains `key`."""
        return self.start <= key and (self.end is None or key < self.end)


def key_range(key: bytes, range_end: bytes) -> KeyRange:
    """Convert the `key` and `range_end` fields of a request to a `KeyRange`."""
    if not range_end:
        return KeyRange(key, key + b"\0")
    return KeyRange(key, None if range_end == FROM_KEY_ON else range_end)


class RangeSet:
    """A union of key ranges. Overlapping and adjacent ranges are merged."""

    def __init__(self, ranges: Iterable[KeyRange]) -> None:
        merged: list[KeyRange] = []
        for part in sorted(
            (interval for interval in ranges if not interval.is_empty), key=lambda interval: interval.start
        ):
            last = merged[-1] if merged else None
            if last is None or (last.end is not None and last.end < part.start):
                merged.append(part)
            elif last.end is not None and (part.end is None or part.end > last.end):
                merged[-1] = KeyRange(last.start, part.end)
        self._ranges = merged
        self._starts = [interval.start for interval in merged]

    def __iter__(self) -> Iterator[KeyRange]:
        return iter(self._ranges)

    def covers(self, wanted: KeyRange) -> bool:
        """Check whether the set contains the entire range `wanted`. As in etcd, an empty range (end <= start) is
        treated as contained if the set contains its start key.
        """
        if wanted.is_empty:
            return self.holds(wanted.start)
        position = bisect_right(self._starts, wanted.start)
        if position == 0:
            return False
        end = self._ranges[position - 1].end
        return end is None or (wanted.end is not None and wanted.end <= end)

    def holds(self, key: bytes) -> bool:
        """Check whether any range in the set contains `key`."""
        position = bisect_right(self._starts, key)
        if position == 0:
            return False
        end = self._ranges[position - 1].end
        return end is None or key < end
