"""Runs checks on the host with a deadline, so that a hung call does not block the caller.

A call on an unresponsive NFS mount cannot be interrupted, so each probe runs in its own thread, which is abandoned if
it does not return. The deadline only applies to blocked probes: a probe that is still reading a large database is
allowed to finish.
"""

import contextvars
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future

from backstay.errors import BackstayError
from backstay.errors.suggest import Command
from backstay.errors.unknown import Maybe, Unknown

PROGRAM_SECONDS = 8.0
"""The timeout for a probe that runs an external command, such as systemctl."""

_POLL_SECONDS = 0.5
_BUSY_SECONDS = 0.002
"""A probe that uses more than this much CPU time between two polls is considered busy rather than blocked."""


class Probe[T]:
    """A function call that runs in a background thread with a deadline."""

    def __init__(self, what: str, work: Callable[[], T], deadline: float, inspect_command: Command) -> None:
        self._what, self._deadline, self._check = what, deadline, inspect_command
        self._result: Future[T] = Future()
        self._thread = threading.Thread(target=contextvars.copy_context().run, args=(self._run, work), daemon=True)
        self._thread.start()

    def result(self) -> Maybe[T]:
        """Return the probe's result, or `Unknown` if the probe hangs or raises `BackstayError` or `OSError`."""
        try:
            return self.result_or_error()
        except (BackstayError, OSError) as problem:
            return Unknown(self._what, str(problem), self._check)

    def result_or_error(self) -> Maybe[T]:
        """Return the probe's result, or `Unknown` if the probe hangs. Exceptions from the probe are re-raised."""
        while not self._result.done():
            before = self._processor_seconds()
            self._thread.join(_POLL_SECONDS)
            is_busy = self._processor_seconds() - before > _BUSY_SECONDS
            if time.monotonic() > self._deadline and not is_busy and not self._result.done():
                return Unknown(self._what, "no response before the deadline", self._check)
        return self._result.result()

    def _run(self, work: Callable[[], T]) -> None:
        try:
            self._result.set_result(work())
        except BaseException as problem:  # The exception is re-raised in the thread that requests the result.
            self._result.set_exception(problem)

    def _processor_seconds(self) -> float:
        # Derive the Linux CPU clock ID from the thread ID, because `pthread_getcpuclockid` may crash if the thread has
        # exited.
        try:
            return time.clock_gettime(~(self._thread.native_id or 0) << 3 | 6)
        except OSError:
            return 0.0
