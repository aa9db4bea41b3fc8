"""The per-stream queue of outgoing messages.

The inbox adds a message once the preceding journal writes are durable, and the frontend sends messages as fast as the
client reads them. `waiting_bytes` includes messages that are still waiting for the journal. If a client keeps sending
requests without reading the responses, the frontend stops reading from that client.
"""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from concurrent.futures import Executor, Future

from backstay.server.calls.contract import Status
from backstay.server.calls.status_codes import OK, UNKNOWN, status_of
from backstay.store.request_errors import Refused

Write = Callable[[bytes], Awaitable[object]]
"""A coroutine function that sends one message to the client and waits until the next message can be written."""

UNREAD_BYTES = 4 << 20
"""The number of unsent bytes above which the server stops reading requests from a stream, as etcd does."""

_FINISHED: Status = (OK, "")


class Outgoing:
    """The queue of outgoing messages for one stream. All methods must be called on the event loop thread."""

    def __init__(self, workers: Executor) -> None:
        self.waiting_bytes = 0
        self._workers = workers
        self._released: deque[bytes] = deque()
        self._produced: Iterator[bytes] | None = None
        self._end: Status | None = None
        self._sleeper: asyncio.Future[None] | None = None
        self._has_room = asyncio.Event()

    def release(self, body: bytes) -> None:
        """Queue a message. The caller must already have added its size to `waiting_bytes`."""
        self._released.append(body)
        self._wake()

    def release_all(self, bodies: Iterator[bytes]) -> None:
        """Send all `bodies` and then close the stream. Worker threads generate the messages at the rate at which the
        client reads them.
        """
        self._produced = bodies
        self._wake()

    def release_end(self, status: Status) -> None:
        """Close the stream with `status` once the queued messages have been sent."""
        self._end = status
        self._wake()

    async def room(self) -> None:
        """Wait until at most `UNREAD_BYTES` are queued. Frontends call this for backpressure before reading the
        client's next request.
        """
        while self.waiting_bytes > UNREAD_BYTES:
            self._has_room.clear()
            await self._has_room.wait()

    async def drain(self, write: Write) -> Status:
        """Send messages until the stream is closed, and return its final status."""
        while True:
            while self._released:
                body = self._released.popleft()
                await write(body)
                self.waiting_bytes -= len(body)
                if self.waiting_bytes <= UNREAD_BYTES:
                    self._has_room.set()
            if self._produced is not None:
                return await self._produce(self._produced, write)
            if self._end is not None:
                return self._end
            self._sleeper = asyncio.get_running_loop().create_future()
            await self._sleeper

    async def _produce(self, bodies: Iterator[bytes], write: Write) -> Status:
        try:
            async for body in _made_by_worker(bodies, self._workers):
                await write(body)
        except Refused as refused:
            return status_of(refused.refusal)
        except Exception as problem:  # An error closes only this stream and is reported to the client.
            return UNKNOWN, str(problem)
        return _FINISHED

    def _wake(self) -> None:
        if self._sleeper is not None and not self._sleeper.done():
            self._sleeper.set_result(None)


async def _made_by_worker(bodies: Iterator[bytes], workers: Executor) -> AsyncIterator[bytes]:
    """Yield the messages from `bodies`, generating each on a worker thread while the previous one is being sent. The
    iterator is closed at the end.
    """
    making: Future[bytes | None] = workers.submit(next, bodies, None)
    try:
        while (body := await asyncio.wrap_future(making)) is not None:
            making = workers.submit(next, bodies, None)
            yield body
    finally:
        making.add_done_callback(lambda _: _close(bodies))


def _close(bodies: Iterator[bytes]) -> None:
    close = getattr(bodies, "close", None)
    if close is not None:
        close()
