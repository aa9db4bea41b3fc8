"""The files of a log that is being written: the segment in use, and the next one, which is prepared in advance.

A segment is allocated at its full size, so a sync need not update the file's length. A separate thread prepares the next
segment under a temporary name that etcd ignores. When a segment is full, it is truncated to the bytes used, and the next segment
gets its final name.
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
"""etcd's name for a segment that is being prepared. Every reader ignores it."""


class Segments:
    """The segments of one log. Only the thread of its `LogWriter` may use this object."""

    def __init__(self, directory: Path, end: LogEnd, disk: StoreDisk, locks: DirectoryLocks, size: int) -> None:
        name = parse_segment_name(end.segment)
        assert name is not None  # the log was read from it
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
        """Whether the extension may write to the files directly. In tests, it must call the test's `StoreDisk` instead."""
        return type(self._disk) is LocalStoreDisk

    @property
    def waits(self) -> bool:
        """Whether `sync` waits for the disk (see `LocalStoreDisk`)."""
        return getattr(self._disk, "waits", True)

    @property
    def path(self) -> Path:
        """The segment in use."""
        return self._directory / str(self._name)

    def write(self, data: bytes, offset: int) -> None:
        """Write to the segment in use."""
        self._disk.write_at(self._descriptor, data, offset)

    def sync(self) -> None:
        """Wait until everything written is on stable storage."""
        self._disk.sync_data(self._descriptor)

    def prepare(self) -> None:
        """Start to prepare the next segment. If that fails, `cut` tries again and raises the error."""

        def work() -> None:
            with contextlib.suppress(OSError):
                self._spare = self._make_spare()

        self._preparing = threading.Thread(target=work, name="next segment", daemon=True)
        self._preparing.start()

    def cut(self, head: bytes, first_index: int, used: int) -> None:
        """Truncate the segment in use to `used` bytes, and continue in a new segment that begins with `head`."""
        self._join()
        descriptor, self._spare = self._spare if self._spare is not None else self._make_spare(), None
        name = SegmentName(self._name.sequence + 1, first_index)
        spare, final = self._directory / SPARE_NAME, self._directory / str(name)
        try:
            self._disk.write_at(descriptor, head, 0)
            self._disk.sync(descriptor)
            # Do this before the new segment appears: only the last segment may end in zeros.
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
        """Close the files. The segment in use stays locked by `DirectoryLocks`."""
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
        spare.unlink(missing_ok=True)  # a process that was killed may have left one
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
        """Delete the prepared segment, which frees its space on a full disk."""
        spare = self._directory / SPARE_NAME
        self._locks.release(spare)
        spare.unlink(missing_ok=True)
