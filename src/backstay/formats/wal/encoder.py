"""Encodes WAL records as frames, byte for byte as etcd 3.6 and earlier write them.

The caller appends the frames to a segment, which does not need to be preallocated (etcd-files section 11). A new WAL
starts with `crc()`, `metadata()` and `snapshot(SnapshotRecord(0, 0))`. Each later segment starts with `crc()`,
`metadata()` and the latest `state()`. etcd 3.4 and later never become ready if the WAL has no state record.
"""

from backstay.formats import raft
from backstay.formats.crc32c import extend
from backstay.formats.raft import HardState, LogEntry
from backstay.formats.wal.layout import (
    Metadata,
    RecordType,
    SnapshotRecord,
    WalRecord,
    encode_frame,
    encode_metadata,
    encode_snapshot,
)
from backstay.text.values import ClusterId, MemberId


class LogEncoder:
    """An encoder for WAL frames that tracks the running checksum.

    `checksum` is 0 for a new WAL. To append to an existing WAL, pass its final checksum (`Log.end.checksum`).
    """

    def __init__(self, checksum: int = 0) -> None:
        self.checksum = checksum

    def crc(self) -> bytes:
        """Encode the checksum record that starts every segment."""
        return self._frame(RecordType.CHECKSUM, b"")

    def metadata(self, node_id: MemberId, cluster_id: ClusterId) -> bytes:
        """Encode the metadata record, which contains the member and cluster IDs."""
        return self._frame(RecordType.METADATA, encode_metadata(Metadata(node_id, cluster_id)))

    def entry(self, entry: LogEntry) -> bytes:
        """Encode a Raft log entry as a WAL record."""
        return self._frame(RecordType.ENTRY, raft.encode_entry(entry))

    def state(self, hard_state: HardState) -> bytes:
        """Encode a Raft hard state as a WAL record."""
        return self._frame(RecordType.STATE, raft.encode_hard_state(hard_state))

    def snapshot(self, snapshot: SnapshotRecord) -> bytes:
        """Encode the WAL record for a Raft snapshot."""
        return self._frame(RecordType.SNAPSHOT, encode_snapshot(snapshot))

    def _frame(self, kind: RecordType, data: bytes) -> bytes:
        self.checksum = extend(self.checksum, data)
        return encode_frame(WalRecord(kind, self.checksum, data))
