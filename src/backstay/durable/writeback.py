"""Flush a large file to disk while it is being written, so that the final fsync is fast."""

from concurrent.futures import Future, ThreadPoolExecutor

from backstay.durable.atomic_write import DurableFile
from backstay.durable.disk import Buffers

_FLUSH_BYTES = 64 << 20


class Flushing:
    """A context manager that flushes a file every 64 MiB on a background thread, and can write to it on a second
    thread.

    On exit, it waits for both threads and raises their errors. Scratch files are not flushed periodically, because they
    do not need to survive a power failure.
    """

    def __init__(self, file: DurableFile, *, is_scratch: bool = False) -> None:
        self._file, self._is_scratch = file, is_scratch
        self._flusher = ThreadPoolExecutor(1, thread_name_prefix="backstay-flush")
        self._writer = ThreadPoolExecutor(1, thread_name_prefix="backstay-write")
        self._flushes: list[Future[None]] = []
        self._writing: Future[None] | None = None
        self._waiting = 0

    def __enter__(self) -> Flushing:
        return self

    def __exit__(self, kind: object, problem: object, trace: object) -> None:
        for thread in (self._writer, self._flusher):
            thread.shutdown(cancel_futures=problem is not None)
        if problem is None:
            self.settle()
            for flush in self._flushes:
                flush.result()

    def write(self, buffers: Buffers) -> None:
        """Wait for the previous write, then append `buffers` on the writer thread. Do not modify `buffers` until
        `settle` has returned.
        """
        self.settle()
        self._writing = self._writer.submit(self._file.write, buffers)
        self.written(sum(map(len, buffers)))

    def settle(self) -> None:
        """Wait for the pending write to finish. Raises `OSError` if it failed."""
        if self._writing is not None:
            self._writing.result()
            self._writing = None

    def written(self, size: int) -> None:
        """Record that `size` more bytes have been written, and start a flush if one is due."""
        self._waiting += size
        if self._waiting >= _FLUSH_BYTES and not self._is_scratch:
            self._flush()

    def flush(self) -> None:
        """Start flushing everything that was written so far."""
        self.settle()
        self._flush()

    def _flush(self) -> None:
        self._waiting = 0
        self._flushes.append(self._flusher.submit(self._file.sync))
