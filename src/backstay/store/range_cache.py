"""A cache for range requests that clients repeat, as API servers do. Only the changed rows of a cached answer are read again.

    first request      is answered as usual; its range is remembered
    second request     is answered as usual; the encoded rows are cached, with the key and the size of each
    later requests     only the rows of keys that have changed since are encoded again

Only answers that contain their whole range are cached. The engine uses this cache for every paged range at the newest revision.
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
"""The size of the whole cache. One answer may take at most an eighth of this size."""
_REMEMBERED = 1_000
"""How many ranges to remember that were requested only once."""
_CHEAP_CHANGES = 100
"""Search at least this many new records for changes, even if the cached answer is short."""

_KEY_BYTES = 120
"""The memory for a key and its size, in addition to its row."""
_LONG = 0x80


@dataclass(slots=True)
class _List:
    """The cached answer for a range: all its keys at `revision`, and their encoded rows."""

    within: KeyRange
    revision: Revision
    rows: bytes
    keys: list[bytes]
    sizes: list[int]

    @property
    def memory(self) -> int:
        """About how many bytes of memory this answer takes."""
        return len(self.rows) + _KEY_BYTES * len(self.keys)

    def apply(self, changes: Mapping[bytes, KeyValue | None]) -> None:
        """Replace, insert and remove rows."""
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
    """The cached answers of one store."""

    def __init__(self, state: StoreState) -> None:
        self._state = state
        self._lists: dict[tuple[bytes, bytes], _List] = {}
        """In the order of their last use."""
        self._requested_once: dict[tuple[bytes, bytes], None] = {}
        self._size = 0

    def read(self, request: requests.Range) -> tuple[Revision, bytes, bool, int]:
        """The same as `range_request.read_encoded`. Raises `Refused`."""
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
        """Update a cached answer. Returns False if reading the range again is cheaper."""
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
    """The key and the size of each row: 12 LENGTH 0a LENGTH KEY ..."""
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
    """Where the content of a field begins, and its length."""
    length, shift = data[at] & 0x7F, 0
    while data[at] >= _LONG:
        at, shift = at + 1, shift + 7
        length |= (data[at] & 0x7F) << shift
    return at + 1, length
