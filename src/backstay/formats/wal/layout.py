"""The binary format of etcd's write-ahead log (etcd-files sections 6.1 to 6.4).

A WAL consists of segments named `SEQUENCE-INDEX.wal` (16 hex digits each). Sequence numbers are consecutive, and INDEX
is the index of the first entry that the segment may contain. Segments are preallocated, so the last one usually ends in
zeros. A segment consists of frames, each a multiple of 8 bytes long:

    0   8   length field, little-endian: the low 56 bits are the record's length n; when n is not a multiple of 8 the
            top byte is 0x80 | count of pad bytes. A length field of 0 is the end of the segment
    8   n   record
            pad bytes, 0

    Record     1 type    2 checksum    3 data (absent in checksum records)
    1 metadata     Metadata { 1 node ID    2 cluster ID }, identical in all segments of a WAL
    2 entry        raftpb.Entry (formats.raft)
    3 state        raftpb.HardState (formats.raft), the last one applies
    4 checksum     no data: seeds the running checksum, first record of every segment
    5 snapshot     Snapshot { 1 index    2 term    3 ConfState (3.5 and newer) }

A record's checksum is a running CRC-32C over the data of all records up to and including that record, across segments.
A checksum record repeats the final value of the previous segment so that a reader can start at any segment.

    04 00 00 00 00 00 00 84  08 04 10 00 00 00 00 00                             checksum record, n 4, pad 4
    0e 00 00 00 00 00 00 82  08 05 10 94 bb c7 ed 0e 1a 04 08 00 10 00 00 00     snapshot {0, 0}, n 14, pad 2
"""

import mmap
import re
import struct
from collections.abc import Iterable
from enum import IntEnum
from typing import NamedTuple

from backstay.formats import protowire, raft
from backstay.formats.bbolt.layout import Buffer
from backstay.formats.membership import ConfState
from backstay.formats.protowire import BYTES, VARINT
from backstay.text.values import ClusterId, MemberId

SEGMENT_SIZE = 64_000_000
"""The size to which etcd preallocates WAL segments. The last write may exceed it, so closed segments are slightly larger."""

LENGTH_FIELD = struct.Struct("<Q")
FRAME_ALIGNMENT = 8
SECTOR_SIZE = 512
"""The disk sector size. Disks write whole sectors, so a torn record is normally missing at least one sector."""

_LENGTH_MASK = (1 << 56) - 1
_PAD_FLAG = 0x80
_NAME = re.compile(r"([0-9a-f]{16})-([0-9a-f]{16})\.wal", re.ASCII)


class RecordType(IntEnum):
    """The type of a WAL record."""

    METADATA = 1
    ENTRY = 2
    STATE = 3
    CHECKSUM = 4
    SNAPSHOT = 5


class SparseCopy(mmap.mmap):
    """An in-memory copy of a WAL segment. Everything after the first `written` bytes is zero, so readers can skip those pages."""

    written = 0


class Segment(NamedTuple):
    """A WAL segment file: its base name and contents."""

    name: str
    data: Buffer


class SegmentName(NamedTuple):
    """The sequence number and first entry index encoded in a WAL segment's file name."""

    sequence: int
    first_index: int

    def __str__(self) -> str:
        return f"{self.sequence:016x}-{self.first_index:016x}.wal"


class Metadata(NamedTuple):
    """The IDs of the member and cluster to which a WAL belongs."""

    node_id: MemberId
    cluster_id: ClusterId


class SnapshotRecord(NamedTuple):
    """The WAL record for a Raft snapshot. A new WAL starts with one for index 0. `conf_state` is None in records
    written by etcd 3.4.
    """

    index: int  # type: ignore[assignment]  # hides tuple.index(), which is not used
    term: int
    conf_state: ConfState | None = None


class WalRecord(NamedTuple):
    """A raw WAL record. `kind` is a `RecordType` or an unknown value."""

    kind: int
    checksum: int
    data: bytes


def parse_segment_name(name: str) -> SegmentName | None:
    """Parse the file name of a WAL segment. Return None if `name` does not match the pattern."""
    found = _NAME.fullmatch(name)
    return SegmentName(int(found[1], 16), int(found[2], 16)) if found else None


def encode_frame(record: WalRecord) -> bytes:
    """Encode `record` as a WAL frame, including the length field and padding."""
    body = protowire.int_field(1, record.kind) + protowire.int_field(2, record.checksum)
    body += protowire.optional_bytes(3, record.data)
    pad = -len(body) % FRAME_ALIGNMENT
    top = _PAD_FLAG | pad if pad else 0
    return LENGTH_FIELD.pack(top << 56 | len(body)) + body + bytes(pad)


def split_length_field(value: int) -> tuple[int, int]:
    """Split a frame's length field into the record length and the number of padding bytes."""
    top = value >> 56
    return value & _LENGTH_MASK, top & 7 if top & _PAD_FLAG else 0


def decode_record(body: bytes) -> WalRecord:
    """Decode the record in a WAL frame. Raises `FormatError` if it is malformed."""
    # Fast path for the form in which every etcd release writes records with data. This function accounts for half the
    # time spent reading a WAL.
    usual = _USUAL_RECORD.match(body)
    if usual is not None and usual.end() + protowire.whole_varint(usual[3]) == len(body):
        return WalRecord(usual[1][0], protowire.whole_varint(usual[2]), body[usual.end() :])
    kind, checksum, data = 0, 0, b""
    for number, value in raft.fields(body, _RECORD_FIELDS, "WAL record"):
        if isinstance(value, bytes):
            data = value
        elif number == 1:
            kind = value
        else:
            checksum = value
    return WalRecord(kind, checksum, data)


def encode_metadata(metadata: Metadata) -> bytes:
    """Encode the payload of a WAL metadata record."""
    return protowire.int_field(1, metadata.node_id) + protowire.int_field(2, metadata.cluster_id)


def decode_metadata(data: bytes) -> Metadata:
    """Decode the payload of a WAL metadata record. Raises `FormatError` if it is malformed."""
    numbers = [0, 0, 0]
    for number, value in raft.fields(data, _METADATA_FIELDS, "WAL metadata"):
        assert isinstance(value, int)
        numbers[number] = value
    return Metadata(MemberId(numbers[1]), ClusterId(numbers[2]))


def encode_snapshot(snapshot: SnapshotRecord) -> bytes:
    """Encode the payload of a WAL snapshot record."""
    encoded = protowire.int_field(1, snapshot.index) + protowire.int_field(2, snapshot.term)
    if snapshot.conf_state is not None:
        encoded += protowire.bytes_field(3, raft.encode_conf_state(snapshot.conf_state))
    return encoded


def decode_snapshot(data: bytes) -> SnapshotRecord:
    """Decode the payload of a WAL snapshot record. Raises `FormatError` if it is malformed."""
    numbers, conf_state = [0, 0, 0], None
    for number, value in raft.fields(data, _SNAPSHOT_FIELDS, "snapshot record"):
        if isinstance(value, bytes):
            conf_state = raft.decode_conf_state(value)
        else:
            numbers[number] = value
    return SnapshotRecord(numbers[1], numbers[2], conf_state)


def follows_a_restore(founding_changes: int, snapshots: Iterable[SnapshotRecord]) -> bool:
    """Check whether a WAL that starts at entry 1 was created by a restore. Such a WAL looks complete but does not
    contain the restored keys.

    A new WAL starts with entries that add the initial members, and `founding_changes` is their number. A restore can be
    recognised by the snapshot record that it writes directly after them.
    """
    return any(0 < snapshot.index <= founding_changes for snapshot in snapshots)


def misses_a_sector(frame_body: bytes, offset: int) -> bool:
    """Check whether a corrupt record looks like a torn write. If a crash prevented a disk sector from being written,
    all of the record's bytes in that sector are zero.

    `frame_body` is the record with its padding, and `offset` is its position in the file.
    """
    start = 0
    while start < len(frame_body):
        end = start + SECTOR_SIZE - (offset + start) % SECTOR_SIZE
        if not frame_body[start:end].strip(b"\0"):
            return True
        start = end
    return False


_USUAL_RECORD = re.compile(
    rb"\x08([\x00-\x7f])\x10([\x80-\xff]{0,8}[\x00-\x7f])\x1a([\x80-\xff]{0,8}[\x00-\x7f])", re.DOTALL
)
"""Matches the start of a WAL record that has data, capturing the type, the checksum and the length of the data that follows."""
_RECORD_FIELDS = {1: VARINT, 2: VARINT, 3: BYTES}
_METADATA_FIELDS = {1: VARINT, 2: VARINT}
_SNAPSHOT_FIELDS = {1: VARINT, 2: VARINT, 3: BYTES}
