"""Writes a log: records as frames, with exactly the bytes that etcd up to 3.6 writes.

The caller writes the frames one after the other into a segment; no preallocation is needed (etcd-files section 11). A new log
begins with crc(), metadata(), snapshot(SnapshotRecord(0, 0)); every later segment begins with crc(), metadata() and the
latest state(). No release since 3.4 becomes ready if its log has no state record.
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
    """Turns values into frames, and keeps the running checksum of the whole log.

    `checksum` is 0 for a new log, else the checksum at the end of the existing one (`Log.end.checksum`).
    """

    def __init__(self, checksum: int = 0) -> None:
        self.checksum = checksum

    def crc(self) -> bytes:
        """The checksum record, with which every segment begins."""
        return self._frame(RecordType.CHECKSUM, b"")

    def metadata(self, node_id: MemberId, cluster_id: ClusterId) -> bytes:
        """The record with the ids of the log's member and cluster."""
        return self._frame(RecordType.METADATA, encode_metadata(Metadata(node_id, cluster_id)))

    def entry(self, entry: LogEntry) -> bytes:
        """One entry."""
        return self._frame(RecordType.ENTRY, raft.encode_entry(entry))

    def state(self, hard_state: HardState) -> bytes:
        """A record with a new hard state."""
        return self._frame(RecordType.STATE, raft.encode_hard_state(hard_state))

    def snapshot(self, snapshot: SnapshotRecord) -> bytes:
        """A record about a raft snapshot."""
        return self._frame(RecordType.SNAPSHOT, encode_snapshot(snapshot))

    def _frame(self, kind: RecordType, data: bytes) -> bytes:
        self.checksum = extend(self.checksum, data)
        return encode_frame(WalRecord(kind, self.checksum, data))
