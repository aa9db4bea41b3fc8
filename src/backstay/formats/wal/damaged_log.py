"""Reads a damaged log as far as possible: its entries before, between and after the damage.

`reader` stops at the first damage, because the checksum of a record covers everything before it. But every record also stores
that running checksum, so a record can be checked if the record before it is intact. Reading continues after a damaged record, and
loses at most one intact record after it.

    record 7   checksum c7, data right        c7 = crc(c6, data 7)
    record 8   checksum c8, data damaged      c8 is still readable
    record 9   checksum c9                    c9 = crc(c8, data 9): right again

If the length of a frame is destroyed too, the next frame is searched for: frames begin at multiples of eight bytes, and two
consecutive ones with the right checksum cannot be an accident.
"""

import re
from array import array
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from backstay.errors import FormatError
from backstay.formats import raft
from backstay.formats.bbolt.layout import Buffer
from backstay.formats.crc32c import extend
from backstay.formats.raft import EntryType, HardState, LogEntry
from backstay.formats.wal import layout
from backstay.formats.wal.layout import Metadata, RecordType, Segment, SnapshotRecord, WalRecord

_RECORD_START = re.compile(rb"\x08[\x01-\x05]\x10")
_OFFSET_BITS = 40
_LARGEST_JUMP = 1 << 24
"""The most entries that can be missing in one place. If the next index is higher still, the entry is ignored as damaged."""


class LostEntries(NamedTuple):
    """Unreadable entries of the log, from `first` to `last` inclusive."""

    first: int
    last: int


class LogRemains:
    """The readable entries of some segments. They are decoded on demand, so each entry takes only eight bytes of memory."""

    def __init__(self, segments: Iterable[Segment]) -> None:
        named = [(name, file) for file in segments if (name := layout.parse_segment_name(file.name)) is not None]
        self._segments = [file for _, file in sorted(named, key=lambda pair: pair[0])]
        self.metadata: Metadata | None = None
        self.hard_state: HardState | None = None
        self.snapshots: list[SnapshotRecord] = []
        self.damage: list[str] = []
        """Descriptions of the parts that were skipped."""
        self.first_index = 1
        self._places = array("Q")
        """For each entry from `first_index` on: segment and offset of its frame, plus one; 0 if the entry is lost."""
        self._founding_changes = 0
        for number, segment in enumerate(self._segments):
            for offset, record in _records(segment, self.damage):
                self._take(number, offset, record)

    @property
    def last_index(self) -> int:
        """The index of the last readable entry; one less than `first_index` if there is none."""
        return self.first_index + len(self._places) - 1

    @property
    def begins_the_history(self) -> bool:
        """Whether the log has the whole history of the store: it begins with the first entry of a new cluster."""
        is_whole = bool(self._places) and self.first_index == 1 and not self.lost
        return is_whole and not layout.follows_a_restore(self._founding_changes, self.snapshots)

    @property
    def lost(self) -> list[LostEntries]:
        """The missing entries between readable ones."""
        found: list[LostEntries] = []
        for index, position in enumerate(self._places, self.first_index):
            if position:
                continue
            if found and found[-1].last == index - 1:
                found[-1] = LostEntries(found[-1].first, index)
            else:
                found.append(LostEntries(index, index))
        return found

    def entries(self, start: int) -> Iterator[LogEntry]:
        """The readable entries from index `start` on."""
        return self.some_entries(start, self.last_index)

    def some_entries(self, first: int, last: int) -> Iterator[LogEntry]:
        """The readable entries from index `first` to `last`, both included."""
        for position in self._places[max(0, first - self.first_index) : max(0, last + 1 - self.first_index)]:
            if position:
                segment, offset = (position - 1) >> _OFFSET_BITS, (position - 1) & ((1 << _OFFSET_BITS) - 1)
                record = record_at(self._segments[segment].data, offset)
                assert record is not None  # it was read before, and the file is not written to
                yield raft.decode_entry(record[0].data)

    def _take(self, segment: int, offset: int, record: WalRecord) -> None:
        try:
            if record.kind == RecordType.ENTRY:
                self._take_entry(raft.decode_entry(record.data), segment << _OFFSET_BITS | offset)
            elif record.kind == RecordType.STATE:
                self.hard_state = raft.decode_hard_state(record.data)
            elif record.kind == RecordType.SNAPSHOT:
                self.snapshots.append(layout.decode_snapshot(record.data))
            elif record.kind == RecordType.METADATA:
                self.metadata = layout.decode_metadata(record.data)
        except FormatError as problem:
            self.damage.append(f"{self._segments[segment].name}, offset {offset}: {problem.what}")

    def _take_entry(self, entry: LogEntry, offset: int) -> None:
        """Add an entry. As in raft, it replaces an earlier entry with the same index and all entries after that."""
        if not self._places:
            self.first_index = entry.index
        position = entry.index - self.first_index
        if position < 0 or position > len(self._places) + _LARGEST_JUMP:
            return
        del self._places[position:]
        self._places.extend([0] * (position - len(self._places)))
        self._places.append(offset + 1)
        if entry.kind is not EntryType.NORMAL and entry.index == self._founding_changes + 1:
            self._founding_changes = entry.index


def _records(segment: Segment, damage: list[str]) -> Iterator[tuple[int, WalRecord]]:
    """(offset, record) of every record in `segment` whose checksum matches the record before it."""
    data, offset, checksum = segment.data, 0, 0
    is_synced = True
    while True:
        found = record_at(data, offset)
        if found is None:
            following = next_start(data, offset + layout.FRAME_ALIGNMENT)
            if following is None:
                return
            damage.append(f"{segment.name}: {following - offset} bytes starting at offset {offset}")
            offset, is_synced = following, False
            continue
        record, end = found
        if record.kind == RecordType.CHECKSUM or extend(checksum, record.data) == record.checksum:
            yield offset, record
            is_synced = True
        else:
            if is_synced:
                damage.append(f"{segment.name}: the record at offset {offset}")
            is_synced = False
        offset, checksum = end, record.checksum


def record_at(data: Buffer, offset: int) -> tuple[WalRecord, int] | None:
    """The record whose frame begins at `offset`, and the offset of the next frame; None if no valid frame begins at `offset`."""
    start = offset + layout.LENGTH_FIELD.size
    if start > len(data):
        return None
    length, pad = layout.split_length_field(layout.LENGTH_FIELD.unpack_from(data, offset)[0])
    end = start + length + pad
    if not length or end > len(data) or end % layout.FRAME_ALIGNMENT:
        return None
    try:
        return layout.decode_record(data[start : start + length]), end
    except FormatError:
        return None


def next_start(data: Buffer, offset: int) -> int | None:
    """The offset of the first intact frame at or after `offset`. A frame is intact if the next record continues its checksum."""
    for match in _RECORD_START.finditer(data, offset + layout.LENGTH_FIELD.size):
        start = match.start() - layout.LENGTH_FIELD.size
        if start % layout.FRAME_ALIGNMENT:
            continue
        found = record_at(data, start)
        following = record_at(data, found[1]) if found is not None else None
        if found is None or following is None:
            continue
        if extend(found[0].checksum, following[0].data) == following[0].checksum:
            return start
    return None
