"""A sorted set of keys in which adding or removing a key stays cheap as the set grows.

The set is split into sorted chunks of at most 2,000 keys. Adding or removing a key only shifts the keys in one chunk,
and a range is counted by summing chunk lengths. `KeyIndex` uses this set for all keys, and `KeyLives` uses it for
deleted keys.
"""

from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterable, Iterator
from itertools import chain

_CHUNK = 1_000
_MOST_UNSORTED = 1_000
"""The maximum number of new keys that `add` buffers in an unsorted list.

When the buffer is full, its keys are merged into the sorted chunks, which takes about a millisecond. They are merged
earlier if a method needs the keys in order.
"""


class SortedKeys:
    """A sorted set of keys. Callers must not add a key that is already in the set."""

    def __init__(self) -> None:
        self._chunks: list[list[bytes]] = []
        self._firsts: list[bytes] = []
        """The first key of each chunk."""
        self._unsorted: list[bytes] = []

    def add(self, key: bytes) -> None:
        """Add a key that is not yet in the set."""
        self._unsorted.append(key)
        if len(self._unsorted) >= _MOST_UNSORTED:
            self.settle()

    def add_all(self, keys: Iterable[bytes]) -> None:
        """Add multiple keys that are not yet in the set."""
        self._unsorted += keys

    def remove(self, key: bytes) -> None:
        """Remove a key, which must be in the set."""
        if self._unsorted:
            self.settle()
        index = bisect_right(self._firsts, key) - 1
        chunk = self._chunks[index]
        del chunk[bisect_left(chunk, key)]
        if chunk:
            self._firsts[index] = chunk[0]
            if len(chunk) >= _CHUNK // 4 or not index or len(self._chunks[index - 1]) > _CHUNK:
                return
            self._chunks[index - 1] += chunk
        del self._chunks[index], self._firsts[index]

    def count(self, start: bytes, end: bytes | None) -> int:
        """Count the keys in [start, end). If `end` is None, there is no upper bound."""
        (first, low), (last, high) = self._bounds(start, end)
        if (last, high) <= (first, low):
            return 0
        return sum(map(len, self._chunks[first:last])) - low + high

    def between(self, start: bytes, end: bytes | None) -> Iterator[bytes]:
        """Iterate in order over the keys in [start, end). The iterator is invalidated when the set is modified."""
        return chain.from_iterable(self._slices(*self._bounds(start, end)))

    def _slices(self, begin: tuple[int, int], end: tuple[int, int]) -> Iterator[list[bytes]]:
        (first, low), (last, high) = begin, end
        if first == last and self._chunks:
            yield self._chunks[first][low:high]
        elif first < last:
            yield self._chunks[first][low:]
            yield from self._chunks[first + 1 : last]
            yield self._chunks[last][:high]

    def _bounds(self, start: bytes, end: bytes | None) -> tuple[tuple[int, int], tuple[int, int]]:
        """Return the start and end of the range, each as a chunk index and a position within that chunk."""
        if self._unsorted:
            self.settle()
        if not self._chunks:
            return (0, 0), (0, 0)
        if end is None:
            last = len(self._chunks) - 1
            return self._position(start), (last, len(self._chunks[last]))
        return self._position(start), self._position(end)

    def _position(self, key: bytes) -> tuple[int, int]:
        index = max(bisect_right(self._firsts, key) - 1, 0)
        return index, bisect_left(self._chunks[index], key)

    def settle(self) -> None:
        """Merge the buffered new keys into the sorted chunks."""
        added, self._unsorted = self._unsorted, []
        if len(added) > _MOST_UNSORTED or not self._chunks:
            keys = [key for chunk in self._chunks for key in chunk] + added
            keys.sort()
            self._chunks = [keys[start : start + _CHUNK] for start in range(0, len(keys), _CHUNK)]
            self._firsts = [chunk[0] for chunk in self._chunks]
            return
        for key in added:
            self._insert(key)

    def _insert(self, key: bytes) -> None:
        index = max(bisect_right(self._firsts, key) - 1, 0)
        chunk = self._chunks[index]
        insort(chunk, key)
        self._firsts[index] = chunk[0]
        if len(chunk) > 2 * _CHUNK:
            self._chunks.insert(index + 1, chunk[_CHUNK:])
            self._firsts.insert(index + 1, chunk[_CHUNK])
            del chunk[_CHUNK:]
