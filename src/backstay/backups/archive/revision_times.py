"""Notes the newest revision of etcd in every second. A thread does this, so that no other work of the follower costs a second.

A note (second, revision) means that etcd was at this revision at some instant of this second. So the revision has every write
that was acknowledged before the second began, and no write that began after its end. Notes are in the order in which they were
taken, however the clock of the host jumps.
"""

import threading
from collections import deque
from collections.abc import Callable

from backstay.repository.archive.notes import Pair
from backstay.runtime.clock import Clock
from backstay.runtime.closeable import Closing

MOST_NOTES = 86_400
"""How many notes wait for their revisions at most. Older ones are dropped."""


def note(newest_revision: Callable[[], int], clock: Clock, known: int) -> tuple[int | None, int]:
    """Read the newest revision, and return its second and the revision. `known` is the result of the read before.

    The second is None if the answer came in another second and has a new revision, which may then belong to either second.
    """
    second = int(clock.now().timestamp())
    revision = newest_revision()
    return second if revision == known or int(clock.now().timestamp()) == second else None, revision


class Seconds(Closing):
    """Calls `newest_revision`, which must be a linearizable read, whenever the clock reaches a multiple of `every_seconds`."""

    def __init__(self, newest_revision: Callable[[], int], clock: Clock, every_seconds: float) -> None:
        self._newest_revision, self._clock, self._every_seconds = newest_revision, clock, every_seconds
        self._notes = deque[Pair](maxlen=MOST_NOTES)
        self._reading, self._is_closed = threading.Lock(), threading.Event()
        self.newest = 0
        """The result of the last read."""
        self.problem: Exception | None = None
        """The error that has ended the thread."""
        threading.Thread(target=self._run, name="backstay-seconds", daemon=True).start()

    def take(self) -> list[Pair]:
        """The notes since the last call. This waits for a running read, so every later note is from a read that begins later."""
        with self._reading:
            notes = list(self._notes)
            self._notes.clear()
        return notes

    def close(self) -> None:
        """End the thread after its running read. Idempotent."""
        self._is_closed.set()

    def _run(self) -> None:
        last: Pair | None = None
        while not self._is_closed.is_set():
            with self._reading:
                try:
                    second, self.newest = note(self._newest_revision, self._clock, self.newest)
                except Exception as problem:  # any error: the follower raises it in its own thread
                    self.problem = problem
                    return
                if second is not None and (second, self.newest) != last:
                    last = (second, self.newest)
                    self._notes.append(last)
            now = self._clock.now().timestamp()
            # If a new second has begun meanwhile, it needs its own read. The short pause lets `take` get the lock.
            pause = self._every_seconds - now % self._every_seconds if second == int(now) else self._every_seconds / 50
            self._is_closed.wait(pause)
