"""An ordered in-memory index of all keys and their revisions, equivalent to etcd's key index.

A key's history is the ordered list of its records, each of which is a put or a tombstone. etcd also groups records into
generations, from the put that creates a key to the tombstone that deletes it. This index does not need generations
because tombstones are flagged in the list (t):

    put 2, put 4, deleted 5, put 7        history 2 4 5t 7        exists at 2, 3, 4 and from 7 onwards
    compacted at 4                        history 4 5t 7
    compacted at 5                        history 5t 7            a tombstone at the compact revision is kept
    compacted at 6                        history 7

Most keys in a large database have only one record. Their history is stored as an integer instead of a list, so the
index needs only about 300 bytes per key. Compaction skips keys with just one put because it never removes it.
"""

from bisect import bisect_left
from collections.abc import Iterable, Iterator
from itertools import chain, filterfalse, islice

from backstay.errors import FormatError
from backstay.formats.mvcc import KeyValue, RevisionKey
from backstay.runtime import native
from backstay.store.sorted_keys import SortedKeys
from backstay.text.values import Revision

MAIN_SHIFT = 61
"""The bit offset of the main revision in a packed revision.

Python hashes integers modulo 2**61 - 1, so with a shift of 61, consecutive revisions get consecutive hashes. They then
occupy adjacent dictionary slots, which speeds up access.
"""
SUB_SHIFT = 20
"""The bit offset of the sub-revision in a packed revision. The shift spreads out the hashes of a transaction's records,
so that they do not collide with the hashes of the next revisions.
"""
MOST_SUB = (1 << MAIN_SHIFT - SUB_SHIFT) - 1

_History = int | list[int]
_KEYS_AT_ONCE = 128
"""The number of keys to look up per batch. Batching is faster because the CPU can overlap the memory accesses, but it
wastes a few microseconds if the caller needs only one key.
"""


class KeyIndex:
    """A sorted index of all keys and their revision histories. Revisions must be added in ascending order."""

    def __init__(self) -> None:
        self._keys = SortedKeys()
        self._histories: dict[bytes, _History] = {}
        self._lives = KeyLives()
        self._compactable: dict[bytes, None] = {}
        """The keys that a compaction can affect because they have more than one record or a tombstone."""

    def __len__(self) -> int:
        return len(self._histories)

    def __contains__(self, key: bytes) -> bool:
        return key in self._histories

    def add(self, key: bytes, revision: RevisionKey) -> None:
        """Add a record for `key`. Its revision must be newer than every revision already in the index."""
        self.add_packed(key, pack(revision))

    def add_packed(self, key: bytes, packed: int) -> None:
        """Add a record for `key`, given its packed revision."""
        before = self._histories.get(key)
        if before is None:
            self._keys.add(key)
            self._histories[key] = packed
        elif isinstance(before, int):
            self._histories[key] = [before, packed]
            self._compactable[key] = None
        else:
            before.append(packed)
        lives = self._lives
        if packed & 1:
            if before is None:
                self._compactable[key] = None
                lives.mark_dead(key)
            elif key not in lives.dead:
                lives.deleted(key, packed)
        elif before is None or key in lives.dead:
            lives.created(key, packed)

    def add_tombstones(self, keys: list[bytes], revisions: list[int]) -> None:
        """Add tombstones for multiple existing keys, given their packed revisions."""
        histories, compactable = self._histories, self._compactable
        for key, packed in zip(keys, revisions, strict=True):
            before = histories[key]
            if isinstance(before, int):
                histories[key] = [before, packed]
                compactable[key] = None
            else:
                before.append(packed)
        self._lives.deleted_all(keys, revisions)

    def add_all(self, heads: Iterable[tuple[int, bytes, int]]) -> None:
        """Add records in bulk when loading a database.

        Each item is a tuple of three fields, of which only the packed revision and the key are used. Bulk loading does
        not track when keys were created and deleted, so counting keys is slow at revisions older than the last one
        added.
        """
        histories, compactable, lives = self._histories, self._compactable, self._lives
        dead, packed = lives.dead, 0
        fresh: list[bytes] = []
        for packed, key, _ in heads:
            before = histories.get(key)
            if before is None:
                fresh.append(key)
                histories[key] = packed
            elif isinstance(before, int):
                histories[key] = [before, packed]
                compactable[key] = None
            else:
                before.append(packed)
            if packed & 1:
                compactable[key] = None
                lives.mark_dead(key)
            elif key in dead:
                lives.forget_key(key)
        self._keys.add_all(fresh)
        lives.forget_before(packed + 1)

    def newest(self, key: bytes, at: Revision | None = None) -> RevisionKey | None:
        """Return the revision of the latest record of `key` at or before revision `at`, or None if there is none. The
        record may be a tombstone.
        """
        packed = self.find(key, at)
        return unpack(packed) if packed is not None else None

    def find(self, key: bytes, at: Revision | None = None) -> int | None:
        """Return the packed revision of the latest record of `key` at or before revision `at`, or None if there is none."""
        history = self._histories.get(key)
        if history is None:
            return None
        if isinstance(history, int):
            return history if at is None or history >> MAIN_SHIFT <= at else None
        if at is None:
            return history[-1]
        position = bisect_left(history, (at + 1) << MAIN_SHIFT)
        return history[position - 1] if position else None

    def newest_of(self, keys: Iterable[bytes], at: Revision | None = None) -> list[int]:
        """Return the packed revision of the latest record of each key at or before revision `at`, omitting keys that
        have no such record.
        """
        if native.absent is None:
            bound = (at + 1) << MAIN_SHIFT if at is not None else None
            return native.extension.newest_of(list(keys), self._histories, bound)
        return [packed for key in keys if (packed := self.find(key, at)) is not None]

    def prefetch(self, keys: list[bytes], records: dict[int, KeyValue]) -> None:
        """Prefetch the histories of `keys` and their latest `records` into the CPU cache. This has no effect without
        the native extension.
        """
        if native.absent is None:
            native.extension.prefetch_records(keys, self._histories, records)

    def live_keys(self, start: bytes, end: bytes | None, at: Revision | None = None) -> Iterator[bytes]:
        """Iterate in order over the keys in [start, end) that exist at revision `at`, or that currently exist if `at` is None."""
        keys = self.keys(start, end)
        if at is not None and not self._lives.are_same_since((at + 1) << MAIN_SHIFT, start, end):
            batches = iter(lambda: list(islice(keys, _KEYS_AT_ONCE)), [])
            return chain.from_iterable(self._alive_at(batch, at) for batch in batches)
        dead = self._lives.dead
        return filterfalse(dead.__contains__, keys) if dead else keys

    def count(self, start: bytes, end: bytes | None, at: Revision | None = None) -> int:
        """Count the keys in [start, end) that exist at revision `at`, or that currently exist if `at` is None."""
        known = self._keys.count(start, end)
        if not known:
            return 0
        gained = self._lives.gained_since((at + 1) << MAIN_SHIFT, start, end) if at is not None else 0
        if gained is None:
            return sum(1 for _ in self.live_keys(start, end, at))
        return known - self._lives.count_dead(start, end) - gained

    def keys_to_count(self, start: bytes, end: bytes | None, at: Revision) -> int:
        """Return the number of keys that `count` would have to scan to count this range at revision `at`. This is 0 if
        the count can be derived from the tracked creations and deletions of keys.
        """
        return 0 if self._lives.remembers((at + 1) << MAIN_SHIFT) else self._keys.count(start, end)

    def sort(self) -> None:
        """Sort the loaded keys now. Otherwise the first range request would sort them and block all other clients."""
        self._keys.settle()

    def count_known(self, start: bytes, end: bytes | None) -> int:
        """Count the indexed keys in [start, end), including deleted keys. This is an upper bound on the key count at
        any revision.
        """
        return self._keys.count(start, end)

    def _alive_at(self, keys: list[bytes], at: Revision) -> list[bytes]:
        if native.absent is None:
            return native.extension.live_keys(keys, self._histories, (at + 1) << MAIN_SHIFT)
        return [key for key in keys if (packed := self.find(key, at)) is not None and not packed & 1]

    def keys(self, start: bytes, end: bytes | None) -> Iterator[bytes]:
        """Iterate in order over the keys in [start, end), including deleted keys. If `end` is None, there is no upper
        bound. The iterator is invalidated by the next write.
        """
        return self._keys.between(start, end)

    def is_alive(self, key: bytes) -> bool:
        """Check whether the key exists at the latest revision."""
        return key in self._histories and key not in self._lives.dead

    def has(self, key: bytes, packed: int) -> bool:
        """Check whether the key has a record at exactly the given packed revision and no later record in the same transaction."""
        return self.find(key, Revision(packed >> MAIN_SHIFT)) == packed

    def between(
        self, within: tuple[bytes, bytes | None], first: int, last: int, most: int
    ) -> list[tuple[int, bytes]] | None:
        """Return the packed revision and key of every record in a key range from revision `first` to `last`, in
        revision order.

        Return None if this would exceed a rough limit of `most` keys or records.
        """
        if self._keys.count(*within) > most:
            return None
        low, high = first << MAIN_SHIFT, (last + 1) << MAIN_SHIFT
        found: list[tuple[int, bytes]] = []
        for key in self.keys(*within):
            history = self._histories[key]
            if isinstance(history, int):
                if low <= history < high:
                    found.append((history, key))
            elif history[-1] >= low:
                start, end = bisect_left(history, low), bisect_left(history, high)
                if len(found) + end - start > most:
                    return None
                found += [(packed_revision, key) for packed_revision in history[start:end]]
        found.sort()
        return found

    def compact(self, at: Revision) -> None:
        """Compact the index at revision `at`."""
        for _ in self.compact_in_steps(at, len(self._histories) + 1):
            pass

    def compact_in_steps(self, at: Revision, keys_per_step: int) -> Iterator[list[int]]:
        """Compact the index incrementally, yielding the packed revisions removed in each step.

        Keys may be added and updated between steps.
        """
        self._lives.forget_before(at << MAIN_SHIFT)
        pending = list(self._compactable)
        for start in range(0, len(pending), keys_per_step):
            removed: list[int] = []
            for key in pending[start : start + keys_per_step]:
                removed += self._compact_key(key, at)
            yield removed

    def _compact_key(self, key: bytes, at: Revision) -> list[int]:
        """Compact the history of a key in `_compactable` and return the removed revisions."""
        history = self._histories[key]
        listed = [history] if isinstance(history, int) else history
        position = bisect_left(listed, (at + 1) << MAIN_SHIFT)
        if position == 0:
            return []
        newest = listed[position - 1]
        if not newest & 1 or newest >> MAIN_SHIFT == at:
            position -= 1
        if position == len(listed):
            del self._histories[key], self._compactable[key]
            self._keys.remove(key)
            self._lives.forget_key(key)
        elif position == len(listed) - 1:
            self._histories[key] = listed[-1]
            if not listed[-1] & 1:
                del self._compactable[key]
        elif position:
            self._histories[key] = listed[position:]
        return listed[:position]


def pack(revision: RevisionKey) -> int:
    """Pack a revision into a single integer that sorts in revision order. The result is odd for a tombstone and even
    for a put.

    `native/src/packed_revision.rs` uses the same format. Raises `FormatError` if the sub-revision does not fit, because
    no real transaction has that many operations.
    """
    if revision.sub > MOST_SUB:
        raise FormatError(f"the sub revision {revision.sub} is out of range", offset=0)
    return revision.main << MAIN_SHIFT | revision.sub << SUB_SHIFT | revision.tombstone


def unpack(packed: int) -> RevisionKey:
    """Convert a packed revision back to a `RevisionKey`."""
    return RevisionKey(packed >> MAIN_SHIFT, packed >> SUB_SHIFT & MOST_SUB, bool(packed & 1))


# --- key counts ---
#
# Tracks deleted keys and recent creations and deletions so that the keys in a range can be counted cheaply.
#
#     keys that exist now     = indexed keys in the range - deleted keys
#     keys that existed at R  = keys that exist now - created after R + deleted after R
#
# Updates are not tracked because they do not affect the count. Old creations and deletions are discarded to save
# memory, so for older revisions `KeyIndex` has to scan every key in the range.


MOST_CHANGES = 100_000
"""The maximum number of key creations and deletions to track. Each needs only 16 bytes because the key and revision
objects are shared with the index.
"""
_QUICK_CHANGES = 128


class KeyLives:
    """Tracks the creations and deletions of an index's keys in revision order. Callers may read `dead`, the set of
    deleted keys, but must not modify it.
    """

    def __init__(self) -> None:
        self.dead: set[bytes] = set()
        self._in_order = SortedKeys()
        """The deleted keys in sorted order, used to count the deleted keys in a range."""
        self._complete_after = 0
        self._revisions: list[int] = []
        self._keys: list[bytes] = []

    def created(self, key: bytes, packed: int) -> None:
        """Record that a key was created at the given packed revision."""
        self.forget_key(key)
        self._note(key, packed)

    def deleted(self, key: bytes, packed: int) -> None:
        """Record that a key was deleted at the given packed revision."""
        self.mark_dead(key)
        self._note(key, packed)

    def deleted_all(self, keys: list[bytes], revisions: list[int]) -> None:
        """Record the deletion of multiple existing keys."""
        self.dead.update(keys)
        self._in_order.add_all(keys)
        self._revisions += revisions
        self._keys += keys
        if len(self._revisions) > MOST_CHANGES:
            self.forget_before(self._revisions[-MOST_CHANGES // 2])

    def mark_dead(self, key: bytes) -> None:
        """Mark a key as deleted without recording the revision of the deletion."""
        if key not in self.dead:
            self.dead.add(key)
            self._in_order.add(key)

    def forget_key(self, key: bytes) -> None:
        """Remove a key from the set of deleted keys, because it has been recreated or removed from the index."""
        if key in self.dead:
            self.dead.remove(key)
            self._in_order.remove(key)

    def forget_before(self, packed: int) -> None:
        """Discard the tracked changes before the given packed revision. Afterwards, `gained_since` returns None for
        older revisions.
        """
        position = bisect_left(self._revisions, packed)
        del self._revisions[:position], self._keys[:position]
        self._complete_after = max(self._complete_after, packed - 1)

    def count_dead(self, start: bytes, end: bytes | None) -> int:
        """Count the deleted keys in [start, end)."""
        return self._in_order.count(start, end) if self.dead else 0

    def remembers(self, packed: int) -> bool:
        """Check whether all creations and deletions since the given packed revision are still tracked."""
        return packed > self._complete_after

    def are_same_since(self, packed: int, start: bytes, end: bytes | None) -> bool:
        """Return True if a quick check shows that no key in [start, end) has been created or deleted since the given
        packed revision.
        """
        first = bisect_left(self._revisions, packed)
        if not self.remembers(packed) or len(self._revisions) - first > _QUICK_CHANGES:
            return False
        return not any(start <= key and (end is None or key < end) for key in self._keys[first:])

    def gained_since(self, packed: int, start: bytes, end: bytes | None) -> int | None:
        """Return the net change in the number of keys in [start, end) since the revision `packed`: keys created minus
        keys deleted. Returns None if changes are no longer tracked that far back.
        """
        if not self.remembers(packed):
            return None
        gained = 0
        for position in range(bisect_left(self._revisions, packed), len(self._revisions)):
            key = self._keys[position]
            if start <= key and (end is None or key < end):
                gained += -1 if self._revisions[position] & 1 else 1
        return gained

    def _note(self, key: bytes, packed: int) -> None:
        self._revisions.append(packed)
        self._keys.append(key)
        if len(self._revisions) > MOST_CHANGES:
            self.forget_before(self._revisions[MOST_CHANGES // 2])
