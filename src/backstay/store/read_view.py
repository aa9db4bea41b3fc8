"""The keys as one operation has seen them, so that its rows can be read later, while the store changes."""

import heapq
from collections.abc import Iterator, Mapping
from itertools import filterfalse
from typing import NamedTuple

from backstay.formats import requests
from backstay.formats.mvcc import KeyValue, encode_rows
from backstay.store.key_index import MAIN_SHIFT
from backstay.store.key_ranges import KeyRange
from backstay.store.state import StoreState, without_value
from backstay.text.values import Revision


class ReadView:
    """The revision `at`, with the earlier `writes` of the same transaction. It is valid until a compaction passes `at`."""

    def __init__(self, state: StoreState, at: Revision, writes: Mapping[bytes, KeyValue | None]) -> None:
        self.state = state
        self._at = at
        self._writes = dict(writes)
        self._put_keys = sorted(item.key for item in filter(None, writes.values()))

    def keys(self, within: KeyRange) -> Iterator[bytes]:
        """The keys that exist inside a range, in order. The iterator is valid until the next write."""
        older = self.state.keys(within, self._at)
        if not self._writes:
            return older
        return heapq.merge(filterfalse(self._writes.__contains__, older), filter(within.holds, self._put_keys))

    def read_all(self, keys: list[bytes]) -> list[KeyValue]:
        """The records of existing keys, as they are stored."""
        if self._are_older(keys):
            return self.state.read_all(keys, self._at)
        return [item for key in keys if (item := self._writes.get(key) or self.state.read(key, self._at))]

    def packed_revisions(self, keys: list[bytes]) -> list[int]:
        """The packed revisions of existing keys, if possible without reading their records. Sub revisions may be missing."""
        if self._are_older(keys):
            return self.state.index.newest_of(keys, self._at)
        return [item.mod_revision << MAIN_SHIFT for item in self.read_all(keys)]

    def encode_all(self, keys: list[bytes], *, keys_only: bool) -> bytes:
        """See `StoreState.encode_all`."""
        if self._are_older(keys):
            return self.state.encode_all(keys, self._at, keys_only=keys_only)
        return encode_rows(map(without_value if keys_only else self.state.opened, self.read_all(keys)))

    def _are_older(self, keys: list[bytes]) -> bool:
        return not self._put_keys or self._writes.keys().isdisjoint(keys)


class UnreadRows(NamedTuple):
    """The rows of an answer that `range_slices` has yet to read."""

    view: ReadView
    request: requests.Range
    is_counted: bool = True
    """Whether the answer has its total. If not, the keys are counted in slices too."""


class ReadBudget:
    """How many keys one request may read at once. The ranges that do not fit become `UnreadRows`."""

    __slots__ = ("keys", "oldest_unread")

    def __init__(self, keys: int) -> None:
        self.keys = keys
        self.oldest_unread: Revision | None = None
        """The lowest revision that unread rows need; None if the answer is complete."""

    def spend(self, keys: int, at: Revision) -> bool:
        """Take `keys` from the budget. Returns False if they must be read later, at the revision `at`."""
        if keys <= self.keys:
            self.keys -= keys
            return True
        self.oldest_unread = min(at, self.oldest_unread or at)
        return False
