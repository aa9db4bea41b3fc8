"""Reads, validates and writes etcd's write-ahead log (WAL).

`layout` defines the binary format, `reader` reads a WAL up to the first corrupt record and reports problems, and
`encoder` writes a WAL. For a WAL that is corrupt or too large for memory, `stretches` finds the intact ranges and
`damaged_log` finds every readable entry.
"""

from backstay.formats.wal.encoder import LogEncoder
from backstay.formats.wal.layout import (
    SEGMENT_SIZE,
    Metadata,
    Segment,
    SegmentName,
    SnapshotRecord,
    follows_a_restore,
    parse_segment_name,
)
from backstay.formats.wal.reader import Log, LogEnd, read_log

__all__ = [
    "SEGMENT_SIZE",
    "Log",
    "LogEncoder",
    "LogEnd",
    "Metadata",
    "Segment",
    "SegmentName",
    "SnapshotRecord",
    "follows_a_restore",
    "parse_segment_name",
    "read_log",
]
