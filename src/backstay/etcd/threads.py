"""Threading primitives for the synchronous client. `asynchronous/tasks.py` provides the same interface for asyncio.

All waits can be interrupted promptly by a signal (see `runtime.clock.slices`).
"""

import threading
import time
from collections.abc import Callable
from threading import Lock

from backstay.runtime.clock import slices

Mutex = Lock


class Event(threading.Event):
    """A `threading.Event` whose `wait` also accepts an infinite timeout."""

    def wait(self, timeout: float | None = None) -> bool:
        """Wait up to `timeout` seconds and return whether the event is set."""
        return any(map(super().wait, slices(timeout)))


class Worker:
    """A daemon thread that runs `work` in the background."""

    was_cancelled = False
    """Always false, because threads cannot be cancelled like asyncio tasks."""

    def __init__(self, work: Callable[[], object], name: str) -> None:
        self._thread = threading.Thread(target=work, name=name, daemon=True)
        self._thread.start()

    def wait(self, timeout: float | None = None) -> None:
        """Wait up to `timeout` seconds for the thread to finish."""
        for seconds in slices(timeout):
            self._thread.join(seconds)
            if not self._thread.is_alive():
                return


def pause(seconds: float) -> None:
    """Sleep for `seconds`."""
    for part in slices(seconds):
        time.sleep(part)


def call_back(callback: Callable[[], object]) -> None:
    """Call an application callback."""
    callback()
