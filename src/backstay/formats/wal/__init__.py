"""Reads etcd's write-ahead log and reports its damage, and writes such logs.

`layout` specifies the bytes; `reader` reads a log up to the first damage and reports what is wrong; `encoder` writes one.
For logs that are damaged or too large for memory, `stretches` finds the undamaged parts, and `damaged_log` every readable entry.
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
