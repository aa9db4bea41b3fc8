"""Sample etcd's current revision once per second. Sampling runs in its own thread so that the follower's other work
does not cause missed samples.

A sample (second, revision) means that etcd was at that revision at some instant during that second. The revision
therefore includes every write acknowledged before the second began, and no write that started after it ended. Samples
stay in the order in which they were taken, even if the host's clock jumps.
"""

import threading
from collections import deque
from collections.abc import Callable

from backstay.repository.archive.notes import Pair
from backstay.runtime.clock import Clock
from backstay.runtime.closeable import Closing

MOST_NOTES = 86_400
"""The maximum number of revision samples to buffer until the watch catches up. Older samples are dropped."""


def note(newest_revision: Callable[[], int], clock: Clock, known: int) -> tuple[int | None, int]:
    """Read etcd's current revision and return (Unix time in whole seconds, revision). `known` is the revision from the
    previous read.

    The time is None if the revision has changed and the clock moved on to the next second during the read. The new
    revision could then belong to either second.
    """
    second = int(clock.now().timestamp())
    revision = newest_revision()
    return second if revision == known or int(clock.now().timestamp()) == second else None, revision


class Seconds(Closing):
    """A background thread that calls `newest_revision` at every multiple of `every_seconds`. The callback must perform
    a linearizable read.
    """

    def __init__(self, newest_revision: Callable[[], int], clock: Clock, every_seconds: float) -> None:
        self._newest_revision, self._clock, self._every_seconds = newest_revision, clock, every_seconds
        self._notes = deque[Pair](maxlen=MOST_NOTES)
        self._reading, self._is_closed = threading.Lock(), threading.Event()
        self.newest = 0
        """The revision returned by the most recent read."""
        self.problem: Exception | None = None
        """The error that stopped the sampling thread, if any."""
        threading.Thread(target=self._run, name="backstay-seconds", daemon=True).start()

    def take(self) -> list[Pair]:
        """Return the samples taken since the last call. Waits for any read in progress, so that later samples come from
        reads that start after this call.
        """
        with self._reading:
            notes = list(self._notes)
            self._notes.clear()
        return notes

    def close(self) -> None:
        """Stop the thread once its current read finishes. Safe to call more than once."""
        self._is_closed.set()

    def _run(self) -> None:
        last: Pair | None = None
        while not self._is_closed.is_set():
            with self._reading:
                try:
                    second, self.newest = note(self._newest_revision, self._clock, self.newest)
                except Exception as problem:
                    # Catch all errors so that the follower can re-raise them in its own thread.
                    self.problem = problem
                    return
                if second is not None and (second, self.newest) != last:
                    last = (second, self.newest)
                    self._notes.append(last)
            now = self._clock.now().timestamp()
            # If the next second has already begun, take the next sample almost immediately. A short pause is still
            # needed so that a thread calling `take` can acquire the lock.
            pause = self._every_seconds - now % self._every_seconds if second == int(now) else self._every_seconds / 50
            self._is_closed.wait(pause)
