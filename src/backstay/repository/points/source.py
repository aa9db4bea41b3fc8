"""Define the source of a backup and classify its key-value records.

A `RecordSource`, such as an opened snapshot, provides the ordered elements of the `key` bucket, the elements of the
other buckets, the revision and the compact revision. `classify` reads the source once to find the newest record of each
key and the records that an unfinished compaction would remove. It also computes digests of each record, of the current
data and of all retained records.
"""

import hashlib
from array import array
from bisect import bisect_left
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Protocol

lazy from backstay.formats import hashkv, mvcc
lazy from backstay.repository.records import DigestSum, Element

NEWEST, PUT, DOOMED = 1, 2, 4
_NOT_NEWEST = ~NEWEST & 0xFF
_DIGEST_SIZE = 32
_EMPTY_KEY = int.from_bytes(hashlib.sha256(b"").digest()[:8], "big")


class RecordSource(Protocol):
    """A complete, intact snapshot. `elements` may be called more than once."""

    @property
    def revision(self) -> int:
        """The revision that an etcd server would report for this data."""
        ...

    @property
    def compact_revision(self) -> int:
        """The higher of the scheduled and finished compaction revisions, or -1 if neither is set."""
        ...

    @property
    def is_cached(self) -> bool:
        """Whether the source is in memory, so that random access is fast."""
        ...

    def require_unchanged(self) -> None:
        """Raise `SourceChanged` if the source may have been modified while it was being read."""
        ...

    def elements(self, start: int = 0) -> Iterable[Element]:
        """Yield the elements of the `key` bucket in order, starting at revision `start`."""
        ...

    def entries(self) -> Iterable[tuple[bytes, bytes, bytes]]:
        """Yield (bucket, key, value) in order for all buckets except `key`. Each bucket starts with an entry whose key
        is empty.
        """
        ...


def _numbers() -> array[int]:
    return array("Q")


@dataclass(slots=True)
class RecordIndex:
    """An index of key-value records in revision order, stored as four arrays because millions of objects would use more
    memory.

    Each value in `marks` is twice the sub-revision, plus 1 for a tombstone. `digests` contains the first 64 bits of
    each element's SHA-256, and `keys` contains the first 64 bits of each key's SHA-256.
    """

    mains: array[int] = field(default_factory=_numbers)
    marks: array[int] = field(default_factory=_numbers)
    digests: array[int] = field(default_factory=_numbers)
    keys: array[int] = field(default_factory=_numbers)


@dataclass(frozen=True, slots=True)
class Classification:
    """The flags and main revision of each key-value record, in order, plus totals. `index` covers only the retained records."""

    flags: bytearray
    mains: array[int]
    index: RecordIndex
    keeps_tombstones: bool
    keys: int
    state_digest: str
    records_digest: str

    @property
    def records(self) -> int:
        """The number of retained records."""
        return len(self.index.mains)

    @property
    def normalised(self) -> int:
        """The number of records omitted because etcd's compaction would have removed them."""
        return len(self.flags) - self.records

    def kept(self, source: RecordSource, start: int = 0) -> Iterator[tuple[int, Element]]:
        """Yield (flags, element) for each retained record from revision `start` onwards."""
        first = bisect_left(self.mains, start) if start else 0
        for flag, element in zip(memoryview(self.flags)[first:], source.elements(start), strict=True):
            if flag < DOOMED:
                yield flag, element


class Classifier:
    """Classifies key-value records as they pass through to another consumer. It keeps one entry per key in memory, plus
    65 bytes per record.
    """

    def __init__(self, compact_revision: int) -> None:
        self._compact = compact_revision
        self._flags, self._digests, self._index = bytearray(), bytearray(), RecordIndex()
        self._keeps_tombstones = False

    def watch(self, elements: Iterable[Element]) -> Iterator[Element]:
        """Classify and yield each element, so that the caller reads the database only once."""
        compact, flags, digests, index = self._compact, self._flags, self._digests, self._index
        add_main, add_mark, add_key = index.mains.append, index.marks.append, index.keys.append
        newest: dict[bytes, int] = {}
        sha256, user_key, from_bytes = hashlib.sha256, hashkv.user_key, int.from_bytes
        for position, pair in enumerate(elements):
            element, value = pair
            main = from_bytes(element[:8], "big")
            tombstone = len(element) == mvcc.TOMBSTONE_KEY_SIZE
            key = user_key(value, 0, len(value))
            before = newest.get(key)
            if before is None:
                add_key(from_bytes(sha256(key).digest()[:8], "big"))
            else:
                add_key(index.keys[before])
                flags[before] &= _NOT_NEWEST
                if main <= compact:
                    flags[before] |= DOOMED
            newest[key] = position
            flag = NEWEST
            if not tombstone:
                flag |= PUT
            elif main == compact:
                self._keeps_tombstones = True
            elif main < compact:
                flag |= DOOMED
            flags.append(flag)
            add_main(main)
            add_mark(from_bytes(element[9:17], "big") << 1 | tombstone)
            digests += sha256(element + value).digest()
            yield pair

    def result(self) -> Classification:
        """Return the classification. Call this after all elements have been read."""
        flags, digests, index, from_bytes = self._flags, self._digests, self._index, int.from_bytes
        keys = count_keys(flags, index)
        state, everything = DigestSum(), DigestSum()
        for position, flag in enumerate(flags):
            digest = bytes(digests[_DIGEST_SIZE * position : _DIGEST_SIZE * (position + 1)])
            index.digests.append(from_bytes(digest[:8], "big"))
            if flag < DOOMED:
                everything.add(digest)
                if flag == NEWEST | PUT:
                    state.add(digest)
        mains = index.mains
        if max(flags, default=0) >= DOOMED:
            index = without_doomed(index, flags)
        return Classification(flags, mains, index, self._keeps_tombstones, keys, state.text, everything.text)


def count_keys(flags: bytes | bytearray, index: RecordIndex) -> int:
    """Count the existing keys. A restore that bumps the revision adds a record with an empty key, which is not counted
    because clients cannot read it.
    """
    return flags.count(NEWEST | PUT) - (_EMPTY_KEY in index.keys)


def classify(source: RecordSource) -> Classification:
    """Read the whole source and classify its records."""
    classifier = Classifier(source.compact_revision)
    for _ in classifier.watch(source.elements()):
        pass
    return classifier.result()


def without_doomed(index: RecordIndex, flags: Iterable[int]) -> RecordIndex:
    """Return the index without the records that compaction would remove. These records have the `DOOMED` flag."""
    flags = bytes(flags)

    def kept(numbers: array[int]) -> array[int]:
        return array("Q", (number for number, flag in zip(numbers, flags, strict=True) if flag < DOOMED))

    return RecordIndex(kept(index.mains), kept(index.marks), kept(index.digests), kept(index.keys))
