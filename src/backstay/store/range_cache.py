"""Caches the responses to repeated range requests, such as those from API servers. Only the changed rows of a cached
response are read again.

    first request      served normally; the range is recorded
    second request     served normally; the encoded rows are cached with their keys and sizes
    later requests     only the rows of keys that have changed are re-encoded

Only responses that cover their entire range are cached. The engine uses this cache for simple range requests at the
latest revision, except keys-only requests.
"""

from bisect import bisect_left
from collections.abc import Mapping
from dataclasses import dataclass

from backstay.formats import mvcc, requests
from backstay.formats.mvcc import KeyValue
from backstay.store import range_request
from backstay.store.key_ranges import KeyRange, key_range
from backstay.store.state import StoreState
from backstay.text.values import Revision

KEPT_BYTES = 32 << 20
"""The total size of the cache in bytes. A single response can use at most one eighth of it."""
_REMEMBERED = 1_000
"""The maximum number of uncached ranges to remember after their first request."""
_CHEAP_CHANGES = 100
"""The number of new records that can always be scanned to update a cached response, because this is cheap even for a
short response. The limit is higher for longer responses.
"""

_KEY_BYTES = 120
"""The estimated memory overhead in bytes of storing a row's key and size in the cache."""
_LONG = 0x80


@dataclass(slots=True)
class _List:
    """The cached response for a range: all of its keys at `revision` and their encoded rows."""

    within: KeyRange
    revision: Revision
    rows: bytes
    keys: list[bytes]
    sizes: list[int]

    @property
    def memory(self) -> int:
        """The approximate memory usage of this cached response, in bytes."""
        return len(self.rows) + _KEY_BYTES * len(self.keys)

    def apply(self, changes: Mapping[bytes, KeyValue | None]) -> None:
        """Apply `changes` to the cached response by replacing, inserting and removing rows."""
        old, parts = memoryview(self.rows), list[bytes | memoryview]()
        keys, sizes = list[bytes](), list[int]()
        done = offset = 0
        for key in sorted(changes):
            index = bisect_left(self.keys, key, done)
            end = offset + sum(self.sizes[done:index])
            parts.append(old[offset:end])
            keys += self.keys[done:index]
            sizes += self.sizes[done:index]
            done, offset = index, end
            if index < len(self.keys) and self.keys[index] == key:
                done, offset = index + 1, end + self.sizes[index]
            item = changes[key]
            if item is not None:
                row = mvcc.encode_rows((item,))
                parts.append(row)
                keys.append(key)
                sizes.append(len(row))
        parts.append(old[offset:])
        self.rows, self.keys, self.sizes = b"".join(parts), keys + self.keys[done:], sizes + self.sizes[done:]


class RepeatedLists:
    """A cache of responses to repeated range requests."""

    def __init__(self, state: StoreState) -> None:
        self._state = state
        self._lists: dict[tuple[bytes, bytes], _List] = {}
        """The cached responses, ordered from least to most recently used."""
        self._requested_once: dict[tuple[bytes, bytes], None] = {}
        self._size = 0

    def read(self, request: requests.Range) -> tuple[Revision, bytes, bool, int]:
        """Serve a range request like `range_request.read_encoded`, using the cache if possible. Raises `Refused` if the
        request is rejected.
        """
        if request.revision > 0 or request.keys_only or not request.range_end:
            return range_request.read_encoded(self._state, request)
        name = request.key, request.range_end
        known = self._lists.pop(name, None)
        if known is not None:
            self._size -= known.memory
            if self._update(known) and len(known.keys) <= request.limit:
                self._keep(name, known)
                return known.revision, known.rows, False, len(known.keys)
        answer = range_request.read_encoded(self._state, request)
        revision, rows, more, _ = answer
        if not more and rows:
            if known is not None or name in self._requested_once:
                self._requested_once.pop(name, None)
                self._keep(name, _List(key_range(*name), revision, rows, *_split(rows)))
            else:
                self._requested_once[name] = None
                if len(self._requested_once) > _REMEMBERED:
                    del self._requested_once[next(iter(self._requested_once))]
        return answer

    def _update(self, known: _List) -> bool:
        """Bring a cached response up to date. Return False if the changes are no longer in memory or if it is cheaper
        to read the range again.
        """
        changes = self._state.changes_since(known.revision, known.within, _CHEAP_CHANGES + 2 * len(known.keys))
        if changes is None:
            return False
        if changes:
            known.apply(changes)
        known.revision = self._state.revision
        return True

    def _keep(self, name: tuple[bytes, bytes], known: _List) -> None:
        if known.memory > KEPT_BYTES // 8:
            return
        self._lists[name] = known
        self._size += known.memory
        while self._size > KEPT_BYTES:
            self._size -= self._lists.pop(next(iter(self._lists))).memory


def _split(rows: bytes) -> tuple[list[bytes], list[int]]:
    """Return the key and size of each encoded row. A row has the layout `12 LENGTH 0a LENGTH KEY ...`."""
    keys, sizes = list[bytes](), list[int]()
    start = 0
    while start < len(rows):
        content, length = _length(rows, start + 1)
        key, key_length = _length(rows, content + 1)
        keys.append(rows[key : key + key_length])
        sizes.append(content + length - start)
        start = content + length
    return keys, sizes


def _length(data: bytes, at: int) -> tuple[int, int]:
    """Decode a field's varint length and return the offset at which the content starts, and the length."""
    length, shift = data[at] & 0x7F, 0
    while data[at] >= _LONG:
        at, shift = at + 1, shift + 7
        length |= (data[at] & 0x7F) << shift
    return at + 1, length
