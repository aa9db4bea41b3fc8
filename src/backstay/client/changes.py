"""Iterates over the changes from an etcd watch. Events are read ahead in the background, up to a size limit, even while
the caller is not iterating.
"""

import math
import os
import time
from collections import deque
from collections.abc import Iterator
from types import TracebackType
from typing import Self

from backstay.client.values import Change, change_of
from backstay.etcd.client import Client
from backstay.etcd.messages import watch
from backstay.etcd.recipes.lock_and_election import WaitTimeout
from backstay.etcd.threads import Event, Worker

_BUFFER_BYTES = 4 << 20
"""The size of the buffered events at which reading pauses, leaving later changes in etcd."""
_EVENT_COST = 300
"""The memory overhead of a buffered event in bytes, excluding its key and values."""
_READER_CHECK_SECONDS = 10.0


class Changes[AnyStr: (bytes, str)](Iterator[Change[AnyStr]]):
    """An iterator that yields each change to the watched keys exactly once, even if members fail. Iteration continues
    until `close` is called or the watch fails with an error, which is then raised.

    If no change arrives within `timeout` seconds, `WaitTimeout` is raised. Iteration can be resumed afterwards.
    """

    def __init__(
        self, client: Client, bounds: tuple[bytes, bytes], *, since: int, timeout: float | None, is_text: bool
    ) -> None:
        self.timeout = timeout
        self._client, self._bounds, self._since, self._is_text = client, bounds, since, is_text
        self._buffer: _Buffer | None = None
        self._is_closed = False

    def __next__(self) -> Change[AnyStr]:
        if self._is_closed:
            raise StopIteration
        event = self.begin().take(math.inf if self.timeout is None else self.timeout)
        return change_of(event, is_text=self._is_text)

    def begin(self) -> _Buffer:
        """Start the watch if it is not already running in this process. After a fork, the child resumes from the
        parent's position.
        """
        if self._buffer is None:
            start = self._since or self._client.kv.range(self._bounds[0], count_only=True).header.revision + 1
            self._buffer = _Buffer(self._client, self._bounds, start)
            # Wait until the watch is established, so that a compaction right after this call cannot remove its start
            # revision.
            if not self._since:
                self._buffer.stands.wait(self._client.options.command_timeout_seconds)
        elif self._buffer.process != os.getpid():
            self._buffer = _Buffer(self._client, self._bounds, self._buffer.next_revision, self._buffer.events.copy())
        return self._buffer

    def close(self) -> None:
        """Cancel the watch. This may be called from another thread."""
        self._is_closed = True
        if self._buffer is not None and self._buffer.process == os.getpid():
            self._buffer.cancel()

    def __del__(self) -> None:
        """Ask the background worker to cancel the watch. Cancelling it directly is not safe, because the garbage
        collector may call this method while a connection lock is held.
        """
        if self._buffer is not None:
            self._buffer.has_reader = False

    def __enter__(self) -> Self:
        self.begin()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, problem: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.close()


class _Buffer:
    """A buffer of watch events for a single reader. A background worker fills it with the events from revision `start`
    onwards. `events` is the buffer's initial content.
    """

    def __init__(
        self, client: Client, bounds: tuple[bytes, bytes], start: int, events: deque[watch.Event] | None = None
    ) -> None:
        self.process = os.getpid()
        self.events = events or deque[watch.Event]()
        self.stands = Event()
        """Set when etcd has confirmed or rejected the watch."""
        self.has_reader = True
        self._reported = start
        self._last_taken = 0
        self._added_bytes, self._taken_bytes = sum(map(_size_of, self.events)), 0
        self._problem: Exception | None = None
        self._has_ended = False
        self._has_more, self._has_room = Event(), Event()
        self._watcher = client.watch(
            bounds[0], range_end=bounds[1], start_revision=start, previous=True, follows_progress=True
        )
        Worker(self._fill, "backstay-watch")

    @property
    def next_revision(self) -> int:
        """The first revision whose events have not been received yet."""
        return max(self._reported, (self.events[-1].item.mod_revision if self.events else self._last_taken) + 1)

    def take(self, seconds: float) -> watch.Event:
        """Return the next event, or raise `WaitTimeout` after `seconds`. If the watch has failed, raise its error once
        and `StopIteration` from then on.
        """
        ends = time.monotonic() + seconds
        while not self.events:
            self._has_more.clear()
            if self._has_ended and not self.events:
                problem, self._problem = self._problem, None
                raise problem or StopIteration
            if not self.events and not self._has_more.wait(ends - time.monotonic()):
                raise WaitTimeout(
                    f"the watch did not receive any changes within {seconds:g} s",
                    next_step="continue iterating, or close the watch",
                )
        event = self.events.popleft()
        self._last_taken = event.item.mod_revision
        self._taken_bytes += _size_of(event)
        if not self.events:
            self._has_room.set()
        return event

    def cancel(self) -> None:
        """Cancel the watch. A waiting reader receives `StopIteration`."""
        self._watcher.cancel()
        self._has_room.set()

    def _fill(self) -> None:
        try:
            while self.has_reader:
                self._has_room.clear()
                if self._added_bytes - self._taken_bytes < _BUFFER_BYTES or self._watcher.is_cancelled:
                    self._add(self._watcher.poll(_READER_CHECK_SECONDS))
                else:
                    self._has_room.wait(_READER_CHECK_SECONDS)
        except StopIteration:
            pass
        except Exception as problem:  # Save any error so that `take` can re-raise it in the caller.
            self._problem = problem
        finally:
            self._watcher.cancel()
            self._has_ended = True
            self._has_more.set()
            self.stands.set()

    def _add(self, batch: watch.WatchBatch | None) -> None:
        if batch is None:
            self.stands.set()
        elif batch.is_progress:
            self._reported = max(self._reported, batch.header.revision + 1)
        else:
            self._added_bytes += sum(map(_size_of, batch.events))
            self.events.extend(batch.events)
            self._has_more.set()


def _size_of(event: watch.Event) -> int:
    return (
        _EVENT_COST + len(event.item.key) + len(event.item.value) + len(event.previous.value if event.previous else b"")
    )
