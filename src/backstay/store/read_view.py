"""Provides a consistent view of the keys as an operation saw them, so that its results can be read later while writes continue."""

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
    """A view of the keys at revision `at`, overlaid with the earlier `writes` of the same transaction. The view is
    valid until a compaction passes `at`.
    """

    def __init__(self, state: StoreState, at: Revision, writes: Mapping[bytes, KeyValue | None]) -> None:
        self.state = state
        self._at = at
        self._writes = dict(writes)
        self._put_keys = sorted(item.key for item in filter(None, writes.values()))

    def keys(self, within: KeyRange) -> Iterator[bytes]:
        """Iterate in order over the keys that exist in a range. The iterator is invalidated by the next write."""
        older = self.state.keys(within, self._at)
        if not self._writes:
            return older
        return heapq.merge(filterfalse(self._writes.__contains__, older), filter(within.holds, self._put_keys))

    def read_all(self, keys: list[bytes]) -> list[KeyValue]:
        """Return the stored records of the given existing keys, without decrypting them."""
        if self._are_older(keys):
            return self.state.read_all(keys, self._at)
        return [item for key in keys if (item := self._writes.get(key) or self.state.read(key, self._at))]

    def packed_revisions(self, keys: list[bytes]) -> list[int]:
        """Return the packed revisions of the given existing keys, without reading their records if possible. The
        sub-revisions may be omitted.
        """
        if self._are_older(keys):
            return self.state.index.newest_of(keys, self._at)
        return [item.mod_revision << MAIN_SHIFT for item in self.read_all(keys)]

    def encode_all(self, keys: list[bytes], *, keys_only: bool) -> bytes:
        """Encode the given keys as rows of a range response, like `StoreState.encode_all`."""
        if self._are_older(keys):
            return self.state.encode_all(keys, self._at, keys_only=keys_only)
        return encode_rows(map(without_value if keys_only else self.state.opened, self.read_all(keys)))

    def _are_older(self, keys: list[bytes]) -> bool:
        return not self._put_keys or self._writes.keys().isdisjoint(keys)


class UnreadRows(NamedTuple):
    """The part of a range response that has not been read yet. `range_slices` reads these rows later."""

    view: ReadView
    request: requests.Range
    is_counted: bool = True
    """Whether the response's total key count is already known. If not, `range_slices` also counts the keys, one slice
    at a time.
    """


class ReadBudget:
    """The number of keys that a request is allowed to read immediately. Ranges that exceed the budget are deferred as
    `UnreadRows`.
    """

    __slots__ = ("keys", "oldest_unread")

    def __init__(self, keys: int) -> None:
        self.keys = keys
        self.oldest_unread: Revision | None = None
        """The lowest revision that deferred reads still need, or None if no reads were deferred."""

    def spend(self, keys: int, at: Revision) -> bool:
        """Deduct `keys` from the number of keys that this request may read immediately. Return False if the remaining
        budget is too small. The read must then be deferred and performed later at revision `at`.
        """
        if keys <= self.keys:
            self.keys -= keys
            return True
        self.oldest_unread = min(at, self.oldest_unread or at)
        return False
