"""Take a backup in the background during continuous archiving if there has been none for a day, or if the storage has
permanently lost a batch.

Archive batches stay on this host until the next backup, and a restore must read all of them, so without backups the
state directory would grow indefinitely. Normally `backstay run` or a timer takes backups more often, and this thread
stays idle.
"""

import threading
from collections.abc import Callable

from backstay import errors
from backstay.backups.archive.intervals import Intervals
from backstay.runtime.closeable import Closing
from backstay.runtime.workers import unexpected


class DailyBackups(Closing):
    """A background thread that calls `make_backup` whenever `is_due` returns true. Use it as a context manager."""

    def __init__(self, is_due: Callable[[], bool], make_backup: Callable[[], None], intervals: Intervals) -> None:
        self._is_due, self._make_backup, self._intervals = is_due, make_backup, intervals
        self._is_over = threading.Event()
        self.problem: errors.BackstayError | None = None
        """The error from the last backup attempt, or None if it succeeded or a backup is no longer due."""
        self.is_working = False
        """Whether a backup is in progress, in which case `close` blocks until it finishes."""
        self._thread = threading.Thread(target=self._run, name="backstay-daily", daemon=True)
        self._thread.start()

    def close(self) -> None:
        """Wait for any running backup to finish, then stop the thread. Safe to call more than once."""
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
            except Exception as defect:
                # Catch all errors, because no further backups would be taken if this thread died.
                self.problem = defect if isinstance(defect, errors.BackstayError) else unexpected(defect)
            finally:
                self.is_working = False
