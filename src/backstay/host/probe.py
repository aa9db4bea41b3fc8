"""Asks the host a question, and stops waiting if the call hangs.

A call on a dead NFS mount cannot be interrupted. So each probe has a thread of its own, which is left behind if it does not return.
The deadline limits waiting, not work: a probe that is still reading a large database may finish.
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
"""For a probe that calls a program, such as systemctl."""

_POLL_SECONDS = 0.5
_BUSY_SECONDS = 0.002
"""A probe that uses this much processor time between two looks is working, and not waiting."""


class Probe[T]:
    """A function that runs in the background."""

    def __init__(self, what: str, work: Callable[[], T], deadline: float, inspect_command: Command) -> None:
        self._what, self._deadline, self._check = what, deadline, inspect_command
        self._result: Future[T] = Future()
        self._thread = threading.Thread(target=contextvars.copy_context().run, args=(self._run, work), daemon=True)
        self._thread.start()

    def result(self) -> Maybe[T]:
        """The result; unknown if the probe hangs or fails."""
        try:
            return self.result_or_error()
        except (BackstayError, OSError) as problem:
            return Unknown(self._what, str(problem), self._check)

    def result_or_error(self) -> Maybe[T]:
        """The result; unknown if the probe hangs. Raises the error of the probe."""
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
        except BaseException as problem:  # raised again in the thread that asks for the result
            self._result.set_exception(problem)

    def _processor_seconds(self) -> float:
        try:  # Linux names the clock of a thread by its id; pthread_getcpuclockid may crash once the thread has ended
            return time.clock_gettime(~(self._thread.native_id or 0) << 3 | 6)
        except OSError:
            return 0.0
