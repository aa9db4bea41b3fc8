"""Finds the stretches of a log: its longest sequences of consecutive entries without damage between them.

    entries 1 to 900 | damaged record | entries 903 to 5000 | torn record
    first stretch                       second stretch

An undamaged log is one stretch, unless the member has received a snapshot from its leader. The records are checked by the rules of
`reader`, and reading continues after damage as in `damaged_log`. Entries stay in the segments: each takes 12 bytes of memory.

The damage after a stretch may hide entries that replaced its last ones. Only the entries up to its own `commit` are final.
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
    """Consecutive entries. A place is a position in the log's segments, as one number."""

    def __init__(self, segments: Sequence[Buffer], first_index: int) -> None:
        self.first_index = first_index
        self.commit = 0
        """The highest commit index that was stored among these entries."""
        self.damage = ""
        """What ends the stretch; empty if it is the end of the log, or a torn record there."""
        self._segments = segments
        self._places, self._sizes = array("Q"), array("I")
        """Of the data of each entry."""
        self._term_starts: list[int] = []
        self._terms: list[int] = []
        self._kinds: dict[int, EntryType] = {}
        """The entries that are not normal."""

    @property
    def last_index(self) -> int:
        """The index of the last entry."""
        return self.first_index + len(self._places) - 1

    @property
    def founding_changes(self) -> int:
        """How many changes of members there are from entry 1 on, before any other entry."""
        return next(count for count in range(len(self._kinds) + 1) if count + 1 not in self._kinds)

    def holds(self, index: int) -> bool:
        """Whether the entry `index` belongs to this stretch."""
        return self.first_index <= index <= self.last_index

    def term(self, index: int) -> int:
        """The term of an entry."""
        return self._terms[bisect_right(self._term_starts, index) - 1]

    def entry(self, index: int) -> LogEntry:
        """One entry."""
        position = index - self.first_index
        data = self.read(self._places[position], self._sizes[position])
        return LogEntry(self.term(index), index, self._kinds.get(index, EntryType.NORMAL), data)

    def requests(self, indexes: range) -> Iterator[tuple[int, int, bytes]]:
        """(index, place, request) of some entries. The request is empty if an entry has none, as a change of members."""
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
        """The first byte of the data of some entries. An entry without data gives any byte."""
        return map(
            self.read, self._places[indexes.start - self.first_index : indexes.stop - self.first_index], repeat(1)
        )

    def read(self, place: int, size: int) -> bytes:
        """The bytes at a place."""
        start = place & _OFFSET_MASK
        return self._segments[place >> _OFFSET_BITS][start : start + size]

    def size(self, indexes: range) -> int:
        """The bytes of the data of some entries."""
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
        """Remove the entries from `index` on."""
        if index > self.last_index:
            return
        position, terms = max(0, index - self.first_index), bisect_right(self._term_starts, index - 1)
        del self._places[position:], self._sizes[position:], self._term_starts[terms:], self._terms[terms:]
        self._kinds = {earlier: kind for earlier, kind in self._kinds.items() if earlier < index}
        self.commit = min(self.commit, index - 1)


class Stretches:
    """The stretches of the log in `segments`, whose buffers must stay open. `advance` gets the size of each finished segment."""

    def __init__(self, segments: Iterable[Segment], advance: Callable[[int], None] = lambda size: None) -> None:
        self.metadata: Metadata | None = None
        self.snapshots: list[SnapshotRecord] = []
        self.highest_index = 0
        """The log, as it was written, reached at least this entry."""
        self.is_torn = False
        """Whether the log ends with a record that a crash may have torn."""
        self._all: list[Stretch] = []
        self._open: Stretch | None = None
        """The stretch that the next entry continues."""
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
        """The stretches, in the order of their entries. They do not overlap."""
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
                # Only the checksum of the following record is certain, not its content.
                found = record_at(data, following) if following is not None else None
                if found is None:
                    self._checksum = 0
                    return
            offset, self._checksum = found[1], found[0].checksum

    def _skim(self, number: int, offset: int) -> int:
        """Take some usual records from `offset` on, several times as fast as `_take`. Returns the offset after them.

        Usual are the next entry if it has a request, and a hard state; both in the term of the entry before them. Only the checksum
        of the last record is compared, because it covers the data of the others.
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
        """Add the record that is at `offset` to `end` of a segment. Raises `FormatError`."""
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
        # A commit index beyond the entries belongs to a snapshot from the leader, which may replace them.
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
    """Whether the segment has only zeros from somewhere inside the frame at `offset` on. A short write may end at any byte."""
    length, _ = layout.split_length_field(layout.LENGTH_FIELD.unpack_from(data, offset)[0])
    return used_size(data, offset) < offset + layout.LENGTH_FIELD.size + length


@lru_cache(maxsize=4)
def _usual_record(term: int) -> re.Pattern[bytes]:
    """Matches the frame of an entry up to its request, or the frame of a hard state.

    The groups of an entry are 1 checksum, 2 the start of the record's data, and 3 index; those of a hard state 4 and 5.
    """
    number, its_term = rb"[\x80-\xff]{0,9}[\x00-\x7f]", re.escape(varint(term))
    entry = rb"\x02\x10(%s)\x1a%s()(?:\x08\x00)?\x10%s\x18(%s)\x22%s" % (number, number, its_term, number, number)
    state = rb"\x03\x10(%s)\x1a[\x00-\x7f]()\x08%s(?:\x10%s)?\x18%s" % (number, its_term, number, number)
    return re.compile(rb".{8}\x08(?:%s|%s)" % (entry, state), re.DOTALL)
