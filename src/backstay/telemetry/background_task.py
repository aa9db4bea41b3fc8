"""Starts long-running work in the background before its result is needed, for example while the user is reviewing a plan."""

import contextvars
import threading
from collections.abc import Callable
from concurrent.futures import CancelledError, ThreadPoolExecutor

from backstay.telemetry.progress import Progress


class BackgroundTask[T]:
    """A context manager that runs `work` on a background thread. Progress is not displayed until `wait` is called.

    If the `with` block exits first, the work is cancelled by an exception at its next progress report, and the block
    waits for the thread to finish.
    """

    def __init__(self, work: Callable[[Progress], T]) -> None:
        self._work = work
        self._progress = _HiddenProgress()
        self._pool = ThreadPoolExecutor(1, thread_name_prefix="backstay-background")

    def __enter__(self) -> BackgroundTask[T]:
        self._future = self._pool.submit(contextvars.copy_context().run, self._work, self._progress)
        return self

    def __exit__(self, *_: object) -> None:
        self._progress.is_cancelled = True
        self._pool.shutdown()

    def wait(self, progress: Progress) -> T:
        """Wait for the task and return its result, reporting the remaining work to `progress`. Exceptions from the task
        are propagated.
        """
        if not self._future.done():
            self._progress.show_in(progress)
        return self._future.result()


class _HiddenProgress:
    def __init__(self) -> None:
        self.is_cancelled = False
        self._lock = threading.Lock()
        self._shown: Progress | None = None
        self._phase: tuple[str, int | None] | None = None
        self._done_bytes = 0

    def show_in(self, progress: Progress) -> None:
        with self._lock:
            self._shown = progress
            if self._phase is not None:
                progress.begin(*self._phase)
                progress.advance(self._done_bytes)

    def begin(self, phase: str, total_bytes: int | None) -> None:
        with self._lock:
            self._end_if_cancelled()
            self._phase, self._done_bytes = (phase, total_bytes), 0
            if self._shown is not None:
                self._shown.begin(phase, total_bytes)

    def advance(self, done_bytes: int) -> None:
        with self._lock:
            self._end_if_cancelled()
            self._done_bytes += done_bytes
            if self._shown is not None:
                self._shown.advance(done_bytes)

    def finish(self) -> None:
        """Do nothing, because the caller of `wait` is responsible for finishing the progress display."""

    def _end_if_cancelled(self) -> None:
        if self.is_cancelled:
            raise CancelledError
