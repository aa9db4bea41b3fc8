"""Keeps the records of the frames that were read last, because a command asks for neighbouring keys again and again."""

import threading
from collections import OrderedDict
from collections.abc import Iterable, Sequence

from backstay.repository.records import StoredRecord
from backstay.repository.run.footer import FrameIndex

_RECORD_BYTES = 300
"""The memory of a record without its value."""
_MOST_RECORDS = 10_000
"""A frame with more records is not kept: its Python objects would take several times its size."""


class FrameCache:
    """Up to `limit` bytes of frames whose seals were checked, by the name of their run. Several threads may use it."""

    def __init__(self, limit: int) -> None:
        self._limit = self._room = limit
        self._frames: OrderedDict[tuple[str, FrameIndex], Sequence[StoredRecord]] = OrderedDict()
        self._lock = threading.Lock()
        self._keys: dict[bytes, bytes] = {}

    def get(self, run: str, frame: FrameIndex) -> Iterable[StoredRecord] | None:
        """The records of a frame; None if it is not kept."""
        with self._lock:
            if (found := self._frames.get((run, frame))) is not None:
                self._frames.move_to_end((run, frame))
            return found

    def add(self, run: str, frame: FrameIndex, records: Iterable[StoredRecord]) -> Iterable[StoredRecord]:
        """Keep the `records` of a frame, and return them."""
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
        """The distinct keys of `records`. Equal keys of different frames share their memory."""
        return tuple(dict.fromkeys(self._keys.setdefault(record.key, record.key) for record in records))

    def clear(self) -> None:
        """Forget all frames."""
        with self._lock:
            self._frames.clear()
            self._keys.clear()
            self._room = self._limit


def _size(frame: FrameIndex) -> int:
    return frame.unpacked + frame.items * _RECORD_BYTES
