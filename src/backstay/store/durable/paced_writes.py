"""Writes a large file in small steps with a sync after each. One large sync would delay the syncs of the log on the same disk."""

from backstay.durable import Buffers
from backstay.store.durable.disk import StoreDisk

_SYNC_EVERY_BYTES = 1 << 20


class PacedWriter:
    """Writes to an open file, starting at `offset`."""

    def __init__(self, disk: StoreDisk, descriptor: int, offset: int) -> None:
        self._disk = disk
        self._descriptor = descriptor
        self._offset = offset
        self._synced = offset

    def write(self, buffers: Buffers) -> None:
        """Append `buffers`."""
        data = b"".join(buffers)
        self._disk.write_at(self._descriptor, data, self._offset)
        self._offset += len(data)
        if self._offset - self._synced >= _SYNC_EVERY_BYTES:
            self._synced = self._offset
            self._disk.sync_data(self._descriptor)
