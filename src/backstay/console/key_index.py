"""An index of the names and sizes of all keys at one revision, used for counts and paginated lists (100 rows per page).
Values are not stored.

190,000 keys take about 15 MB, because the keys are concatenated into one byte string and the numbers are stored in
arrays. Keys in the same directory are adjacent, so a list of pods or of one namespace consists of a few row ranges.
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
    """A run of adjacent keys that are directly inside one directory, as the half-open row range from `first` to `end`."""

    path: bytes
    first: int
    end: int
    value_bytes: int

    @property
    def keys(self) -> int:
        """The number of keys in the row range."""
        return self.end - self.first


class Index:
    """A sorted index of the keys in a data source. `entries` must be sorted by key."""

    def __init__(self, entries: Iterable[EntryFields]) -> None:
        keys: list[bytes] = []
        self._ends = array("Q", [0])
        self.revisions = array("Q")
        self.versions = array("Q")
        self.sizes = array("Q")
        self.folders: list[Folder] = []
        rest = iter(entries)
        while piece := list(itertools.islice(rest, _AT_ONCE)):  # Filling the arrays in chunks is twice as fast.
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
        """Return the exclusive end of the block of consecutive rows that starts at `first` and contains only direct
        children of `directory`.

        All direct children have the same number of slashes, so many rows can be checked at once by counting the slashes
        in them.
        """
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
        """Return the key in the given row."""
        return self._keys[self._ends[row] : self._ends[row + 1]]

    def row(self, key: bytes) -> int | None:
        """Return the row number of `key`, or None if the key does not exist."""
        index = bisect_left(range(len(self)), key, key=self.key)
        return index if index < len(self) and self.key(index) == key else None

    def revision_before(self, writes: int) -> int:
        """Return the revision that is roughly `writes` writes in the past. This is the highest mod revision after
        ignoring that many of the most recently modified keys, or 0 if no keys remain.
        """
        return heapq.nlargest(writes + 1, self.revisions)[-1] if len(self) > writes else 0

    @cached_property
    def _small_keys(self) -> bytes:
        return self._keys.lower()

    def named(self, folder: Folder, parts: Sequence[str]) -> Sequence[int]:
        """Return the rows in `folder` whose name (the last segment of the key) contains all of the lower-case strings
        in `parts`.
        """
        rows: Sequence[int] = range(folder.first, folder.end)
        ends, skipped = self._ends, len(folder.path) + 1
        for text in (part.encode("utf-8", "surrogateescape") for part in parts):
            find = self._small_keys.find
            if find(text, ends[folder.first], ends[folder.end]) < 0:
                return ()
            rows = [row for row in rows if find(text, ends[row] + skipped, ends[row + 1]) >= 0]
        return rows

    def spelling(self, text: bytes) -> bytes | None:
        """Search the keys for `text`, ignoring case, and return it as capitalised in the first matching key. Return
        None if no key matches.
        """
        small = text.lower()
        offset = self._small_keys.find(small)
        # Skip matches that span two keys.
        while offset >= 0 and offset + len(text) > self._ends[bisect_right(self._ends, offset)]:
            offset = self._small_keys.find(small, offset + 1)
        return self._keys[offset : offset + len(text)] if offset >= 0 else None

    def below(self, prefix: bytes) -> range:
        """Return the rows of the keys that start with `prefix`."""
        first = bisect_left(range(len(self)), prefix, key=self.key) if prefix else 0
        end = after_prefix(prefix)
        return range(first, bisect_left(range(len(self)), end, key=self.key) if end else len(self))

    def rows(self, folders: Sequence[Folder]) -> Iterator[int]:
        """Iterate over the rows of each directory in `folders`, in the given order."""
        return itertools.chain.from_iterable(range(folder.first, folder.end) for folder in folders)
