"""The ordered index of all keys with their revisions, as etcd keeps it in memory.

The history of a key is the list of its records in order, each a put or a tombstone. etcd also stores generations: from the put that
creates a key to the tombstone that deletes it. This index needs no generations, because the tombstones in the list are
marked (t):

    put 2, put 4, deleted 5, put 7        history 2 4 5t 7        alive at 2, 3, 4 and from 7 on
    compacted at 4                        history 4 5t 7
    compacted at 5                        history 5t 7            a tombstone at the compact revision itself remains
    compacted at 6                        history 7

Most keys of a big store have only one record. Their history is stored as a number instead of a list, so the index takes only about
300 bytes per key. A compaction skips these keys, because it never removes the only put of a key.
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
"""With this shift, consecutive revisions are neighbours in a dictionary's table, which is fast.

The reason is that Python hashes a number modulo 2**61 - 1.
"""
SUB_SHIFT = 20
"""High enough that the hashes of one transaction's records do not collide with those of the next transactions."""
MOST_SUB = (1 << MAIN_SHIFT - SUB_SHIFT) - 1

_History = int | list[int]
_KEYS_AT_ONCE = 128
"""The waits for memory overlap if keys are looked up together. A caller that needs only one key wastes a few microseconds."""


class KeyIndex:
    """All keys in order, each with its history. Revisions are added in ascending order."""

    def __init__(self) -> None:
        self._keys = SortedKeys()
        self._histories: dict[bytes, _History] = {}
        self._lives = KeyLives()
        self._compactable: dict[bytes, None] = {}
        """The keys with more than one record, or with a tombstone."""

    def __len__(self) -> int:
        return len(self._histories)

    def __contains__(self, key: bytes) -> bool:
        return key in self._histories

    def add(self, key: bytes, revision: RevisionKey) -> None:
        """Add a record of `key`, which must be newer than all others."""
        self.add_packed(key, pack(revision))

    def add_packed(self, key: bytes, packed: int) -> None:
        """The same as `add`, for a packed revision."""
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
        """The same as `add_packed` for the deletions of many keys that exist."""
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
        """The same as `add_packed` for many records, to load a store.

        Each item is (packed revision, key, an ignored value). Afterwards, `count` is slow for revisions before the last added one.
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
        """The newest record of `key`, not newer than revision `at`; it may be a tombstone. None if no such record exists."""
        packed = self.find(key, at)
        return unpack(packed) if packed is not None else None

    def find(self, key: bytes, at: Revision | None = None) -> int | None:
        """The same as `newest`, but returns a packed revision."""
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
        """The results of `find` for `keys`, without those keys that have no record."""
        if native.absent is None:
            bound = (at + 1) << MAIN_SHIFT if at is not None else None
            return native.extension.newest_of(list(keys), self._histories, bound)
        return [packed for key in keys if (packed := self.find(key, at)) is not None]

    def prefetch(self, keys: list[bytes], records: dict[int, KeyValue]) -> None:
        """Load the histories of `keys` and their newest `records` into the processor's caches, if there is the extension."""
        if native.absent is None:
            native.extension.prefetch_records(keys, self._histories, records)

    def live_keys(self, start: bytes, end: bytes | None, at: Revision | None = None) -> Iterator[bytes]:
        """Keys in [start, end) that exist now or at revision `at`, in order."""
        keys = self.keys(start, end)
        if at is not None and not self._lives.are_same_since((at + 1) << MAIN_SHIFT, start, end):
            batches = iter(lambda: list(islice(keys, _KEYS_AT_ONCE)), [])
            return chain.from_iterable(self._alive_at(batch, at) for batch in batches)
        dead = self._lives.dead
        return filterfalse(dead.__contains__, keys) if dead else keys

    def count(self, start: bytes, end: bytes | None, at: Revision | None = None) -> int:
        """How many keys `live_keys` returns."""
        known = self._keys.count(start, end)
        if not known:
            return 0
        gained = self._lives.gained_since((at + 1) << MAIN_SHIFT, start, end) if at is not None else 0
        if gained is None:
            return sum(1 for _ in self.live_keys(start, end, at))
        return known - self._lives.count_dead(start, end) - gained

    def keys_to_count(self, start: bytes, end: bytes | None, at: Revision) -> int:
        """How many keys `count` must visit: none, unless the creations and deletions since `at` are forgotten."""
        return 0 if self._lives.remembers((at + 1) << MAIN_SHIFT) else self._keys.count(start, end)

    def sort(self) -> None:
        """Sort the loaded keys now. Otherwise the first range does that, while every other client waits."""
        self._keys.settle()

    def count_known(self, start: bytes, end: bytes | None) -> int:
        """How many keys `keys` returns. No revision has more."""
        return self._keys.count(start, end)

    def _alive_at(self, keys: list[bytes], at: Revision) -> list[bytes]:
        if native.absent is None:
            return native.extension.live_keys(keys, self._histories, (at + 1) << MAIN_SHIFT)
        return [key for key in keys if (packed := self.find(key, at)) is not None and not packed & 1]

    def keys(self, start: bytes, end: bytes | None) -> Iterator[bytes]:
        """Keys in [start, end) in order, also deleted keys. `end` None means no upper bound. Valid until the next write."""
        return self._keys.between(start, end)

    def is_alive(self, key: bytes) -> bool:
        """Whether the key exists now."""
        return key in self._histories and key not in self._lives.dead

    def has(self, key: bytes, packed: int) -> bool:
        """Whether the key has a record at exactly this revision."""
        return self.find(key, Revision(packed >> MAIN_SHIFT)) == packed

    def between(
        self, within: tuple[bytes, bytes | None], first: int, last: int, most: int
    ) -> list[tuple[int, bytes]] | None:
        """Every record of a range of keys from revision `first` to `last`, in the order of revisions.

        None if more than `most` keys or records would have to be read.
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
        """Remove the records that a compaction at `at` removes."""
        for _ in self.compact_in_steps(at, len(self._histories) + 1):
            pass

    def compact_in_steps(self, at: Revision, keys_per_step: int) -> Iterator[list[int]]:
        """The same as `compact`, but some keys at a time; yields the packed revisions that each step has removed.

        Keys may be added and written between the steps.
        """
        self._lives.forget_before(at << MAIN_SHIFT)
        pending = list(self._compactable)
        for start in range(0, len(pending), keys_per_step):
            removed: list[int] = []
            for key in pending[start : start + keys_per_step]:
                removed += self._compact_key(key, at)
            yield removed

    def _compact_key(self, key: bytes, at: Revision) -> list[int]:
        """Compact one key that is in `_compactable`; returns the removed revisions."""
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
    """A revision as one number. Newer revisions have larger numbers. The number is odd for a tombstone, and even for a put.

    `native/src/packed_revision.rs` uses the same format. Raises `FormatError` for a sub revision that does not fit: no transaction
    has so many operations.
    """
    if revision.sub > MOST_SUB:
        raise FormatError(f"the sub revision {revision.sub} is out of range", offset=0)
    return revision.main << MAIN_SHIFT | revision.sub << SUB_SHIFT | revision.tombstone


def unpack(packed: int) -> RevisionKey:
    """The reverse of `pack`."""
    return RevisionKey(packed >> MAIN_SHIFT, packed >> SUB_SHIFT & MOST_SUB, bool(packed & 1))


# --- key counts ---
#
# Remembers which keys are deleted, and when keys were created and deleted recently. This makes it cheap to count a range.
#
#     keys that exist now     all keys of the index in the range - deleted keys
#     keys that existed at R  keys that exist now - created after R + deleted after R
#
# Updates do not change a count, so only creations and deletions are remembered. Old ones are forgotten to save memory. To count the
# keys at an older revision, `KeyIndex` reads every key of the range.


MOST_CHANGES = 100_000
"""How many creations and deletions to remember. Each takes 16 bytes, because the index already has the keys and revisions."""
_QUICK_CHANGES = 128


class KeyLives:
    """Creations and deletions of the keys of one index, in the order of revisions. Callers may read `dead`, but not change it."""

    def __init__(self) -> None:
        self.dead: set[bytes] = set()
        self._in_order = SortedKeys()
        """The keys in `dead`, sorted, to count the deleted keys of a range."""
        self._complete_after = 0
        self._revisions: list[int] = []
        self._keys: list[bytes] = []

    def created(self, key: bytes, packed: int) -> None:
        """Note that a key was created at this revision."""
        self.forget_key(key)
        self._note(key, packed)

    def deleted(self, key: bytes, packed: int) -> None:
        """Note that a key was deleted at this revision."""
        self.mark_dead(key)
        self._note(key, packed)

    def deleted_all(self, keys: list[bytes], revisions: list[int]) -> None:
        """The same as `deleted` for many keys that exist."""
        self.dead.update(keys)
        self._in_order.add_all(keys)
        self._revisions += revisions
        self._keys += keys
        if len(self._revisions) > MOST_CHANGES:
            self.forget_before(self._revisions[-MOST_CHANGES // 2])

    def mark_dead(self, key: bytes) -> None:
        """Note that a key is deleted, without the revision."""
        if key not in self.dead:
            self.dead.add(key)
            self._in_order.add(key)

    def forget_key(self, key: bytes) -> None:
        """Note that a key exists again, or that the index has removed it."""
        if key in self.dead:
            self.dead.remove(key)
            self._in_order.remove(key)

    def forget_before(self, packed: int) -> None:
        """Forget all changes before this revision. `gained_since` then returns None for older revisions."""
        position = bisect_left(self._revisions, packed)
        del self._revisions[:position], self._keys[:position]
        self._complete_after = max(self._complete_after, packed - 1)

    def count_dead(self, start: bytes, end: bytes | None) -> int:
        """How many deleted keys are in [start, end)."""
        return self._in_order.count(start, end) if self.dead else 0

    def remembers(self, packed: int) -> bool:
        """Whether all changes since this revision are known."""
        return packed > self._complete_after

    def are_same_since(self, packed: int, start: bytes, end: bytes | None) -> bool:
        """Whether a quick look shows that no key in [start, end) was created or deleted since a revision."""
        first = bisect_left(self._revisions, packed)
        if not self.remembers(packed) or len(self._revisions) - first > _QUICK_CHANGES:
            return False
        return not any(start <= key and (end is None or key < end) for key in self._keys[first:])

    def gained_since(self, packed: int, start: bytes, end: bytes | None) -> int | None:
        """Creations minus deletions in [start, end) since a revision; None if changes since then were forgotten."""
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
