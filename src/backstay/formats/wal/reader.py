"""Reads a WAL up to the first corrupt record and reports any problems as findings.

The caller opens the data directory and passes in the segments. Corruption does not raise an exception. The entries
before it are always returned; later entries are not, because their checksums also cover the corrupt data.

A crash can leave a torn record at the end of the last segment. That record was never acknowledged, and etcd truncates
it (etcd-files section 6.5). A crash cannot explain corruption anywhere else. In the last segment, a record is treated
as torn if any of the following applies:

* the segment ends inside the record or its length field;
* the record cannot be decoded or has a wrong checksum, and its bytes in some 512-byte sector are all zero;
* its length field is zero but data follows, which means that the end of the record was written but the start was not.

The checksum covers a record's data but not its type. A corrupt type is detected using Raft's invariants: the term never
decreases, either in the hard state or between entries, and a configuration change is never empty.

An entry replaces all earlier entries with the same or a higher index, because a new leader overwrites uncommitted
entries.
"""

from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import NamedTuple, NoReturn

from backstay.errors import FormatError
from backstay.errors.findings import Finding, FindingKind
from backstay.formats import raft
from backstay.formats.bbolt.layout import Buffer
from backstay.formats.crc32c import extend
from backstay.formats.raft import EntryType, HardState, LogEntry
from backstay.formats.wal import layout
from backstay.formats.wal.layout import Metadata, RecordType, Segment, SegmentName, SnapshotRecord, WalRecord
from backstay.text.values import hex_id
lazy from backstay.findings.etcd_files import (
    LOG_DAMAGED,
    LOG_ENDS_EARLY,
    LOG_GAP,
    LOG_METADATA_MISMATCH,
    LOG_METADATA_MISSING,
    LOG_SEGMENT_MISSING,
    LOG_SEGMENT_NAME,
    LOG_STATE_MISSING,
    LOG_TORN_TAIL,
)

_ZEROS = bytes(1 << 20)
_EARLIER_ENTRIES = 256


class Torn(NamedTuple):
    """The location of a torn record, which marks the end of the usable part of the WAL."""

    segment: str
    offset: int
    reason: str


class LogEnd(NamedTuple):
    """The position at which the next WAL record would be written, and the running checksum at that position."""

    segment: str
    offset: int
    checksum: int


@dataclass(slots=True)
class Log:
    """The result of reading a WAL, starting after the index `from_index`.

    * `entries`: the consecutive entries after `from_index`.
    * `earlier`: the last few consecutive entries at or before `from_index`, if any were read.
    * `last_index`, `last_term`: the index and term of the WAL's last entry, even if it is not in `entries`. Both are 0
      for an empty WAL.
    * `end`: the position at which the WAL ends, or None if there was nothing to read.
    """

    from_index: int
    metadata: Metadata | None = None
    entries: list[LogEntry] = field(default_factory=list)
    hard_state: HardState | None = None
    snapshots: list[SnapshotRecord] = field(default_factory=list)
    findings: list[Finding] = field(default_factory=list)
    torn: Torn | None = None
    end: LogEnd | None = None
    last_index: int = 0
    last_term: int = 0
    earlier: deque[LogEntry] = field(default_factory=lambda: deque(maxlen=_EARLIER_ENTRIES), compare=False)

    @property
    def usable_snapshots(self) -> list[SnapshotRecord]:
        """The snapshot records that etcd can start from, which are those at or below the commit index."""
        commit = self.hard_state.commit if self.hard_state else 0
        return [snapshot for snapshot in self.snapshots if snapshot.index <= commit]


class UnusableRecord(Exception):
    """Raised for an invalid record that makes the rest of a WAL segment unusable. `torn` is true if the record could be
    an incomplete write, which a crash can leave at the end of the last segment.
    """

    def __init__(self, reason: str, *, torn: bool) -> None:
        super().__init__(reason)
        self.torn = torn


class _Stop(Exception):
    """Raised to stop reading the WAL after a finding has been reported."""


def read_log(segments: Iterable[Segment], *, from_index: int = 0) -> Log:
    """Read the WAL entries after `from_index`, which is usually the database's `consistent_index`.

    The segments may be passed in any order. They may be memory-mapped, because the result does not keep references to
    them. Segments that end before `from_index` are skipped, so older snapshot records may be missing from the result.
    """
    reading = _Reading(from_index)
    try:
        chosen = reading.choose(segments)
        for position, (name, segment) in enumerate(chosen):
            if position and name.sequence != chosen[position - 1][0].sequence + 1:
                before = chosen[position - 1][0]
                reading.report_missing(
                    segment.name, f"the preceding .wal file is missing; the last file before the gap is {before}"
                )
                raise _Stop
            reading.read_segment(segment, is_last=position == len(chosen) - 1)
    except _Stop:
        return reading.log
    reading.conclude()
    return reading.log


class _Reading:
    """A reader that validates the segments of one WAL and accumulates the result in `log`."""

    def __init__(self, from_index: int) -> None:
        self.log = Log(from_index)
        self._base = from_index
        self._checksum = 0

    def report_missing(self, segment: str, evidence: str) -> None:
        """Report a missing WAL segment."""
        self.log.findings.append(LOG_SEGMENT_MISSING.at(segment, evidence))

    def choose(self, segments: Iterable[Segment]) -> list[tuple[SegmentName, Segment]]:
        """Return the segments to read in order, starting with the last one whose first index is at or below `from_index`."""
        named: list[tuple[SegmentName, Segment]] = []
        for segment in segments:
            name = layout.parse_segment_name(segment.name)
            if name is None:
                self.log.findings.append(
                    LOG_SEGMENT_NAME.at(
                        segment.name, "the name must consist of two 16-digit hexadecimal numbers separated by a hyphen"
                    )
                )
            else:
                named.append((name, segment))
        if not named:
            self.report_missing("log", "the directory does not contain any .wal files")
            raise _Stop
        named.sort(key=lambda pair: pair[0])
        covering = [position for position, (name, _) in enumerate(named) if name.first_index <= self._base]
        if not covering:
            first = named[0][0]
            self.report_missing(
                named[0][1].name, f"the WAL begins at entry {first.first_index}, but entry {self._base + 1} is required"
            )
            self._base = first.first_index - 1
        chosen = named[covering[-1] if covering else 0 :]
        self.log.last_index = max(0, chosen[0][0].first_index - 1)
        return chosen

    def read_segment(self, segment: Segment, *, is_last: bool) -> None:
        """Read all records in `segment`. Raises `_Stop` if the segment is corrupt, except for a torn record at the end
        of the last segment.
        """
        data = segment.data
        offset = 0
        try:
            while (found := read_record(data, offset, self._checksum)) is not None:
                record, end = found
                try:
                    self._take(segment.name, offset, record)
                except FormatError as error:
                    raise wrong_content(error) from None
                offset, self._checksum = end, record.checksum
            if is_last and used_size(data, offset) > offset:
                raise UnusableRecord("a record's length field is zero, but more data follows it", torn=True)
        except UnusableRecord as unusable:
            self.log.end = LogEnd(segment.name, offset, self._checksum)
            if is_last and unusable.torn:
                self.log.torn = Torn(segment.name, offset, str(unusable))
                rest = used_size(data, offset) - offset
                evidence = f"{unusable}; ignoring {rest} bytes starting at offset {offset}"
                self.log.findings.append(LOG_TORN_TAIL.at(segment.name, evidence, offset=offset))
                return
            self.log.findings.append(LOG_DAMAGED.at(segment.name, f"{unusable} (offset {offset})", offset=offset))
            raise _Stop from None
        self.log.end = LogEnd(segment.name, offset, self._checksum)

    def conclude(self) -> None:
        """Run the checks that require the whole WAL to have been read successfully."""
        log, where = self.log, self.log.end.segment if self.log.end else "log"
        if log.metadata is None:
            log.findings.append(
                LOG_METADATA_MISSING.at(where, "the WAL does not contain a record with the member and cluster IDs")
            )
        if log.hard_state is None:
            log.findings.append(LOG_STATE_MISSING.at(where, "the WAL does not record which entries were committed"))
        # A snapshot from the leader replaces the entries up to its index.
        last_index = max([log.last_index, *(snapshot.index for snapshot in log.snapshots)])
        if log.hard_state is not None and log.hard_state.commit > last_index:
            evidence = f"entries up to {log.hard_state.commit} were committed, but the WAL ends at entry {last_index}"
            log.findings.append(LOG_ENDS_EARLY.at(where, evidence))
        elif log.from_index > last_index:
            evidence = f"the database contains entries up to {log.from_index}, but the WAL ends at entry {last_index}"
            log.findings.append(LOG_ENDS_EARLY.at(where, evidence))

    def _take(self, segment: str, offset: int, record: WalRecord) -> None:
        """Process a record whose checksum is valid. Raises `FormatError` or `_Stop` if it is invalid or conflicts with
        earlier records.
        """
        log = self.log
        if record.kind == RecordType.ENTRY:
            self._take_entry(segment, offset, raft.decode_entry(record.data))
        elif record.kind == RecordType.STATE:
            state = raft.decode_hard_state(record.data)
            if log.hard_state is not None and state.term < log.hard_state.term:
                raise FormatError(
                    f"the term in the hard state decreases from {log.hard_state.term} to {state.term}", offset=0
                )
            log.hard_state = state
        elif record.kind == RecordType.SNAPSHOT:
            snapshot = layout.decode_snapshot(record.data)
            log.snapshots.append(snapshot)
            if any(entry.index == snapshot.index and entry.term != snapshot.term for entry in log.earlier):
                log.earlier.clear()  # A snapshot from the leader has replaced these entries.
        elif record.kind == RecordType.METADATA:
            metadata = layout.decode_metadata(record.data)
            if log.metadata not in (None, metadata):
                evidence = f"the preceding .wal files belong to {_owner(log.metadata)}, but this one belongs to {_owner(metadata)}"
                self._stop(LOG_METADATA_MISMATCH, segment, offset, evidence)
            log.metadata = metadata
        elif record.kind != RecordType.CHECKSUM:
            raise FormatError(f"unknown record type {record.kind}", offset=0)

    def _take_entry(self, segment: str, offset: int, entry: LogEntry) -> None:
        log = self.log
        if entry.kind is not EntryType.NORMAL and not entry.data:
            raise FormatError(f"entry {entry.index} is an empty configuration change", offset=0)
        position = entry.index - self._base - 1
        if position < 0:
            log.last_index, log.last_term = entry.index, entry.term
            log.entries.clear()
            while log.earlier and log.earlier[-1].index != entry.index - 1:
                log.earlier.pop()
            log.earlier.append(entry)
            return
        if position > len(log.entries):
            expected = self._base + len(log.entries) + 1
            self._stop(LOG_GAP, segment, offset, f"expected entry {expected}, found entry {entry.index}")
        if position and log.entries[position - 1].term > entry.term:
            before = log.entries[position - 1].term
            raise FormatError(
                f"entry {entry.index} has term {entry.term}, but the previous entry has term {before}", offset=0
            )
        log.last_index, log.last_term = entry.index, entry.term
        del log.entries[position:]
        log.entries.append(entry)

    def _stop(self, kind: FindingKind, segment: str, offset: int, evidence: str) -> NoReturn:
        self.log.findings.append(kind.at(segment, evidence, offset=offset))
        self.log.end = LogEnd(segment, offset, self._checksum)
        raise _Stop


def read_record(data: Buffer, offset: int, checksum: int) -> tuple[WalRecord, int] | None:
    """Return the record at `offset` and the next offset, or None at the end of the segment. Raises `UnusableRecord` if
    it is corrupt.

    `checksum` is the running checksum before the record, or 0 if no record has been read yet.
    """
    frame = _next_frame(data, offset)
    if frame is None:
        return None
    length, padded = frame
    start = offset + layout.LENGTH_FIELD.size
    try:
        record = layout.decode_record(padded[:length])
    except FormatError as error:
        torn = layout.misses_a_sector(padded, start)
        raise UnusableRecord(f"the record cannot be decoded: {error.what}", torn=torn) from None
    if record.kind == RecordType.CHECKSUM:
        if checksum not in (0, record.checksum):
            raise UnusableRecord(_mismatch("the checksum record contains", record.checksum, checksum), torn=False)
    elif offset == 0:
        raise UnusableRecord(
            f"the segment begins with a record of type {record.kind} instead of a checksum record", torn=False
        )
    elif (computed := extend(checksum, record.data)) != record.checksum:
        torn = layout.misses_a_sector(padded, start)
        raise UnusableRecord(_mismatch("the stored checksum is", record.checksum, computed), torn=torn)
    return record, start + len(padded)


def wrong_content(error: FormatError) -> UnusableRecord:
    """Build the error for a WAL record that has a valid checksum but invalid content."""
    return UnusableRecord(f"the checksum matches, but the content is invalid: {error.what}", torn=False)


def _next_frame(data: Buffer, offset: int) -> tuple[int, bytes] | None:
    """Return the record length and the padded record bytes of the frame at `offset`, or None at the end of the segment."""
    available = len(data) - offset - layout.LENGTH_FIELD.size
    if available < 0:
        if offset == len(data):
            return None
        raise UnusableRecord("the file ends in the middle of a length field", torn=True)
    (value,) = layout.LENGTH_FIELD.unpack_from(data, offset)
    if value == 0:
        return None
    length, pad = layout.split_length_field(value)
    if length + pad > available:
        raise UnusableRecord(f"a record of {length} bytes extends beyond the end of the file", torn=True)
    start = offset + layout.LENGTH_FIELD.size
    padded = data[start : start + length + pad]
    if len(padded) % layout.FRAME_ALIGNMENT:
        torn = layout.misses_a_sector(padded, start)
        raise UnusableRecord(f"a record of {length} bytes has invalid padding ({pad} bytes)", torn=torn)
    return length, padded


def used_size(data: Buffer, start: int) -> int:
    """Return the size of `data` excluding trailing zeros, but at least `start`. Scans backwards in blocks because there
    can be 64 MB of zeros.
    """
    end = data.written if isinstance(data, layout.SparseCopy) else len(data)
    while end > start:
        block = data[max(start, end - len(_ZEROS)) : end]
        if block != _ZEROS[: len(block)]:
            return end - len(block) + len(block.rstrip(b"\0"))
        end -= len(block)
    return start


def _mismatch(what: str, stored: int, computed: int) -> str:
    return f"{what} {stored:08x}, but the computed checksum is {computed:08x}"


def _owner(metadata: Metadata | None) -> str:
    return (
        f"member {hex_id(metadata.node_id)} of cluster {hex_id(metadata.cluster_id)}"
        if metadata
        else "an unknown member"
    )


# --- findings ---
