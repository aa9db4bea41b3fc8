"""An LRU cache of decoded frames, which speeds up commands that repeatedly read neighbouring keys."""

import threading
from collections import OrderedDict
from collections.abc import Iterable, Sequence

from backstay.repository.records import StoredRecord
from backstay.repository.run.footer import FrameIndex

_RECORD_BYTES = 300
"""The memory used by one record, excluding its value, in bytes."""
_MOST_RECORDS = 10_000
"""Frames with more records than this are not cached, because their Python objects would use several times the frame's size."""


class FrameCache:
    """A thread-safe cache of up to `limit` bytes of authenticated frames, indexed by data file and frame."""

    def __init__(self, limit: int) -> None:
        self._limit = self._room = limit
        self._frames: OrderedDict[tuple[str, FrameIndex], Sequence[StoredRecord]] = OrderedDict()
        self._lock = threading.Lock()
        self._keys: dict[bytes, bytes] = {}

    def get(self, run: str, frame: FrameIndex) -> Iterable[StoredRecord] | None:
        """Return the records of a frame, or None if it is not cached."""
        with self._lock:
            if (found := self._frames.get((run, frame))) is not None:
                self._frames.move_to_end((run, frame))
            return found

    def add(self, run: str, frame: FrameIndex, records: Iterable[StoredRecord]) -> Iterable[StoredRecord]:
        """Return the records of a frame, and cache them unless there are more than `_MOST_RECORDS`."""
        if frame.items > _MOST_RECORDS:
            return records
        kept = list(records)
        with self._lock:
            if self._frames.setdefault((run, frame), kept) is kept:
                self._room -= _size(frame)
            while self._room < 0:
                (_, oldest), _ = self._frames.popitem(last=False)
                self._room += _size(oldest)
        return kept

    def keys_of(self, records: Iterable[StoredRecord]) -> tuple[bytes, ...]:
        """Return the distinct keys in `records`. Keys are interned so that equal keys from different frames share memory."""
        return tuple(dict.fromkeys(self._keys.setdefault(record.key, record.key) for record in records))

    def clear(self) -> None:
        with self._lock:
            self._frames.clear()
            self._keys.clear()
            self._room = self._limit


def _size(frame: FrameIndex) -> int:
    return frame.unpacked + frame.items * _RECORD_BYTES
