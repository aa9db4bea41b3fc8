"""Writes large files with frequent small fsyncs, because one large fsync would delay WAL fsyncs on the same disk."""

from backstay.durable import Buffers
from backstay.store.durable.disk import StoreDisk

_SYNC_EVERY_BYTES = 1 << 20


class PacedWriter:
    """Writes sequentially to an open file starting at `offset`, and syncs after about every 1 MiB."""

    def __init__(self, disk: StoreDisk, descriptor: int, offset: int) -> None:
        self._disk = disk
        self._descriptor = descriptor
        self._offset = offset
        self._synced = offset

    def write(self, buffers: Buffers) -> None:
        """Append `buffers` to the file, and sync if enough unsynced data has accumulated."""
        data = b"".join(buffers)
        self._disk.write_at(self._descriptor, data, self._offset)
        self._offset += len(data)
        if self._offset - self._synced >= _SYNC_EVERY_BYTES:
            self._synced = self._offset
            self._disk.sync_data(self._descriptor)
