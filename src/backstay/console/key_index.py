"""The names and sizes of all keys at one revision, without values: for counts, lists and pages of 100 rows.

190,000 keys take about 15 MB: the keys are one string of bytes, and the numbers are in arrays. The keys of a directory follow
each other, so a list of Pods or of one namespace is a few ranges of rows.
"""

import heapq
import itertools
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property
from typing import NamedTuple

from backstay.sources.source import EntryFields
from backstay.text.values import after_prefix

_AT_ONCE = 512


class Folder(NamedTuple):
    """All keys directly in one directory: the rows from `first` up to but excluding `end`."""

    path: bytes
    first: int
    end: int
    value_bytes: int

    @property
    def keys(self) -> int:
        """The number of keys."""
        return self.end - self.first


class Index:
    """The keys of a source, in their order. `entries` are sorted by key."""

    def __init__(self, entries: Iterable[EntryFields]) -> None:
        keys: list[bytes] = []
        self._ends = array("Q", [0])
        self.revisions = array("Q")
        self.versions = array("Q")
        self.sizes = array("Q")
        self.folders: list[Folder] = []
        rest = iter(entries)
        while piece := list(itertools.islice(rest, _AT_ONCE)):  # filling the arrays in pieces is twice as fast
            names, _, revisions, versions, _, sizes = zip(*piece, strict=True)
            keys += names
            self._ends.extend(itertools.islice(itertools.accumulate(map(len, names), initial=self._ends[-1]), 1, None))
            self.revisions.extend(revisions)
            self.versions.extend(versions)
            self.sizes.extend([size or 0 for size in sizes])
        self._keys = b"".join(keys)
        first = 0
        while first < len(keys):
            directory = keys[first][: keys[first].rfind(b"/") + 1]
            end = self._end_of_folder(directory, first, keys)
            self.folders.append(Folder(directory[:-1], first, end, sum(self.sizes[first:end])))
            first = end

    def _end_of_folder(self, directory: bytes, first: int, keys: Sequence[bytes]) -> int:
        """The first row after `first` that is not directly in `directory`. Many rows are checked at once, by counting slashes."""
        slashes, ends, end, step = directory.count(b"/"), self._ends, first + 1, 1
        while step:
            last = end + step
            if (
                last <= len(keys)
                and keys[last - 1].startswith(directory)
                and self._keys.count(b"/", ends[end], ends[last]) == slashes * step
            ):
                end, step = last, step * 2
            else:
                step //= 2
        return end

    def __len__(self) -> int:
        return len(self.sizes)

    def key(self, row: int) -> bytes:
        """The key of a row."""
        return self._keys[self._ends[row] : self._ends[row + 1]]

    def row(self, key: bytes) -> int | None:
        """The row of a key; None if it does not exist."""
        index = bisect_left(range(len(self)), key, key=self.key)
        return index if index < len(self) and self.key(index) == key else None

    def revision_before(self, writes: int) -> int:
        """The newest revision after which `writes` of the keys were written; 0 if there are fewer keys."""
        return heapq.nlargest(writes + 1, self.revisions)[-1] if len(self) > writes else 0

    @cached_property
    def _small_keys(self) -> bytes:
        return self._keys.lower()

    def named(self, folder: Folder, parts: Sequence[str]) -> Sequence[int]:
        """The rows of a folder whose names contain all `parts`, which are in lower case. The name is the last segment of a key."""
        rows: Sequence[int] = range(folder.first, folder.end)
        ends, skipped = self._ends, len(folder.path) + 1
        for text in (part.encode("utf-8", "surrogateescape") for part in parts):
            find = self._small_keys.find
            if find(text, ends[folder.first], ends[folder.end]) < 0:
                return ()
            rows = [row for row in rows if find(text, ends[row] + skipped, ends[row + 1]) >= 0]
        return rows

    def spelling(self, text: bytes) -> bytes | None:
        """`text` with the capital letters that it has in the first key that contains it; None if no key contains it."""
        small = text.lower()
        offset = self._small_keys.find(small)
        while offset >= 0 and offset + len(text) > self._ends[bisect_right(self._ends, offset)]:  # it spans two keys
            offset = self._small_keys.find(small, offset + 1)
        return self._keys[offset : offset + len(text)] if offset >= 0 else None

    def below(self, prefix: bytes) -> range:
        """The rows of the keys that begin with `prefix`."""
        first = bisect_left(range(len(self)), prefix, key=self.key) if prefix else 0
        end = after_prefix(prefix)
        return range(first, bisect_left(range(len(self)), end, key=self.key) if end else len(self))

    def rows(self, folders: Sequence[Folder]) -> Iterator[int]:
        """The rows of `folders`, in the order of `folders`."""
        return itertools.chain.from_iterable(range(folder.first, folder.end) for folder in folders)
