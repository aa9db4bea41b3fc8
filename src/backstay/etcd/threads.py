"""What the synchronous client needs of threads. `asynchronous/tasks.py` has the same names for an event loop.

Every wait here ends soon after a signal (`runtime.clock.slices`).
"""

import threading
import time
from collections.abc import Callable
from threading import Lock

from backstay.runtime.clock import slices

Mutex = Lock


class Event(threading.Event):
    """An event whose `timeout` may also be infinite."""

    def wait(self, timeout: float | None = None) -> bool:
        """Whether the event was set within `timeout` seconds."""
        return any(map(super().wait, slices(timeout)))


class Worker:
    """Runs `work` in the background, on a thread that does not keep the process alive."""

    was_cancelled = False
    """Only a task of an event loop can be cancelled."""

    def __init__(self, work: Callable[[], object], name: str) -> None:
        self._thread = threading.Thread(target=work, name=name, daemon=True)
        self._thread.start()

    def wait(self, timeout: float | None = None) -> None:
        """Wait until the work has ended, for at most `timeout` seconds."""
        for seconds in slices(timeout):
            self._thread.join(seconds)
            if not self._thread.is_alive():
                return


def pause(seconds: float) -> None:
    """Do nothing for some time."""
    for part in slices(seconds):
        time.sleep(part)


def call_back(callback: Callable[[], object]) -> None:
    """Call a function of the program."""
    callback()
