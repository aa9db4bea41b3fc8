"""Makes a backup while the follower goes on: if nobody else has made one for a day, or if the storage has lost a batch for good.

The batches stay on this host until the next backup, and a restore must read all of them. So without backups, the state directory
would grow for ever. Usually `backstay run` or a timer makes backups more often, and this thread does nothing.
"""

import threading
from collections.abc import Callable

from backstay import errors
from backstay.backups.archive.intervals import Intervals
from backstay.runtime.closeable import Closing
from backstay.runtime.workers import unexpected


class DailyBackups(Closing):
    """Calls `make_backup` whenever `is_due`. Use it as a context manager."""

    def __init__(self, is_due: Callable[[], bool], make_backup: Callable[[], None], intervals: Intervals) -> None:
        self._is_due, self._make_backup, self._intervals = is_due, make_backup, intervals
        self._is_over = threading.Event()
        self.problem: errors.BackstayError | None = None
        """The error of the last attempt; None if it succeeded."""
        self.is_working = False
        """Whether a backup is being made now. `close` would wait for it."""
        self._thread = threading.Thread(target=self._run, name="backstay-daily", daemon=True)
        self._thread.start()

    def close(self) -> None:
        """Let a running backup finish, then end the thread. Idempotent."""
        self._is_over.set()
        self._thread.join()

    def _run(self) -> None:
        attempts = 0
        while not self._is_over.wait(self._intervals.poll + (self._intervals.pause_after(attempts) if attempts else 0)):
            if not self._is_due():
                self.problem = None
                attempts = 0
                continue
            self.is_working = True
            attempts += 1
            try:
                self._make_backup()
                self.problem = None
            except Exception as defect:  # any error: without this thread, no further backup would be made
                self.problem = defect if isinstance(defect, errors.BackstayError) else unexpected(defect)
            finally:
                self.is_working = False
