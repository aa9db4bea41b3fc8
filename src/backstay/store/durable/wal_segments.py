"""Manages the segment files of an open WAL: the current segment and the next one, which is prepared in advance.

Segments are preallocated at full size so that an fsync does not have to update the file length. A background thread
prepares the next segment under a temporary name that etcd ignores. When the current segment is full, it is truncated to
the bytes used and the next segment is renamed to its final name.
"""

import contextlib
import os
import threading
from pathlib import Path

from backstay.formats.data_directory import FILE_MODE
from backstay.formats.wal import LogEnd, SegmentName
from backstay.formats.wal.layout import parse_segment_name
from backstay.store.durable.disk import LocalStoreDisk, StoreDisk
from backstay.store.durable.file_locks import DirectoryLocks

SPARE_NAME = "0.tmp"
"""The file name that etcd uses for a WAL segment that is being preallocated. Readers ignore this file."""


class Segments:
    """The segment files of a WAL. This object must only be used from the `LogWriter` thread."""

    def __init__(self, directory: Path, end: LogEnd, disk: StoreDisk, locks: DirectoryLocks, size: int) -> None:
        name = parse_segment_name(end.segment)
        # The file name is known to be valid, because this segment has already been read as part of the WAL.
        assert name is not None
        self._directory = directory
        self._disk = disk
        self._locks = locks
        self._size = size
        self._name = name
        self._spare: int | None = None
        self._preparing: threading.Thread | None = None
        self._descriptor = disk.open(self.path)
        try:
            disk.allocate(self._descriptor, size)
            disk.sync(self._descriptor)
        except BaseException:
            os.close(self._descriptor)
            raise

    @property
    def is_local(self) -> bool:  # used by: native/src/python/journal.rs
        """Whether the native extension can write to the files directly. In tests, it must use the test's `StoreDisk` instead."""
        return type(self._disk) is LocalStoreDisk

    @property
    def waits(self) -> bool:
        """Whether `sync` actually flushes data to disk (see `LocalStoreDisk`)."""
        return getattr(self._disk, "waits", True)

    @property
    def path(self) -> Path:
        """The path of the current WAL segment."""
        return self._directory / str(self._name)

    def write(self, data: bytes, offset: int) -> None:
        """Write `data` to the current WAL segment at `offset`."""
        self._disk.write_at(self._descriptor, data, offset)

    def sync(self) -> None:
        """Wait until all written data is on stable storage."""
        self._disk.sync_data(self._descriptor)

    def prepare(self) -> None:
        """Start preallocating the next segment in the background. If this fails, `cut` retries and raises any error."""

        def work() -> None:
            with contextlib.suppress(OSError):
                self._spare = self._make_spare()

        self._preparing = threading.Thread(target=work, name="next segment", daemon=True)
        self._preparing.start()

    def cut(self, head: bytes, first_index: int, used: int) -> None:
        """Truncate the current segment to `used` bytes and switch to a new segment that starts with `head`."""
        self._join()
        descriptor, self._spare = self._spare if self._spare is not None else self._make_spare(), None
        name = SegmentName(self._name.sequence + 1, first_index)
        spare, final = self._directory / SPARE_NAME, self._directory / str(name)
        try:
            self._disk.write_at(descriptor, head, 0)
            self._disk.sync(descriptor)
            # Truncate the old segment before publishing the new one, because only the last segment is allowed to end in
            # zeros.
            self._disk.truncate(self._descriptor, used)
            self._disk.sync(self._descriptor)
            self._disk.publish(spare, final)
            self._disk.sync_directory(self._directory)
        except BaseException:
            os.close(descriptor)
            raise
        self._locks.moved(spare, final)
        os.close(self._descriptor)
        self._descriptor, self._name = descriptor, name

    def close(self) -> None:
        """Close the segment files. The current segment remains locked by `DirectoryLocks`."""
        self._join()
        if self._spare is not None:
            os.close(self._spare)
            self._drop_spare()
        os.close(self._descriptor)

    def _join(self) -> None:
        if self._preparing is not None:
            self._preparing.join()
            self._preparing = None

    def _make_spare(self) -> int:
        spare = self._directory / SPARE_NAME
        spare.unlink(missing_ok=True)  # Remove any spare segment left behind by a killed process.
        descriptor = self._disk.create(spare, FILE_MODE)
        try:
            self._locks.take(spare)
            self._disk.allocate(descriptor, self._size)
            self._disk.sync(descriptor)
        except BaseException:
            os.close(descriptor)
            self._drop_spare()
            raise
        return descriptor

    def _drop_spare(self) -> None:
        """Delete the preallocated spare segment to free its disk space."""
        spare = self._directory / SPARE_NAME
        self._locks.release(spare)
        spare.unlink(missing_ok=True)
