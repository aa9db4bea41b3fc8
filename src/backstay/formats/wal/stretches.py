"""Splits a WAL into stretches: maximal ranges of consecutive entries with no corruption between them.

    entries 1 to 900 | corrupt record | entries 903 to 5000 | torn record
    first stretch                       second stretch

An intact WAL is a single stretch, unless the member has received a snapshot from the leader. Records are validated as
in `reader`, and reading resumes after corruption as in `damaged_log`. Entry data is not copied out of the segments, so
each entry uses 12 bytes of memory.

The corruption that follows a stretch may hide entries that overwrote its last entries, so only the entries up to the
stretch's `commit` index are final.
"""

import re
from array import array
from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import repeat

from backstay.errors import FormatError
from backstay.formats import raft
from backstay.formats.bbolt.layout import Buffer
from backstay.formats.crc32c import extend
from backstay.formats.protowire import varint
from backstay.formats.raft import EntryType, LogEntry
from backstay.formats.wal import layout
from backstay.formats.wal.damaged_log import next_start, record_at
from backstay.formats.wal.layout import Metadata, RecordType, Segment, SnapshotRecord, WalRecord
from backstay.formats.wal.reader import UnusableRecord, read_record, used_size, wrong_content

_OFFSET_BITS = 40
_OFFSET_MASK = (1 << _OFFSET_BITS) - 1
_SKIMMED_RECORDS = 128


class Stretch:
    """A range of consecutive, intact WAL entries. The location of each entry is stored as one integer (`place`), which
    combines the segment number and the offset in that segment.
    """

    def __init__(self, segments: Sequence[Buffer], first_index: int) -> None:
        self.first_index = first_index
        self.commit = 0
        """The highest commit index recorded within this range of WAL entries."""
        self.damage = ""
        """The problem that prevented further WAL entries from being read into this range. Empty if reading stopped at
        the end of the WAL or at a partially written final record.
        """
        self._segments = segments
        self._places, self._sizes = array("Q"), array("I")
        """The location and size of each entry's data."""
        self._term_starts: list[int] = []
        self._terms: list[int] = []
        self._kinds: dict[int, EntryType] = {}
        """The types of the configuration change entries, by index."""

    @property
    def last_index(self) -> int:
        return self.first_index + len(self._places) - 1

    @property
    def founding_changes(self) -> int:
        """The number of consecutive membership changes at the start of the WAL, counting from entry 1."""
        return next(count for count in range(len(self._kinds) + 1) if count + 1 not in self._kinds)

    def holds(self, index: int) -> bool:
        """Check whether this range contains the entry at `index`."""
        return self.first_index <= index <= self.last_index

    def term(self, index: int) -> int:
        """Return the Raft term of the entry at `index`."""
        return self._terms[bisect_right(self._term_starts, index) - 1]

    def entry(self, index: int) -> LogEntry:
        """Return the entry at `index`."""
        position = index - self.first_index
        data = self.read(self._places[position], self._sizes[position])
        return LogEntry(self.term(index), index, self._kinds.get(index, EntryType.NORMAL), data)

    def requests(self, indexes: range) -> Iterator[tuple[int, int, bytes]]:
        """Yield (index, location, request) for each of the given entries. The request is empty if the entry has none,
        as with a membership change.
        """
        segments, places, sizes, first, kinds = self._segments, self._places, self._sizes, self.first_index, self._kinds
        for index in indexes:
            place = places[index - first]
            start = place & _OFFSET_MASK
            yield (
                index,
                place,
                b"" if index in kinds else segments[place >> _OFFSET_BITS][start : start + sizes[index - first]],
            )

    def first_bytes(self, indexes: range) -> Iterator[bytes]:
        """Return the first byte of each given entry's data. If an entry has no data, the byte returned for it is meaningless."""
        return map(
            self.read, self._places[indexes.start - self.first_index : indexes.stop - self.first_index], repeat(1)
        )

    def read(self, place: int, size: int) -> bytes:
        """Read `size` bytes from the WAL at `place`, a packed segment number and offset."""
        start = place & _OFFSET_MASK
        return self._segments[place >> _OFFSET_BITS][start : start + size]

    def size(self, indexes: range) -> int:
        """Return the total data size of the given entries, in bytes."""
        return sum(self._sizes[indexes.start - self.first_index : indexes.stop - self.first_index])

    def _append(self, entry: LogEntry, place: int) -> None:
        if not self._terms or self._terms[-1] != entry.term:
            self._term_starts.append(entry.index)
            self._terms.append(entry.term)
        if entry.kind is not EntryType.NORMAL:
            self._kinds[entry.index] = entry.kind
        self._places.append(place)
        self._sizes.append(len(entry.data))

    def _cut(self, index: int) -> None:
        """Remove the entry at `index` and all later entries."""
        if index > self.last_index:
            return
        position, terms = max(0, index - self.first_index), bisect_right(self._term_starts, index - 1)
        del self._places[position:], self._sizes[position:], self._term_starts[terms:], self._terms[terms:]
        self._kinds = {earlier: kind for earlier, kind in self._kinds.items() if earlier < index}
        self.commit = min(self.commit, index - 1)


class Stretches:
    """The ranges of consecutive, intact entries in a WAL.

    The buffers in `segments` must stay open. `advance` is called with the size of each segment after it has been read.
    """

    def __init__(self, segments: Iterable[Segment], advance: Callable[[int], None] = lambda size: None) -> None:
        self.metadata: Metadata | None = None
        self.snapshots: list[SnapshotRecord] = []
        self.highest_index = 0
        """The highest entry index that the WAL is known to have reached, even if that entry is not readable."""
        self.is_torn = False
        """Whether the log ends with a record that a crash may have torn."""
        self._all: list[Stretch] = []
        self._open: Stretch | None = None
        """The range of entries to which the next entry will be appended."""
        self._checksum = self._state_term = 0
        named = [(name, file) for file in segments if (name := layout.parse_segment_name(file.name)) is not None]
        named.sort(key=lambda pair: pair[0])
        self._buffers = [file.data for _, file in named]
        for number, (name, file) in enumerate(named):
            if number and name.sequence != named[number - 1][0].sequence + 1:
                self._close(f"the file after {named[number - 1][0]} is missing")
                self._checksum = 0
            self._read_segment(number, file.name)
            advance(len(file.data))
        self._all = [stretch for stretch in self._all if stretch.holds(stretch.first_index)]
        self.highest_index = max([self.highest_index, *(stretch.last_index for stretch in self._all)])

    def __iter__(self) -> Iterator[Stretch]:
        """Iterate over the ranges in index order. The ranges do not overlap."""
        return iter(self._all)

    def _read_segment(self, number: int, name: str) -> None:
        data, offset = self._buffers[number], 0
        while True:
            while (skimmed := self._skim(number, offset)) > offset:
                offset = skimmed
            try:
                found = read_record(data, offset, self._checksum)
                if found is None:
                    if used_size(data, offset) == offset:
                        return
                    raise UnusableRecord("a record's length field is zero, but more data follows it", torn=True)
                try:
                    self._take(found[0], number, offset, found[1])
                except FormatError as error:
                    raise wrong_content(error) from None
            except UnusableRecord as unusable:
                following = next_start(data, offset + layout.FRAME_ALIGNMENT)
                is_last = following is None and number == len(self._buffers) - 1
                if is_last and (unusable.torn or _is_written_partly(data, offset)):
                    self.is_torn = True
                    return
                self._close(f"{name} is corrupt at offset {offset}: {unusable}")
                # Checksums are cumulative, so the first record after the corruption cannot be verified. Skip that
                # record, but use its stored checksum to verify the records that follow.
                found = record_at(data, following) if following is not None else None
                if found is None:
                    self._checksum = 0
                    return
            offset, self._checksum = found[1], found[0].checksum

    def _skim(self, number: int, offset: int) -> int:
        """Read a run of common WAL records quickly, starting at `offset`, and return the offset at which reading
        stopped.

        This fast path is several times faster than `_take`, but handles only hard states and consecutive request
        entries within one Raft term. It verifies only the last record's checksum. WAL checksums are cumulative, so that
        also verifies the earlier records.
        """
        stretch = self._open
        if stretch is None or not offset or stretch._terms[-1:] != [self._state_term]:
            return offset
        match, length_at = _usual_record(self._state_term).match, layout.LENGTH_FIELD.unpack_from
        data, base, checksum = self._buffers[number], number << _OFFSET_BITS, self._checksum
        position, index, stored, state = offset, stretch.last_index + 1, b"", b""
        places, sizes = list[int](), list[int]()
        for _ in range(_SKIMMED_RECORDS):
            if (found := match(data, position)) is None:
                break
            end, body = position + 8 + (length_at(data, position)[0] & 0xFFFFFFFF), found.end()
            if found.lastindex == 5 and body == end:
                stored, content = found[4], data[found.start(5) : end]
                state = content
            elif found[3] == varint(index) and body <= end:
                stored, content = found[1], data[found.start(2) : end]
                places.append(base | body)
                sizes.append(end - body)
                index += 1
            else:
                break
            position, checksum = end + 7 & -8, extend(checksum, content)
        if stored != varint(checksum) or position > len(data):
            return offset
        stretch._places.extend(places)
        stretch._sizes.extend(sizes)
        self._checksum = checksum
        if state:
            self._take_commit(raft.decode_hard_state(state).commit)
        return position

    def _take(self, record: WalRecord, number: int, offset: int, end: int) -> None:
        """Process the record between `offset` and `end` in segment `number`. Raises `FormatError` if it is invalid."""
        if record.kind == RecordType.ENTRY:
            entry = raft.decode_entry(record.data)
            self._take_entry(entry, number << _OFFSET_BITS | self._buffers[number].find(entry.data, offset, end))
        elif record.kind == RecordType.STATE:
            state = raft.decode_hard_state(record.data)
            if state.term < max(self._state_term, 1):
                raise FormatError(f"the term in the hard state decreases to {state.term}", offset=0)
            self._state_term = state.term
            self._take_commit(state.commit)
        elif record.kind == RecordType.SNAPSHOT:
            self._take_snapshot(layout.decode_snapshot(record.data))
        elif record.kind == RecordType.METADATA:
            metadata = layout.decode_metadata(record.data)
            if self.metadata not in (None, metadata):
                raise FormatError("the file belongs to a different member or cluster", offset=0)
            self.metadata = metadata
        elif record.kind != RecordType.CHECKSUM:
            raise FormatError(f"unknown record type {record.kind}", offset=0)

    def _take_entry(self, entry: LogEntry, place: int) -> None:
        if not entry.index or (entry.kind is not EntryType.NORMAL and not entry.data):
            raise FormatError(f"entry {entry.index} is invalid", offset=0)
        if (stretch := self._open) is not None:
            if entry.index > stretch.last_index + 1:
                self._close(f"expected entry {stretch.last_index + 1}, found entry {entry.index}")
            elif entry.index < stretch.first_index:
                self._open = None
            elif entry.index > stretch.first_index and stretch.term(entry.index - 1) > entry.term:
                raise FormatError(f"entry {entry.index} has a lower term than the previous entry", offset=0)
        for earlier in self._all:
            earlier._cut(entry.index)
        if self._open is None:
            self._open = Stretch(self._buffers, entry.index)
            self._all.append(self._open)
        self._open._append(entry, place)

    def _take_commit(self, commit: int) -> None:
        self.highest_index = max(self.highest_index, commit)
        # A commit index beyond the last entry refers to a snapshot from the leader. The snapshot may replace the
        # entries read so far, so do not treat them as committed.
        if self._open is not None and commit <= self._open.last_index:
            self._open.commit = max(self._open.commit, commit)

    def _take_snapshot(self, snapshot: SnapshotRecord) -> None:
        self.snapshots.append(snapshot)
        self.highest_index = max(self.highest_index, snapshot.index)
        stretch = self._open
        if stretch is None or snapshot.index < stretch.first_index:
            return
        if stretch.holds(snapshot.index) and stretch.term(snapshot.index) == snapshot.term:
            stretch.commit = max(stretch.commit, snapshot.index)
            return
        stretch._cut(min(stretch.commit + 1, snapshot.index))
        self._close(f"the member received the entries up to {snapshot.index} as a snapshot from the leader")

    def _close(self, damage: str) -> None:
        if self._open is not None:
            self._open.damage = damage
        self._open, self._state_term = None, 0


def _is_written_partly(data: Buffer, offset: int) -> bool:
    """Check whether the WAL frame at `offset` was only partly written, which is the case if the segment's trailing
    zeros begin inside the frame. A partial write can stop at any byte.
    """
    length, _ = layout.split_length_field(layout.LENGTH_FIELD.unpack_from(data, offset)[0])
    return used_size(data, offset) < offset + layout.LENGTH_FIELD.size + length


@lru_cache(maxsize=4)
def _usual_record(term: int) -> re.Pattern[bytes]:
    """Return a pattern that matches a hard state frame, or an entry frame up to the start of its request.

    For an entry, group 1 is the checksum, group 2 marks the start of the record's data and group 3 is the index. For a
    hard state, groups 4 and 5 are the checksum and the start of the data.
    """
    number, its_term = rb"[\x80-\xff]{0,9}[\x00-\x7f]", re.escape(varint(term))
    entry = rb"\x02\x10(%s)\x1a%s()(?:\x08\x00)?\x10%s\x18(%s)\x22%s" % (number, number, its_term, number, number)
    state = rb"\x03\x10(%s)\x1a[\x00-\x7f]()\x08%s(?:\x10%s)?\x18%s" % (number, its_term, number, number)
    return re.compile(rb".{8}\x08(?:%s|%s)" % (entry, state), re.DOTALL)
