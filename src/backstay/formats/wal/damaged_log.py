"""Recovers as many entries as possible from a corrupt WAL, including those after the corruption.

`reader` stops at the first corrupt record because each checksum covers all preceding data. However, every record stores
the running checksum, so a record can be verified if the previous record's stored checksum is intact. This module
continues after a corrupt record and loses at most one intact record that follows it.

    record 7   checksum c7, data valid        c7 = crc(c6, data 7)
    record 8   checksum c8, data corrupt      c8 is still readable
    record 9   checksum c9                    c9 = crc(c8, data 9): valid again

If a frame's length field is also corrupt, the module searches for the next frame. Frames start at multiples of eight
bytes, and two consecutive frames are very unlikely to have matching checksums by chance.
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
"""The largest plausible gap in entry indexes. An entry that follows a larger gap is ignored as corrupt."""


class LostEntries(NamedTuple):
    """A range of unreadable WAL entries, from `first` to `last` inclusive."""

    first: int
    last: int


class LogRemains:
    """The readable entries in a set of WAL segments. Entries are decoded on demand, so each uses only eight bytes of memory."""

    def __init__(self, segments: Iterable[Segment]) -> None:
        named = [(name, file) for file in segments if (name := layout.parse_segment_name(file.name)) is not None]
        self._segments = [file for _, file in sorted(named, key=lambda pair: pair[0])]
        self.metadata: Metadata | None = None
        self.hard_state: HardState | None = None
        self.snapshots: list[SnapshotRecord] = []
        self.damage: list[str] = []
        """Descriptions of the corrupt parts of the WAL that were skipped."""
        self.first_index = 1
        self._places = array("Q")
        """The location of each entry from `first_index` onwards, with the segment number and frame offset packed into
        one integer. Locations are stored with 1 added, so that 0 can mark a lost entry.
        """
        self._founding_changes = 0
        for number, segment in enumerate(self._segments):
            for offset, record in _records(segment, self.damage):
                self._take(number, offset, record)

    @property
    def last_index(self) -> int:
        """The index of the last readable entry, or `first_index - 1` if there is none."""
        return self.first_index + len(self._places) - 1

    @property
    def begins_the_history(self) -> bool:
        """Whether the WAL contains the cluster's complete history, starting with the first entry of a new cluster."""
        is_whole = bool(self._places) and self.first_index == 1 and not self.lost
        return is_whole and not layout.follows_a_restore(self._founding_changes, self.snapshots)

    @property
    def lost(self) -> list[LostEntries]:
        """The ranges of entries that are missing between readable entries."""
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
        """Return an iterator over the readable entries, starting at index `start`."""
        return self.some_entries(start, self.last_index)

    def some_entries(self, first: int, last: int) -> Iterator[LogEntry]:
        """Yield the readable entries from index `first` to `last` inclusive."""
        for position in self._places[max(0, first - self.first_index) : max(0, last + 1 - self.first_index)]:
            if position:
                segment, offset = (position - 1) >> _OFFSET_BITS, (position - 1) & ((1 << _OFFSET_BITS) - 1)
                record = record_at(self._segments[segment].data, offset)
                # The record was read successfully earlier, and the file is not being modified.
                assert record is not None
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
        """Add an entry. As in Raft, it replaces any existing entries with the same or a higher index. The entry is
        ignored if its index is below `first_index` or implausibly high.
        """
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
    """Yield (offset, record) for each intact record in `segment`, and describe the corrupt parts in `damage`.
    Unreadable bytes at the end of the segment are not reported.

    A record is intact if its checksum follows from the previous record's checksum. Checksum records are accepted
    without verification.
    """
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
    """Return the record in the frame at `offset` and the offset of the next frame, or None if there is no valid frame
    at `offset`.
    """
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
    """Find the offset of the first intact frame at or after `offset`.

    WAL checksums are cumulative. A frame is therefore considered intact if extending its checksum with the next
    record's data gives the next record's checksum.
    """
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
